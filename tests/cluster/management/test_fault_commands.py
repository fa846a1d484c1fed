"""The fault commands at a real supervisor. Its minimal nodes ignore faults, so the tests read the
published document."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import psutil
import pytest

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    NoSuchNode,
    WaitTimeout,
)
from conclave.node.faults.schema import FaultSet, LinkFault, decode_faults
from conclave.node.faults.service_sockets import processes_below
from conclave.tools.settings.service_declaration import build_settings
from conclave.transport.shared_memory.document import DocumentReader
from tests.support.cluster_daemon import PATIENCE_S, Daemon, open_files


@pytest.fixture(scope="module")
def running(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("shared")) as daemon:
        yield daemon


@pytest.fixture
def daemon(running: Daemon) -> Daemon:
    """A whole cluster of three without faults."""
    running.client.heal()
    return running.repair()


@pytest.fixture
def client(daemon: Daemon) -> ClusterClient:
    return daemon.client


def published_faults(daemon: Daemon) -> FaultSet:
    """The faults that the supervisor has published to the members."""
    links = open_files(daemon.process.pid)
    path = next(link for link, target in links.items() if "conclave-cluster-faults" in target)
    with closing(DocumentReader(str(path))) as reader:
        return decode_faults(reader.read() or b"\x90")


def targets(answer: Any) -> set[str]:
    """The targets of the faults."""
    return {fault["target"] for fault in answer["faults"]}


def ids(answer: Any) -> list[int]:
    """The IDs of the faults in an answer."""
    return [fault["id"] for fault in answer["faults"]]


# Ways.


def test_partition_of_a_minority_cuts_it_off_both_ways(daemon: Daemon) -> None:
    parted = daemon.client.partition([["minority"]])

    (alone,) = parted["resolved"]
    others = {"n1", "n2", "n3"} - {alone}
    assert targets(parted) == {f"{alone}:{o}" for o in others} | {f"{o}:{alone}" for o in others}
    assert [fault.id for fault in published_faults(daemon)] == ids(parted)
    assert "warning" not in parted


def test_partition_one_way_loses_what_the_first_group_sends(client: ClusterClient) -> None:
    parted = client.partition([["n1"], ["n2", "n3"]], one_way=True)

    assert targets(parted) == {"n1:n2", "n1:n3"}


def test_partition_without_a_majority_is_made_and_warned_of(client: ClusterClient) -> None:
    parted = client.partition([["n1"], ["n2"], ["n3"]])

    assert "quorum is lost" in parted["warning"]
    assert len(parted["faults"]) == 6


def test_partition_warns_of_what_all_faults_do_together(client: ClusterClient) -> None:
    assert "warning" not in client.link(["n1-n2"], blocked=True)
    assert "warning" in client.partition([["n3"]])


@pytest.mark.parametrize("shape", ["ring", "bridge"])
def test_partition_in_a_shape_keeps_two_of_three_apart(client: ClusterClient, shape: Any) -> None:
    parted = client.partition(shape=shape)

    one, other = sorted(parted["resolved"])
    assert targets(parted) == {f"{one}:{other}", f"{other}:{one}"}


def test_link_of_clients_has_the_faults_that_tcp_shows(client: ClusterClient) -> None:
    linked = client.link(["client-n2"], profile="lossy-wifi")

    assert targets(linked) == {"client:n2", "n2:client"}
    assert {fault["text"] for fault in linked["faults"]} == {"delay 2ms jitter 15ms loss 3%"}


def test_link_by_profile_is_changed_by_what_is_given_besides(client: ClusterClient) -> None:
    linked = client.call("link", ways=["n1:n2"], profile="wan", loss=0.5)

    assert linked["faults"][0]["text"] == "delay 40ms jitter 5ms loss 50%"


def test_link_in_three_regions_has_different_delays(client: ClusterClient) -> None:
    linked = client.call("link", ways=["all"], profile="3-region")

    assert len(linked["faults"]) == 6
    assert len({fault["text"] for fault in linked["faults"]}) == 3


def test_failpoint_is_armed_at_each_node(daemon: Daemon) -> None:
    armed = daemon.client.failpoint("raft.before-save", ["n1", "n2"], "sleep", sleep_ms=5, count=3)

    assert [fault["text"] for fault in armed["faults"]] == [
        "raft.before-save=sleep(5ms) first 3"
    ] * 2
    assert [fault.id for fault in published_faults(daemon)] == ids(armed)


# Services.


@pytest.fixture(scope="module")
def lockd(running: Daemon) -> Iterator[str]:
    """A service with a child."""
    running.client.add_service(build_settings("lockd", "sh -c 'sleep 1000 & sleep 1000'"))
    yield "lockd"
    running.client.service_rm("lockd")


def service_pid(daemon: Daemon, name: str) -> int:
    """The PID of the service's program, not of its runner."""
    (pid,) = (row["pid"] for row in daemon.client.status()["services"] if row["name"] == name)
    assert pid is not None
    return pid


def test_link_of_a_service_follows_its_processes(daemon: Daemon, lockd: str) -> None:
    linked = daemon.client.link(["lockd:n2"], delay_ms=5)
    assert (targets(linked), linked["resolved"]) == ({"lockd:n2"}, ["n2", "lockd"])

    for _ in range(2):
        (fault,) = published_faults(daemon)
        assert isinstance(fault, LinkFault)
        assert service_pid(daemon, lockd) in processes_below(fault.service)
        daemon.client.restart([lockd])


def test_partition_puts_a_service_on_one_side(daemon: Daemon, lockd: str) -> None:
    parted = daemon.client.partition([[lockd, "n1"]])

    both = {("lockd", "n2"), ("lockd", "n3"), ("n1", "n2"), ("n1", "n3")}
    assert targets(parted) == {f"{a}:{b}" for a, b in both} | {f"{b}:{a}" for a, b in both}


def test_cpu_share_of_a_service_covers_its_children(daemon: Daemon, lockd: str) -> None:
    daemon.client.slow([lockd], cpu=0.5)
    program = psutil.Process(service_pid(daemon, lockd))

    assert all(is_throttled(process.pid) for process in (program, *program.children()))
    assert targets(daemon.client.heal(nodes=[lockd])) == {lockd}


def test_heal_takes_names_of_services(client: ClusterClient, lockd: str) -> None:
    client.link(["lockd:n1", "lockd:n2", "n1:n2"], delay_ms=1)
    client.slow(["lockd,n1"], cpu=0.9)

    assert targets(client.heal(ways=["lockd:n1"])) == {"lockd:n1"}
    assert targets(client.heal(nodes=[lockd])) == {"lockd:n2", lockd}
    assert targets(client.heal()) == {"n1", "n1:n2"}


def test_faults_of_a_removed_service_end(daemon: Daemon) -> None:
    daemon.client.add_service(build_settings("short", "sleep 1000"))
    daemon.client.link(["short-n1"], delay_ms=1)

    daemon.client.service_rm("short")

    daemon.until("fault.cleared")
    assert daemon.client.faults()["faults"] == []


# What ends them.


def test_fault_expires_by_the_supervisors_clock(daemon: Daemon) -> None:
    (fault,) = daemon.client.link(["n1:n2"], blocked=True, for_ms=5)["faults"]

    expired = daemon.until("fault.expired")

    assert {name: expired[name] for name in ("fault", "kind", "target", "text")} == {
        "fault": fault["id"],
        "kind": "link",
        "target": "n1:n2",
        "text": "blocked",
    }
    assert fault["cuts"]
    assert daemon.client.faults()["faults"] == []
    assert published_faults(daemon) == ()


def test_heal_ends_all_also_with_nodes_paused_and_dead(daemon: Daemon) -> None:
    client = daemon.client
    client.partition([["n1"]])
    client.slow(["n2"], cpu=0.5)
    client.pause(["n2"])
    client.kill(["n3"])

    healed = client.heal()

    assert {fault["kind"] for fault in healed["faults"]} == {"link", "cpu", "pause"}
    assert client.faults()["faults"] == []
    assert (daemon.node("n2")["state"], daemon.node("n3")["state"]) == ("running", "exited")


def test_heal_takes_links_nodes_and_ids(client: ClusterClient) -> None:
    client.link(["all"], delay_ms=1)
    (slow,) = client.slow(["n2"], fsync_ms=5)["faults"]

    assert targets(client.heal(ways=["n1-n2"])) == {"n1:n2", "n2:n1"}
    assert ids(client.heal(faults=[slow["id"]])) == [slow["id"]]
    assert targets(client.heal(nodes=["n1"])) == {"n1:n3", "n3:n1"}
    assert targets(client.heal()) == {"n2:n3", "n3:n2"}


def test_heal_of_nothing_is_done(client: ClusterClient) -> None:
    assert client.heal()["faults"] == []


def test_fault_follows_its_node_through_restarts(daemon: Daemon) -> None:
    slowed = daemon.client.slow(["n2"], fsync_ms=5)
    daemon.client.kill(["n2"])
    late = daemon.client.slow(["n2"], clock_ms=1_000)
    daemon.client.start(["n2"])

    assert [fault.id for fault in published_faults(daemon)] == ids(slowed) + ids(late)
    assert ids(daemon.client.faults()) == ids(slowed) + ids(late)


# Pauses and the processor.


def test_pause_shows_as_a_fault_until_it_is_resumed(daemon: Daemon) -> None:
    daemon.client.pause(["n2"], for_ms=60_000)

    (fault,) = daemon.client.faults()["faults"]
    assert (fault["kind"], fault["target"]) == ("pause", "n2")
    assert fault["ends_ms"] is not None
    daemon.client.resume(["n2"])

    assert daemon.client.faults()["faults"] == []


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_pause_ends_with_its_process(daemon: Daemon, end: str) -> None:
    daemon.client.pause(["n2"])
    daemon.client.call(end, nodes=["n2"])

    assert daemon.client.faults()["faults"] == []


def process_state(pid: int) -> str:
    """T = stopped."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


def is_throttled(pid: int) -> bool:
    """Whether repeated checks see the process both suspended and running."""
    seen = set[bool]()
    deadline = time.monotonic() + PATIENCE_S
    while len(seen) < 2 and time.monotonic() < deadline:
        seen.add(process_state(pid) == "T")
    return len(seen) == 2


def test_cpu_share_suspends_and_resumes_a_process_in_turn(daemon: Daemon) -> None:
    daemon.client.slow(["n2"], cpu=0.5)
    assert is_throttled(daemon.node("n2")["pid"])

    daemon.client.restart(["n2"])

    assert is_throttled(daemon.node("n2")["pid"])


def test_cpu_share_leaves_a_pause_alone(daemon: Daemon) -> None:
    daemon.client.slow(["n2"], cpu=0.9)
    daemon.client.pause(["n2"])
    pid = daemon.node("n2")["pid"]
    with suppress(WaitTimeout):  # two periods in which it could be woken
        daemon.client.wait("event node.resumed", timeout_ms=250)
    assert process_state(pid) == "T"

    daemon.client.heal(faults=[daemon.client.faults()["faults"][0]["id"]])
    assert process_state(pid) == "T"
    daemon.client.resume(["n2"])

    assert daemon.node("n2")["state"] == "running"


def test_cpu_share_of_next_to_nothing_still_lets_a_node_stop(daemon: Daemon) -> None:
    daemon.client.slow(["n2"], cpu=0.01)

    daemon.client.stop(["n2"])

    assert daemon.node("n2")["exit"]["code"] == 0


@pytest.mark.e2e
def test_killed_supervisor_ends_a_throttled_node(tmp_path: Path) -> None:
    with Daemon(tmp_path) as daemon:
        daemon.client.slow(["all"], cpu=0.01)
        daemon.descendants()
        daemon.process.send_signal(signal.SIGKILL)
        daemon.wait()


# Bad input: nothing is done, and the answer says what to do instead.


@pytest.mark.parametrize(
    ("verb", "params", "kind", "text"),
    [
        ("partition", {}, BadRequest, "groups of nodes or a shape"),
        ("partition", {"groups": [["n9"]]}, NoSuchNode, "no node matches 'n9'"),
        ("partition", {"groups": [["down"]]}, NoSuchNode, "no node matches 'down'"),
        ("partition", {"groups": [["all"]]}, BadRequest, "no links to cut"),
        ("partition", {"groups": [[]]}, BadRequest, "specify at least one node"),
        ("partition", {"shape": "star"}, BadRequest, "star"),
        ("partition", {"shape": "ring", "one_way": True}, BadRequest, "both directions"),
        ("link", {"ways": ["n1:n1"], "blocked": True}, BadRequest, "from n1 to itself"),
        ("link", {"ways": ["n1"], "blocked": True}, BadRequest, "not a valid link"),
        ("link", {"ways": [], "blocked": True}, BadRequest, "at least one link"),
        ("link", {"ways": ["n1:n2"]}, BadRequest, "at least one fault"),
        ("link", {"ways": ["n1:n2"], "count": 5}, BadRequest, "at least one fault"),
        ("link", {"ways": ["n1:n2"], "loss": 5.0}, BadRequest, "<= 1"),
        ("link", {"ways": ["n1:n2"], "delay_ms": -1}, BadRequest, ">= 0"),
        ("link", {"ways": ["n1:n2"], "profile": "mars"}, BadRequest, "mars"),
        ("link", {"ways": ["n1:n2"], "latency": 5}, BadRequest, "latency"),
        ("link", {"ways": ["lockd-n1"], "duplicate": 0.1}, BadRequest, "--dup has no effect"),
        ("link", {"ways": ["client:n1"], "count": 1, "loss": 0.1}, BadRequest, "no messages"),
        ("slow", {"nodes": ["lockd"], "fsync_ms": 5}, BadRequest, "only its CPU"),
        ("slow", {"nodes": ["lockd"]}, BadRequest, "specify what to slow down"),
        ("slow", {"nodes": ["n1"]}, BadRequest, "specify what to slow down"),
        ("slow", {"nodes": ["down"], "cpu": 0.5}, NoSuchNode, "no node matches 'down'"),
        ("slow", {"nodes": ["n1"], "cpu": 0}, BadRequest, "> 0"),
        (
            "failpoint",
            {"nodes": ["n1"], "point": "raft.befor-save", "action": "panic"},
            BadRequest,
            "did you mean raft.before-save",
        ),
        (
            "failpoint",
            {"nodes": ["n1"], "point": "raft.before-save", "action": "sleep"},
            BadRequest,
            "requires a duration",
        ),
        (
            "failpoint",
            {"nodes": ["n1"], "point": "raft.before-save", "action": "dance"},
            BadRequest,
            "dance",
        ),
        ("heal", {"faults": [10**9]}, BadRequest, "fault \\d+ not found"),
        ("heal", {"ways": ["n1:n9"]}, NoSuchNode, "n9"),
    ],
)
def test_invalid_command_is_refused(
    daemon: Daemon,
    lockd: str,
    verb: str,
    params: dict[str, Any],
    kind: type[ClusterError],
    text: str,
) -> None:
    with pytest.raises(kind, match=text):
        daemon.client.call(verb, **params)
    assert daemon.client.faults()["faults"] == []


def test_too_many_faults_are_refused(client: ClusterClient) -> None:
    for _ in range(42):
        client.link(["all"], delay_ms=1)

    with pytest.raises(Conflict, match="too many faults: 6 requested, 252 active"):
        client.link(["all"], delay_ms=1)
    assert len(client.faults()["faults"]) == 252


def test_metrics_count_faults_by_kind(client: ClusterClient) -> None:
    client.partition([["n1"]])

    lines = client.metrics().splitlines()

    assert 'conclave_fault_active{kind="link"} 4.0' in lines
    assert 'conclave_fault_active{kind="cpu"} 0.0' in lines
    assert "conclave_fault_hits_total 0.0" in lines
