"""Faults on an etcd of several machines that others run. Whatever goes wrong, it is whole
afterwards."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from conclave.cluster.client.permission import LOCK_KEY
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from tests.support.etcdctl import BINARY
from tests.support.live_cluster import processes_in
from tests.support.staging import Staging, missing_rights, wait
from tests.support.target_drill import (
    DEADLINE_S,
    WORKLOAD,
    Operator,
    all_run,
    keys_of,
    unharmed,
)

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(bool(missing_rights()), reason=missing_rights() or "-"),
]


@pytest.fixture(scope="module")
def staging(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staging]:
    with Staging(tmp_path_factory.mktemp("staging") / "etcd") as made:
        yield made


@pytest.fixture
def operator(staging: Staging, tmp_path: Path) -> Iterator[Operator]:
    with unharmed(staging, tmp_path) as made:
        yield made


def test_drill_kills_the_leader_and_reports_the_state(operator: Operator, staging: Staging) -> None:
    leader = staging.leader()
    steps = {"kill": "leader"}, {"wait": "new leader"}, "start", {"wait": "converged"}

    ended = operator.run(operator.drill(*steps, workload={**WORKLOAD, "leases": 1}))

    (fault, _), state = ended.report["injections"], ended.report["target"]
    assert ended.code == Exit.DONE, ended.reasons
    assert (ended.report["engine"], fault["nodes"]) == ("etcd", [leader])
    assert ended.report["failovers"][0]["unavailable_ms"] > 0
    assert {check["result"] for check in ended.report["checks"]} == {"ok"}
    assert sorted(each["role"] for each in state["members"]) == ["follower", "follower", "leader"]
    assert (state["alarms"], state["keys_left"], state["repairs"]) == ([], 0, [])


def test_drill_pauses_stops_and_cuts_members_off(operator: Operator) -> None:
    path = operator.drill(
        {"pause": {"nodes": "any-follower", "for": "500ms"}},
        {"wait": "converged"},
        {"stop": "any-follower"},
        "start",
        {"wait": "converged"},
        {"partition": "leader"},
        {"wait": "new leader"},
        "heal",
        {"wait": "converged"},
    )

    ended = operator.run(path)

    assert ended.code == Exit.DONE, ended.reasons
    assert ended.faults == ["pause", "stop", "partition"]


@pytest.mark.long
def test_member_that_restarts_at_once_has_ended(operator: Operator, staging: Staging) -> None:
    """Its check never fails, and prints no process ID."""
    name = next(name for name in staging.names if name != staging.leader())
    always, pid = staging.folder / name / "always", staging.pid(name)
    steps = [
        each
        for fault in ("kill", "stop")
        for each in ({fault: name}, "start", {"wait": "converged"})
    ]
    always.touch()
    try:
        ended = operator.run(operator.drill(*steps))
    finally:
        always.unlink()

    exits = [each["reason"] for each in ended.report["events"] if each["type"] == "node.exited"]
    assert ended.code == Exit.DONE, ended.reasons
    assert (exits, staging.pid(name) != pid) == (["killed", "stopped"], True)


@pytest.mark.first_in_ci
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_killed_command_leaves_no_fault(operator: Operator, staging: Staging, fault: str) -> None:
    before = keys_of(staging)
    with operator.begin(operator.drill({fault: "any-follower"}, {"sleep": "10m"})) as process:
        wait(lambda: not all_run(staging), "no fault began")

        process.kill()

    wait(lambda: all_run(staging), "the member was not healed")
    staging.await_service()
    wait(lambda: keys_of(staging) == before, "keys of the drill are left")


@pytest.mark.long
def test_remedies_act_with_each_login_shell(operator: Operator, staging: Staging) -> None:
    """The operator's machine goes away, with conclave and its ssh."""
    path = operator.drill({"pause": "b,c"}, {"kill": "a"}, {"sleep": "10m"})
    command = operator.command(path, None, "--yes", "--allow-quorum-loss")
    with subprocess.Popen(command, env=operator.home.environment):
        wait(lambda: [*map(staging.state, "abc")] == ["", "T", "T"], "not all faults began")

        ours = processes_in(operator.home.runtime)
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for process in ours:
                with suppress(psutil.NoSuchProcess):
                    process.send_signal(number)

    wait(lambda: all_run(staging), "the members were not healed")
    staging.await_service()
    with staging.client() as client:
        (lock,) = client.range(rpc.RangeRequest(key=LOCK_KEY)).kvs
        assert 0 < client.lease_time_to_live(lock.lease).grantedTTL <= 30
        client.lease_revoke(lock.lease)
    checked = operator.home("target", "check", str(staging.target()))
    (advice,) = re.findall(r"etcdctl (del --prefix drill/\.conclave/load/\w+/)", checked.stderr)
    subprocess.run([BINARY, f"--endpoints={staging.endpoint('a')}", *advice.split()], check=True)


def test_interrupt_heals_and_leaves_a_report(operator: Operator, staging: Staging) -> None:
    """The interrupt arrives while the command of the fault still runs."""
    path = operator.drill({"kill": "any-follower"}, {"sleep": "10m"})
    process = operator.begin(path, operator.every_member("kill", "{service} kill; sleep 1"))
    wait(lambda: not all_run(staging), "no fault began")

    os.kill(process.pid, signal.SIGINT)
    report = json.loads(process.communicate(timeout=DEADLINE_S)[0])

    assert (report["outcome"], report["reasons"]) == ("aborted", ["interrupted"])
    assert [each["verb"] for each in report["injections"]] == ["kill", "start"]


@pytest.mark.long
def test_limit_of_the_target_ends_a_drill(operator: Operator, staging: Staging) -> None:
    target = staging.target(abort={"unavailable": "500ms"})

    ended = operator.run(operator.drill({"kill": "leader"}, {"sleep": "10m"}), target)

    assert ended.code == Exit.ABORTED
    assert ended.reasons.startswith("clients could not write for")
