"""conclave answers random requests exactly as a real etcd does.

The model is etcd 3.7.1, whose answers are recorded. Other seeds go to the etcd on PATH, in a short
run of what `make differential` does at length.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from conclave.node.proto import rpc
from tests.differential.campaign import campaign
from tests.differential.episode import Experience, difference, run
from tests.differential.generator import Generator
from tests.differential.recording import FILE, SEEDS, recorded
from tests.differential.side import Pending, Side
from tests.differential.step import Ask, Watch
from tests.differential.traced import traced_endpoints, traced_verbs
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_process import running_etcd
from tests.support.live_cluster import running_cluster

ON_A_MEMBER = 1_500
NO_ELECTION = ("--election-timeout", "3000")

MUST_HAPPEN = {
    "Put: ok",
    "Put: etcdserver: key is not provided",
    "Put: etcdserver: key not found",
    "Put: etcdserver: lease is provided",
    "Put: etcdserver: requested lease not found",
    "Put: etcdserver: value is provided",
    "DeleteRange: ok",
    "DeleteRange: etcdserver: key is not provided",
    "Range: ok",
    "Range: etcdserver: key is not provided",
    "Range: etcdserver: mvcc: required revision has been compacted",
    "Range: etcdserver: mvcc: required revision is a future revision",
    "Txn: ok",
    "Txn: etcdserver: duplicate key given in txn request",
    "Txn: etcdserver: key is not provided",
    "Txn: etcdserver: key not found",
    "Txn: etcdserver: mvcc: required revision has been compacted",
    "Txn: etcdserver: mvcc: required revision is a future revision",
    "Txn: etcdserver: requested lease not found",
    "Txn: etcdserver: too many operations in txn request",
    "Compaction: ok",
    "Compaction: etcdserver: mvcc: required revision has been compacted",
    "Compaction: etcdserver: mvcc: required revision is a future revision",
    "LeaseGrant: ok",
    "LeaseGrant: etcdserver: lease already exists",
    "LeaseGrant: etcdserver: too large lease TTL",
    "LeaseRevoke: ok",
    "LeaseRevoke: etcdserver: requested lease not found",
    "LeaseTimeToLive: ok",
    "LeaseKeepAlive: ok",
    "LeaseLeases: ok",
    "Watch create_request",
    "Watch cancel_request",
    "Watch progress_request",
}
"""Agreement means nothing about what was never asked."""


@pytest.fixture(scope="module")
def etcd(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Side]:
    with running_etcd(tmp_path_factory.mktemp("etcd")) as process:
        side = Side("etcd", [process.address])
        yield side
        side.close()


@pytest.fixture
def member() -> Iterator[Side]:
    with ServedMember(ApiMember()) as served:
        side = Side("conclave", [served.address])
        yield side
        side.close()


def replay(side: Side, seeds: range) -> Experience:
    """Run recorded episodes. Fail at the first answer that is not the recorded one."""
    experience = Experience()
    for seed, steps, model in recorded(seeds):
        found = difference(steps, {"etcd": model, side.name: run(side, steps)})
        assert found is None, f"seed {seed}: {found}"
        experience.add(steps, model)
    return experience


def test_recording_is_small_and_of_the_etcd_that_conclave_claims_to_be(member: Side) -> None:
    member.begin()

    assert {model.version for _, _, model in recorded(SEEDS)} == {member.version}
    assert FILE.stat().st_size < 2_000_000


@pytest.mark.slow
def test_member_answers_as_the_recorded_etcd(member: Side) -> None:
    assert set(replay(member, SEEDS).outcomes) >= MUST_HAPPEN


@pytest.mark.e2e
@pytest.mark.smoke
def test_cluster_answers_as_the_recorded_etcd(tmp_path: Path) -> None:
    """Writes go round the members; what a member answers by itself is asked after catching up."""
    with (
        running_cluster(tmp_path, "differential", 3, *NO_ELECTION) as cluster,
        closing(Side("conclave", cluster.endpoints)) as conclave,
    ):
        assert replay(conclave, SEEDS[:10]).steps >= 600


@pytest.mark.e2e
def test_proxy_changes_no_response_of_the_recorded_etcd(tmp_path: Path) -> None:
    with (
        running_cluster(tmp_path, "proxy", 3, *NO_ELECTION) as cluster,
        closing(Side("conclave", traced_endpoints(cluster))) as conclave,
    ):
        steps = replay(conclave, SEEDS[:10]).steps
        verbs = traced_verbs(cluster)

    assert verbs.total() >= steps >= 600
    assert set(verbs) >= {"put", "range", "delete", "txn", "grant", "keep-alive", "watch", "event"}


def test_member_answers_as_a_running_etcd(etcd: Side, member: Side) -> None:
    experience = campaign([etcd, member], ON_A_MEMBER, first=10_001)

    assert experience.steps >= ON_A_MEMBER


class SideThatDropsAnOption(Side):
    """Leaves the option of one kind of request away."""

    def send(self, step: Ask) -> Pending:
        if isinstance(step.request, rpc.DeleteRangeRequest):
            request = rpc.DeleteRangeRequest(key=step.request.key, range_end=step.request.range_end)
            return super().send(Ask(request))
        return super().send(step)


def test_wrong_answer_differs_from_the_recording() -> None:
    with (
        ServedMember(ApiMember()) as served,
        closing(SideThatDropsAnOption("careless", [served.address])) as careless,
        pytest.raises(AssertionError, match=r"DeleteRangeRequest.*prev_kv: true"),
    ):
        replay(careless, SEEDS)


def test_difference_is_reported_in_few_steps(etcd: Side) -> None:
    with ServedMember(ApiMember()) as served:
        careless = SideThatDropsAnOption("careless", [served.address])

        with pytest.raises(AssertionError) as error:
            campaign([etcd, careless], ON_A_MEMBER, first=1)

        careless.close()
    first, *lines = str(error.value).splitlines()
    assert first.endswith(("1 of 60 steps:", "2 of 60 steps:"))
    assert "DeleteRangeRequest" in lines[-4]
    assert "prev_kv: true" in str(error.value)


def test_episode_is_a_function_of_its_seed() -> None:
    first, second, other = (Generator(seed).steps(100) for seed in (7, 7, 8))

    assert first == second
    assert first != other
    assert {type(step) for step in first} == {Ask, Watch}
