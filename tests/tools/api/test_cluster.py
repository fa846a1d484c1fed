"""The Python API over a real cluster."""

from __future__ import annotations

import traceback
from collections.abc import Iterator

import pytest

from conclave import Cluster
from conclave.cluster.client.contents import compare
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import (
    BadRequest,
    Inconsistent,
    NoSuchNode,
    NotRunning,
    WaitTimeout,
)
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.api.diagnostics import status_lines
from conclave.tools.api.handle import milliseconds
from tests.support.api_client import ApiClient
from tests.support.conclave_process import ConclaveHome
from tests.support.home import at_home
from tests.support.status_document import node_document, status_document

pytestmark = pytest.mark.e2e
PATIENCE = "5m"
"""A busy machine is no failure."""


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConclaveHome]:
    with at_home(tmp_path_factory.mktemp("api")) as home:
        yield home


@pytest.fixture(scope="module")
def shared(home: ConclaveHome) -> Iterator[Cluster]:
    with Cluster.up(3, name="api", ephemeral=True, ready_timeout=PATIENCE) as cluster:
        yield cluster


@pytest.fixture
def c(shared: Cluster) -> Iterator[Cluster]:
    """The shared cluster, whole again after each test."""
    yield shared
    shared.heal().start().wait_converged().wait_leader()


def test_real_etcd_runs_with_its_own_defaults(home: ConclaveHome) -> None:
    with Cluster.up(1, engine="etcd", ephemeral=True, ready_timeout=PATIENCE) as cluster:
        settings = cluster.status()["settings"]

    assert (settings["heartbeat-interval"], settings["election-timeout"]) == (100, 1_000)


@pytest.mark.parametrize(("given", "ms"), [(1.5, 1_500), ("50ms", 50), ("1m30s", 90_000)])
def test_duration_is_seconds_or_says_its_unit(given: float | str, ms: int) -> None:
    assert milliseconds(given) == ms


def test_roles_are_looked_up_when_they_are_asked_for(c: Cluster) -> None:
    first = c.leader.kill()

    second = c.wait_leader()

    assert second.name != first.name
    assert first.name not in {node.name for node in c.followers}
    assert first.start().status["state"] == "running"


def test_node_by_name_or_role(c: Cluster) -> None:
    node = c["n2"]

    assert node.endpoint == c.endpoints[1]
    assert [each.name for each in c] == ["n1", "n2", "n3"]
    assert c["leader"].name == c.leader.name
    assert node.pause().status["state"] == "paused"
    assert node.resume().status["state"] == "running"
    assert node.stop().status["state"] == "stopped"
    assert node.restart().status["state"] == "running"
    for nobody in ("n9", "followers"):
        with pytest.raises(NoSuchNode):
            c[nobody]


def test_pause_is_undone_when_the_body_raises(c: Cluster) -> None:
    pause = c["n2"].paused()
    assert c["n2"].status["state"] == "paused"

    with pytest.raises(ZeroDivisionError), pause:
        raise ZeroDivisionError

    assert c["n2"].status["state"] == "running"


def test_pause_undoes_only_what_it_did(c: Cluster) -> None:
    c["n1"].pause()

    with c.paused("all"):
        c["n2"].kill()

    assert [node.status["state"] for node in c] == ["paused", "exited", "running"]


def test_partition_lasts_as_long_as_its_context(c: Cluster) -> None:
    old = c.leader

    with c.partition([[old.name]]) as cut:
        new = c.wait_leader(other_than=old)
        assert {fault["id"] for fault in c.faults()} == set(cut.ids)

    assert new.name != old.name
    assert c.faults() == []
    assert c.wait_converged().cross_check_leader().name == new.name


def test_faults_are_undone_one_by_one(c: Cluster) -> None:
    lasting = c.link("n1-n2", delay="0.2ms", loss=0.05)
    with c["n3"].slow(fsync="5ms", for_="1h"):
        assert {fault["target"] for fault in c.faults()} == {"n1:n2", "n2:n1", "n3"}

    assert {fault["id"] for fault in c.faults()} == set(lasting.ids)
    c.heal("n1:n2")
    assert [fault["target"] for fault in c.faults()] == ["n2:n1"]
    c.heal(lasting)
    assert c.faults() == []
    lasting.heal()  # once more is as well


def test_fault_is_undone_while_its_node_is_dead(c: Cluster) -> None:
    with c.partition("minority"), c["n2"].slow(clock="-5s"):
        c["n2"].kill()

    assert c.faults() == []


def test_failpoint_is_named_as_the_cause_of_an_exit(c: Cluster) -> None:
    with c["n2"].failpoint("raft.before-save", "panic"):
        c.kv.put("k", "v")
        c.wait("node n2=exited")
        while_armed = c["n2"].status["hint"]

    status = c["n2"].status
    assert status["exit"] is not None
    assert status["exit"]["detail"] == "a failpoint killed it"
    assert while_armed == "conclave heal n2 -c api, then conclave start n2 -c api"
    assert status["hint"] == "conclave start n2 -c api"


def test_wait_that_fails_shows_the_cluster_and_its_logs(c: Cluster) -> None:
    with pytest.raises(WaitTimeout) as late:
        c.wait("term>9999", "10ms")

    text = "".join(traceback.format_exception(late.value))
    assert late.value.data["status"]["cluster"] == "api"
    assert set(late.value.data["logs"]) == {"n1", "n2", "n3"}
    assert "api READY" in text
    assert all(line in text for line in c.logs("n2", lines=1)["n2"])
    assert c.logs("n2", lines=0) == {"n2": []}


def test_note_of_a_wait_shows_no_view_of_an_ended_node() -> None:
    ended = node_document("n3", state="exited", pid=None)

    lines = status_lines(status_document(node_document("n1"), ended))

    assert lines[1:] == ["  n1 running follower, term 7, applied 18204, follows n2", "  n3 exited"]


def test_wait_for_a_predicate(c: Cluster) -> None:
    c["n2"].kill(restart_after="1ms")

    status = c.wait_for(lambda s: s["nodes"][1]["state"] == "running")

    assert status["nodes"][1]["restarts"] > 0
    with pytest.raises(WaitTimeout) as late:
        c.wait_for(lambda s: s["term"] < 0, timeout=0)
    assert late.value.data["status"]["cluster"] == "api"


def test_wait_for_a_line_of_a_log(c: Cluster) -> None:
    mark = c["n2"].mark_log()
    c["n2"].restart()

    assert "serving" in c["n2"].wait_log(r"serving pid=\d+", since=mark)
    with pytest.raises(WaitTimeout, match="timed out waiting for n2 to log"):
        c["n2"].wait_log("no such line", timeout=0)


def test_there_is_no_leader_without_a_majority(c: Cluster) -> None:
    with c.paused("majority"):
        c.expect_no_leader("100ms")
        with pytest.raises(NoSuchNode):
            _ = c.leader

    assert c.cross_check_leader().name == c.wait_leader().name


def test_applied_index_is_waited_for(c: Cluster) -> None:
    commit = c.status()["commit"]

    assert c.wait_applied(commit) is c
    with pytest.raises(WaitTimeout, match=f"index {commit + 1_000_000} on every node: timed out"):
        c.wait_applied(commit + 1_000_000, timeout=0)


def test_clear_takes_keys_leases_and_alarms(c: Cluster) -> None:
    with EtcdClient(c.endpoints) as client:
        client.put(rpc.PutRequest(key=b"kept", value=b"1", lease=client.lease_grant(600)))
        client.put(rpc.PutRequest(key=b"other", value=b"1"))
        raised = rpc.AlarmRequest(
            action=rpc.AlarmRequest.ACTIVATE, memberID=client.members()[0].ID, alarm=rpc.NOSPACE
        )
        with ApiClient(c.endpoints[0]) as api:
            api.call("/etcdserverpb.Maintenance/Alarm", raised, rpc.AlarmResponse)
        assert client.alarms()

        c.clear()

        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
        assert (client.range(everything).count, client.leases(), client.alarms()) == (
            0,
            [],
            [],
        )


def test_keys_are_compared_and_cleared_although_the_first_node_is_a_learner(
    home: ConclaveHome,
) -> None:
    with Cluster.up(2, ephemeral=True, ready_timeout=PATIENCE) as cluster:
        cluster.remove("n1")
        assert cluster.add(learner=True).name == "n1"
        cluster.kv.put("k", "v")

        cluster.check_consistent()
        cluster.clear()

        assert cluster.kv.get("k") is None


def test_node_in_place_of_its_name_is_refused(c: Cluster) -> None:
    with pytest.raises(BadRequest, match="must be a string or a number"):
        c.kill(c["n2"])  # type: ignore[arg-type]


def test_members_that_differ_are_reported(home: ConclaveHome) -> None:
    """Nodes of two clusters, put together in one status, are members that differ."""
    with (
        Cluster.up(1, name="one", ephemeral=True, ready_timeout=PATIENCE) as one,
        Cluster.up(1, name="two", ephemeral=True, ready_timeout=PATIENCE) as two,
    ):
        for cluster, value in ((one, b"1"), (two, b"2")):
            with EtcdClient(cluster.endpoints) as client:
                client.put(rpc.PutRequest(key=b"k", value=value))
        mixed: StatusDocument = one.status()
        mixed["nodes"] += [{**two.status()["nodes"][0], "name": "n2"}]

        with pytest.raises(Inconsistent) as found:
            compare(mixed, 30)

    assert found.value.data["revision"] == 2
    assert set(found.value.data["hashes"]) == {"n1", "n2"}


def test_leaving_the_context_keeps_a_cluster_that_was_there(c: Cluster) -> None:
    with Cluster.up(3, name="api", ephemeral=True, ready_timeout=PATIENCE) as cluster:
        assert cluster.env()["ETCDCTL_ENDPOINTS"] == ",".join(cluster.endpoints)

    assert c.status()["state"] == "READY"


def test_cluster_is_the_one_that_the_environment_names(
    c: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONCLAVE_CLUSTER", "api")

    assert Cluster().status()["cluster"] == "api"
    with pytest.raises(NotRunning):
        Cluster("absent")


def test_compact_removes_the_history(c: Cluster) -> None:
    first = c.kv.put("compacted", "1")
    c.kv.put("compacted", "2")

    revision = c.compact()

    request = rpc.RangeRequest(key=b"compacted", revision=first)
    with EtcdClient(c.endpoints) as client, pytest.raises(CallFailed, match="compacted"):
        client.range(request)
    assert revision > first
