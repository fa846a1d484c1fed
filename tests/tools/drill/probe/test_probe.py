"""The probe against a real etcd and a real cluster."""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from time import monotonic, sleep

import pytest

from conclave.node.proto import rpc
from conclave.tools.check import History, Result, check_history, read_history, result_of
from conclave.tools.drill.judge.final_state import count_operations
from conclave.tools.drill.judge.measure import samples_of, windows_of
from conclave.tools.drill.judge.resolve_unknown import with_known_outcomes
from conclave.tools.drill.probe import Live, Probe, Recording
from conclave.tools.drill.probe.message import AskLive, encode
from conclave.tools.drill.report.document import FAILOVER
from conclave.tools.scenario.plan.drill import Workload
from tests.support.etcd_cluster import free_ports
from tests.support.etcd_process import running_etcd
from tests.support.live_cluster import DEADLINE_S, running_cluster
from tests.support.process_end import wait_ended

LIGHT = Workload(rate=100, linearizable=40, serializable=20, timeout_ms=5_000)

PATIENT = ("--timeout", "60s", "--heartbeat-interval", "200", "--election-timeout", "2000")
"""On a busy machine, a member may send no heartbeat for a while."""
OWNER = """
import sys
from pathlib import Path
from conclave.tools.scenario.plan.drill import Workload
from conclave.tools.drill.probe import Probe

probe = Probe.start(Workload(), [sys.argv[1]], Path(sys.argv[2]), 1)
print(probe.pid, flush=True)
sys.stdin.readline()
print("stopping", flush=True)
probe.stop(600)
"""


def history_of(recording: Recording) -> History:
    with open(recording.history, "rb") as file:
        return read_history(file)


def until(probe: Probe, holds: Callable[[Live], bool]) -> None:
    """Wait until the live figures satisfy a condition."""
    deadline = monotonic() + DEADLINE_S
    while not holds(live := probe.live()):
        assert monotonic() < deadline, live
        sleep(0.02)


@pytest.mark.e2e
def test_real_etcd_passes_the_checks(tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd, Probe.start(LIGHT, [etcd.address], tmp_path, 1) as probe:
        until(probe, lambda live: live.acked_per_s > 50)
        recording = probe.stop()

    history = history_of(recording)
    kinds = {type(operation.request).__name__ for operation in history.operations}
    assert result_of(check_history(with_known_outcomes(history))) == Result.OK
    assert recording.settled, recording.note
    assert kinds >= {"Put", "Txn", "DeleteRange", "Range", "LeaseGrant"}
    assert count_operations(history).lost == 0
    assert len(history.hashes) == 1


@pytest.mark.e2e
def test_killed_leader_leaves_a_gap_and_nothing_else(tmp_path: Path) -> None:
    with (
        running_cluster(tmp_path / "cluster", "probe", 3, *PATIENT) as cluster,
        Probe.start(LIGHT, cluster.endpoints, tmp_path, 1) as probe,
    ):
        until(probe, lambda live: live.acked_per_s > 50)
        cluster.client.wait("ready")
        old = cluster.leader
        endpoint = cluster.endpoint(old)
        cluster.client.kill([old])
        cluster.new_leader(old)
        cluster.heal()
        until(probe, lambda live: live.acked_per_s > 50)
        recording = probe.stop(DEADLINE_S)

    history = history_of(recording)
    samples = samples_of(history.operations, recording.began_ns, recording.ended_ns)
    windows = windows_of(samples, (), recording.at_ms(recording.ended_ns))
    verdicts = check_history(with_known_outcomes(history))
    assert result_of(verdicts) == Result.OK, verdicts
    assert recording.settled, recording.note
    assert {FAILOVER, endpoint} <= {window.client for window in windows}
    assert count_operations(history).lost == 0
    assert len(history.hashes) == 3


@pytest.mark.e2e
def test_failing_client_uses_the_next_endpoint(tmp_path: Path) -> None:
    closed = f"127.0.0.1:{free_ports(1)[0]}"
    with (
        running_etcd(tmp_path) as etcd,
        Probe.start(LIGHT, [closed, etcd.address], tmp_path, 1) as probe,
    ):
        until(probe, lambda live: live.acked_per_s > 50)
        recording = probe.stop(2)

    operations = history_of(recording).operations
    assert {each.outcome for each in operations if each.endpoint == closed} == {"failed"}
    roaming = [each.endpoint for each in operations if each.client == FAILOVER]
    assert roaming.count(closed) < 10 < roaming.count(etcd.address)
    assert f"{closed} did not respond to the final read" in recording.note


@pytest.mark.e2e
def test_keys_of_the_run_are_deleted(tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd:
        with Probe.start(LIGHT, [etcd.address], tmp_path, 1) as probe:
            until(probe, lambda live: live.acked_per_s > 0)
            probe.stop()

        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
        left = etcd.call("/etcdserverpb.KV/Range", everything, rpc.RangeResponse)
    assert not isinstance(left, str)
    assert left.count == 0


@pytest.mark.e2e
def test_keys_are_deleted_if_the_owner_dies_with_an_answer_unread(tmp_path: Path) -> None:
    """The probe then reads an error instead of the end of its input."""
    with running_etcd(tmp_path) as etcd:
        with Probe.start(Workload(), [etcd.address], tmp_path, 1) as probe:
            until(probe, lambda live: live.acked_per_s > 0)
            probe._socket.sendall(encode(AskLive()) + b"\n")
            probe._socket.recv(1, socket.MSG_PEEK)

            probe._answers.close()
            probe._socket.close()
            wait_ended([probe.pid])

        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
        left = etcd.call("/etcdserverpb.KV/Range", everything, rpc.RangeResponse)
    assert left.count == 0


@pytest.mark.e2e
def test_probe_logs_in_again_where_its_token_is_not_known(tmp_path: Path) -> None:
    """A member that has restarted has forgotten the tokens of its users."""
    with running_etcd(tmp_path) as etcd:
        user = rpc.AuthUserAddRequest(name="root", password="secret")
        role = rpc.AuthUserGrantRoleRequest(user="root", role="root")
        etcd.call("/etcdserverpb.Auth/UserAdd", user, rpc.AuthUserAddResponse)
        etcd.call("/etcdserverpb.Auth/UserGrantRole", role, rpc.AuthUserGrantRoleResponse)
        etcd.call("/etcdserverpb.Auth/AuthEnable", rpc.AuthEnableRequest(), rpc.AuthEnableResponse)
        started = Probe.start(
            LIGHT, [etcd.address], tmp_path, 1, token="old.1", login=("root", "secret")
        )
        with started as probe:
            until(probe, lambda live: live.acked_per_s > 0)


@pytest.mark.parametrize("waiting", [False, True])
@pytest.mark.e2e
def test_probe_ends_with_its_owner(tmp_path: Path, waiting: bool) -> None:
    """It also ends during a long wait, and if its owner was killed."""
    with running_etcd(tmp_path) as etcd:
        command = [sys.executable, "-c", OWNER, etcd.address, str(tmp_path)]
        owner = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )
        assert owner.stdin is not None
        assert owner.stdout is not None
        probe = int(owner.stdout.readline())
    # etcd has stopped, so the last write is never acknowledged.
    if waiting:
        owner.stdin.write("stop\n")
        owner.stdout.readline()

    owner.kill()
    owner.communicate()

    wait_ended([probe])
