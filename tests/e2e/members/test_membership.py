"""Membership changes by conclave and by etcdctl, under load and with quarantined nodes."""

from __future__ import annotations

import json
import os
import re
import signal
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from time import monotonic, sleep
from typing import Any

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.store.directory import DataDirectory
from conclave.tools.cli.framework.exit import Exit
from tests.support.etcd_cluster import EtcdCluster
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import DEADLINE_S, LiveCluster
from tests.support.ports import free_block
from tests.support.tour import assert_reads_as_on_etcd
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e

Fresh = Callable[..., LiveCluster]
HEX_ID = re.compile(r"(^| +)[0-9a-f]{13,16}\b")
"""etcdctl pads short IDs."""


def conclave(cluster: LiveCluster, *arguments: str) -> dict[str, Any]:
    said = json.loads(cluster.home.done(*arguments, "-c", cluster.name, "--json"))
    assert isinstance(said, dict)
    return said


def rows(cluster: LiveCluster) -> dict[str, str]:
    return {row["name"]: row["role"] for row in cluster.status()["nodes"]}


def assert_same_everywhere(cluster: LiveCluster, writers: Writers) -> None:
    """No acknowledged write is lost, and all nodes have the same content."""
    cluster.client.wait("converged")
    first, *others = [row["client"] for row in cluster.status()["nodes"]]
    found = cluster.contents_at(first)
    writers.assert_nothing_lost(found)
    assert all(cluster.contents_at(other) == found for other in others)


@pytest.fixture
def cluster(shared: LiveCluster) -> Iterator[LiveCluster]:
    """Three voters, which the tests share. They are there again after a test."""
    yield shared
    shared.heal()
    for name in sorted(rows(shared).keys() - {*shared.names}):
        shared.client.remove([name])
    for _ in {*shared.names} - rows(shared).keys():
        shared.client.add()
    shared.client.wait("converged")


def test_cluster_grows_to_five_and_loses_its_leader_under_load(fresh: Fresh) -> None:
    cluster = fresh(1)
    with Writers(cluster.endpoints) as writers:
        for size in range(2, 6):
            added = conclave(cluster, "add")
            writers.more()
            assert (added["node"], added["role"]) == (f"n{size}", "voter")
    with Writers(cluster.endpoints, prefix="five") as more:
        assert cluster.status()["quorum"] == {"needed": 3, "up": 5, "voters": 5}

        removed = conclave(cluster, "remove", "leader")
        more.more()

    (gone,) = removed["done"]
    cluster.client.wait("ready")
    assert gone not in rows(cluster)
    assert cluster.status()["quorum"] == {"needed": 3, "up": 4, "voters": 4}
    assert_same_everywhere(cluster, more)
    assert_same_everywhere(cluster, writers)
    events = cluster.events(0, "node.exited", gone)
    assert [event["reason"] for event in events] == ["removed"]


def test_learner_is_promoted(cluster: LiveCluster) -> None:
    added = conclave(cluster, "add", "--learner")

    assert (added["node"], added["role"]) == ("n4", "learner")
    assert cluster.client.resolve("learners")["resolved"] == ["n4"]
    assert cluster.status()["quorum"]["voters"] == 3
    refused = Etcdctl([added["client"]]).run(["put", "k", "v"])
    assert "rpc not supported for learner" in refused.error

    conclave(cluster, "promote", "n4")
    assert conclave(cluster, "promote", "n4")["unchanged"] == ["n4"]
    assert cluster.status()["quorum"]["voters"] == 4
    Etcdctl([added["client"]]).done("put", "k", "v")


def test_promotion_returns_when_the_node_accepts_writes(cluster: LiveCluster) -> None:
    """The other members apply the promotion first."""
    added = conclave(cluster, "add", "--learner")
    cluster.client.wait("converged")
    conclave(cluster, "link", "leader:n4", "--delay", "1s")

    cluster.client.promote(["n4"])

    with EtcdClient([added["client"]]) as client:
        assert not client.status().isLearner


def test_learner_that_is_down_stays_a_learner(cluster: LiveCluster) -> None:
    conclave(cluster, "add", "--learner")
    refused = cluster.home("transfer", "learners", "-c", cluster.name)
    assert "try: conclave promote n4" in refused.stderr

    cluster.client.kill(["n4"])
    with EtcdClient(cluster.endpoints) as client:
        for _ in range(40):  # so that it has too few entries for a vote
            client.put(rpc.PutRequest(key=b"k"))
    refused = cluster.home("promote", "learners", "-c", cluster.name)

    assert refused.returncode == Exit.DEGRADED
    assert "try: conclave start n4" in refused.stderr


def test_promotion_is_not_undone_by_an_old_status_page(cluster: LiveCluster) -> None:
    """The promoted member is stopped, so its status page still shows a learner."""
    conclave(cluster, "add", "--learner")
    pid = cluster.pid("n4")

    with EtcdClient(cluster.endpoints) as client:
        for _ in range(40):  # nine tenths of it are enough: some entries more do no harm
            client.put(rpc.PutRequest(key=b"k"))

    def caught_up() -> bool:
        applied = {row["name"]: row["applied"] or 0 for row in cluster.status()["nodes"]}
        return applied["n4"] > 0 and applied["n4"] == max(applied.values())

    cluster.await_true(caught_up, "a learner that holds what the others hold")
    os.kill(pid, signal.SIGSTOP)
    try:
        conclave(cluster, "promote", "n4")
        cluster.client.wait("ready", for_ms=300)  # several looks at the pages
        status, role = cluster.status(), rows(cluster)["n4"]
    finally:
        os.kill(pid, signal.SIGCONT)

    assert status["quorum"] == {"needed": 3, "up": 4, "voters": 4}
    assert role == "follower"


def test_quarantined_node_is_replaced(cluster: LiveCluster) -> None:
    (victim, *_), before = cluster.followers, cluster.last_event()
    old_id, endpoint = cluster.node(victim)["id"], cluster.endpoint(victim)
    with Writers(cluster.endpoints) as writers:
        cluster.client.kill([victim])
        (cluster.data / victim / "db" / "CURRENT").unlink()
        cluster.home("start", victim, "-c", cluster.name)
        cluster.await_event(before, "node.quarantined", victim)

        conclave(cluster, "replace", victim)
        writers.more()

    # What a node says of itself follows within a tick or two of its promotion.
    cluster.await_true(
        lambda: rows(cluster)[victim] in ("follower", "leader"), f"a vote for {victim}"
    )
    assert cluster.node(victim)["id"] != old_id
    assert cluster.endpoint(victim) == endpoint
    assert_same_everywhere(cluster, writers)


def test_changed_cluster_comes_up_again_and_moves_to_other_ports(cluster: LiveCluster) -> None:
    conclave(cluster, "add")
    conclave(cluster, "remove", "n2")
    cluster.client.wait("converged")
    ids = {row["name"]: (row["id"], row["client"]) for row in cluster.status()["nodes"]}
    Etcdctl(cluster.endpoints).done("put", "k", "kept")
    cluster.down()

    cluster.up()

    again = {row["name"]: (row["id"], row["client"]) for row in cluster.status()["nodes"]}
    assert again == ids
    assert sorted(ids) == ["n1", "n3", "n4"]
    assert Etcdctl(cluster.endpoints).done("get", "k") == "k\nkept\n"

    cluster.down()
    base = cluster.port_base = free_block(4)
    cluster.up()

    assert cluster.endpoints == [f"127.0.0.1:{base + at}" for at in (0, 2, 3)]
    assert Etcdctl(cluster.endpoints).done("get", "k") == "k\nkept\n"


def test_no_member_leaves_before_its_successor_can_come(cluster: LiveCluster) -> None:
    learner = conclave(cluster, "add", "--learner")["node"]

    second = cluster.home("replace", "n2", "-c", cluster.name)
    assert f"{learner} is already a learner" in second.stderr
    conclave(cluster, "remove", learner)

    conclave(cluster, "kill", "n3")
    for verb in ("replace", "remove"):
        last = cluster.home(verb, "n2", "-c", cluster.name)
        assert "only 1 of 2 voters would be serving" in last.stderr
    conclave(cluster, "replace", "n3")

    assert rows(cluster).keys() == {"n1", "n2", "n3"}
    assert cluster.status()["state"] == "READY"


def test_node_that_leaves_during_a_rolling_restart_is_passed_over(cluster: LiveCluster) -> None:
    """The rolling restart reaches a node that has been removed meanwhile."""
    conclave(cluster, "add")
    supervisor = cluster.status()["supervisor"]["pid"]
    since = cluster.last_event()
    rolling = cluster.home.start("restart", "--rolling", "all", "-c", cluster.name)
    cluster.await_true(lambda: bool(cluster.events(since, "node.stopping")), "it has begun")

    conclave(cluster, "remove", "n4")

    _, complaint = rolling.communicate(timeout=DEADLINE_S)
    assert "n4: n4 has been removed" in complaint or not complaint
    assert (rolling.returncode == Exit.DONE) == (not complaint)
    assert cluster.status()["supervisor"]["pid"] == supervisor
    assert rows(cluster).keys() == {"n1", "n2", "n3"}


def remove_during(cluster: LiveCluster, event: str, *words: str) -> tuple[object, object]:
    """Remove n4 at an event of a rolling command. Returns the command's `done` and `failed`."""
    since = cluster.last_event()
    with cluster.home.start(*words, "--rolling", "--json", "-c", cluster.name) as command:
        try:
            cluster.await_event(since, event, "n4")
            cluster.client.remove(["n4"])
            output = json.loads(command.communicate(timeout=DEADLINE_S)[0])
        finally:
            command.kill()
    return output["done"], output["failed"]


def test_rolling_restart_passes_over_a_node_that_leaves_as_it_starts(cluster: LiveCluster) -> None:
    cluster.client.add()
    cluster.client.stop(["n4"])

    with DataDirectory(cluster.data / "n4" / "db"):  # the start waits for this lock
        result = remove_during(cluster, "node.spawned", "restart", "n4", "n1")

    assert result == (["n1"], {"n4": "n4 has been removed"})


def test_rolling_kill_does_not_wait_for_a_node_that_has_left(cluster: LiveCluster) -> None:
    cluster.client.add()

    result = remove_during(cluster, "node.exited", "kill", "n4", "--restart-after", "10m")

    assert result == (["n4"], {})


def test_member_of_another_program_counts(cluster: LiveCluster) -> None:
    ctl = Etcdctl(cluster.endpoints)
    ctl.done("member", "add", "x", "--learner", "--peer-urls=http://127.0.0.1:1")

    refused = cluster.home("replace", "n2", "-c", cluster.name)
    assert refused.returncode == Exit.CONFLICT
    assert "only one learner is allowed at a time" in refused.stderr
    assert "etcdctl --endpoints URL member remove" in refused.stderr
    assert cluster.status()["quorum"] == {"needed": 2, "up": 3, "voters": 3}

    found = re.search(r"(?<=member remove )[0-9a-f]+", refused.stderr)
    assert found is not None
    ctl.done("member", "remove", found[0])
    ctl.done("member", "add", "x", "--peer-urls=http://127.0.0.1:1")
    cluster.await_true(lambda: cluster.status()["quorum"]["voters"] == 4, "it is counted")
    assert cluster.status()["quorum"] == {"needed": 3, "up": 3, "voters": 4}
    cluster.down()
    cluster.up()
    cluster.await_true(lambda: cluster.status()["quorum"]["voters"] == 4, "and again")
    left = ctl.done("member", "list")
    (member,) = re.findall(r"^([0-9a-f]+), unstarted", left, re.MULTILINE)
    ctl.done("member", "remove", member)


def test_member_that_an_unanswered_request_has_left_is_taken(cluster: LiveCluster) -> None:
    """The member was added by a request of an earlier, unanswered `add`."""
    with EtcdClient(cluster.endpoints) as client:
        left = client.member_add(["unix://n4"], learner=True)

    added = conclave(cluster, "add")

    assert (added["node"], added["id"], added["role"]) == ("n4", f"{left:x}", "voter")


@pytest.mark.parametrize("moved", [True, False], ids=["before its files", "after its files"])
def test_node_is_stopped_if_the_supervisor_died_during_its_removal(
    cluster: LiveCluster, moved: bool
) -> None:
    """The supervisor's files are restored to their state before the removal."""
    member_id = int(cluster.node("n3")["id"], 16)
    before = {name: (cluster.data / name).read_bytes() for name in ("cluster.json", "started.json")}
    conclave(cluster, "remove", "n3")
    cluster.down()
    for name, content in before.items():
        (cluster.data / name).write_bytes(content)
    kept = cluster.data / "removed" / f"n3-{member_id:016x}"
    if moved:
        kept.rename(cluster.data / "n3")

    cluster.up()

    cluster.await_true(lambda: rows(cluster).keys() == {"n1", "n2"}, "n3 is gone")
    assert kept.is_dir()
    conclave(cluster, "add")
    assert rows(cluster).keys() == {"n1", "n2", "n3"}


@pytest.mark.parametrize("state", ["running", "paused", "down"])
def test_node_is_stopped_when_etcdctl_removes_its_member(cluster: LiveCluster, state: str) -> None:
    victim, other = cluster.followers
    directory = cluster.data / victim
    member_id = cluster.node(victim)["id"]
    endpoint = cluster.endpoint(victim if state == "running" else other)
    if state == "paused":
        cluster.client.pause([victim])
    elif state == "down":
        cluster.client.kill([victim])

    said = Etcdctl([endpoint]).done("member", "remove", member_id)

    assert said.startswith(f"Member {member_id:>16} removed from cluster ")
    cluster.await_true(lambda: victim not in rows(cluster), f"{victim} is gone")
    cluster.await_true(lambda: not directory.exists(), "its files are set aside")
    assert cluster.status()["quorum"] == {"needed": 2, "up": 2, "voters": 2}
    assert Path(cluster.data, "removed", f"{victim}-{int(member_id, 16):016x}").is_dir()


def test_etcdctl_reads_as_on_etcd(cluster: LiveCluster, etcd: EtcdCluster) -> None:
    assert_reads_as_on_etcd(tour, cluster.endpoints, etcd.endpoints)


def tour(endpoints: Sequence[str]) -> list[str]:
    """Record etcdctl's output while a member is added, changed and removed. IDs are replaced."""
    ctl = Etcdctl(endpoints[:1])
    url = "http://127.0.0.1:1"
    said = []

    def run(*arguments: str) -> str:
        ran = ctl.run(["member", *arguments])
        said.append(f"{arguments[0]} {ran.code} {ran.error}")
        said.extend(line for line in ran.out.splitlines() if "ETCD_INITIAL_CLUSTER=" not in line)
        return ran.out

    add = ("add", "four", f"--peer-urls={url}", "--learner")
    run(*add)
    deadline = monotonic() + DEADLINE_S
    while "unhealthy cluster" in said[0]:  # etcd wants members that have been there for 5 s
        assert monotonic() < deadline, said
        sleep(0.2)
        said.clear()
        run(*add)
    run("add", "four", f"--peer-urls={url},http://127.0.0.1:9")
    run("add", "five", "--peer-urls=http://127.0.0.1:2", "--learner")
    run("add", "six", "--peer-urls=no-url")
    rows = ctl.done("member", "list").splitlines()
    (row,) = [line for line in rows if "unstarted" in line]
    voter = next(line.partition(",")[0] for line in rows if line != row)
    member = row.split(", ")[0]
    said.append(row)
    run("promote", member)
    run("update", member, "--peer-urls=http://127.0.0.1:3")
    run("update", "77", "--peer-urls=http://127.0.0.1:3")
    run("promote", voter)
    run("promote", "77")
    run("remove", member)
    run("remove", member)
    return [HEX_ID.sub(" ID", line) for line in said]
