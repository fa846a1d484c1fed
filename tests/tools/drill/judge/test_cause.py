"""The reasons of a slow run name its cause. Effects of a busy machine make it void."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.cause import busy_machine, stalled_disks
from conclave.tools.drill.judge.judge import INTERRUPTED, judge_run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.probe.machine import POLLS, MachineLoad
from conclave.tools.drill.report.document import Outcome, Report
from conclave.tools.drill.view.text import report_lines
from conclave.tools.scenario.plan.drill import Budget, Steady
from tests.tools.drill.judge.test_judge import lose, play

BROKEN = Budget(elections_max=0)
TIGHT = Budget(write_p99_max_ms=1.5)
TOO_LATE = "write_p99_max was 1.9ms, the limit is 1.5ms (the worst during fault 1: kill n1)"
EXCEEDED = "elections_max was 1, the limit is 0 (after fault 1: kill n1)"
LOST = "1 acknowledged writes were lost (the last one on n1 during fault 1: kill n1)"
BUSY = "the machine was too busy: load 18 on 2 CPUs"


def judged(happen: Any = lambda _: None, *, load: float = 18.0, **known: Any) -> Report:
    """Return the report of a run on two processors."""
    run, stage = play(happen, environment={"processors": 2}, **known)
    recording = replace(run.recording, busiest=load)
    return judge_run(replace(run, recording=recording), stage.history())


@pytest.mark.parametrize(
    ("known", "reasons"),
    [
        ({"budget": TIGHT}, (BUSY, TOO_LATE)),
        (
            {"void": "the cluster was not steady", "slow": True},
            (BUSY, "the cluster was not steady"),
        ),
        ({"void": "n3 is paused"}, ("n3 is paused",)),
    ],
)
def test_busy_machine_makes_a_run_void(known: dict[str, Any], reasons: tuple[str, ...]) -> None:
    report = judged(**known)

    assert (report.exit_code, report.reasons) == (Outcome.VOID, reasons)
    assert reasons[0] in report_lines(report)[0]


def test_budget_that_no_machine_could_keep_is_broken_on_a_busy_one_too() -> None:
    report = judged(budget=BROKEN)

    assert (report.exit_code, report.reasons) == (Outcome.BUDGET, (EXCEEDED,))


def test_step_that_failed_on_a_busy_machine_is_the_headline() -> None:
    report = judged(aborted="n2 did not come back")

    assert (report.exit_code, report.reasons) == (Outcome.ABORTED, ("n2 did not come back", BUSY))


def test_step_that_can_never_work_is_not_explained_by_load() -> None:
    why = "slow n1 fsync 50ms: --engine etcd does not support this fault"

    report = judged(aborted=why, refused=True)

    assert (report.exit_code, report.reasons[0]) == (Outcome.ABORTED, why)


def test_damaged_node_is_not_explained_by_load() -> None:
    ended = {"at_ms": 110.0, "type": "node.exited", "node": "n2", "expected": False}

    report = judged(aborted="start: n2: no data", events=({**ended, "reason": "quarantine"},))

    assert report.reasons == ("start: n2: no data",)


def test_busy_machine_hides_neither_a_pass_nor_a_loss() -> None:
    passed, violated = judged(), judged(lose, budget=BROKEN)

    assert passed.exit_code == Outcome.PASSED
    assert violated.exit_code == Outcome.VIOLATED
    assert violated.reasons[0] == LOST


def test_silent_service_fails_the_run_and_the_busy_machine_is_named() -> None:
    silent = (ServiceRun(name="web", down="no answer within 1000 ms"),)

    report, lost = judged(services=silent), judged(lose, services=silent)

    assert report.exit_code == Outcome.VIOLATED
    assert report.reasons == (
        "service web: no answer within 1000 ms (in a run with only fault 1: kill n1)",
        BUSY,
    )
    assert BUSY not in lost.reasons


def test_machine_that_is_not_busy_excuses_nothing() -> None:
    report = judged(load=7.5, budget=BROKEN)

    assert (report.exit_code, report.reasons) == (Outcome.BUDGET, (EXCEEDED,))


def test_interruption_is_not_explained_by_load() -> None:
    assert judged(aborted=INTERRUPTED).reasons == (INTERRUPTED,)


def test_little_traffic_on_a_busy_machine_names_the_machine() -> None:
    report = judged(steady=Steady(operations_min=1_000))

    assert report.reasons[0] == BUSY
    assert report.reasons[1].startswith("too little traffic before the first fault: 500")


def test_little_traffic_without_a_fault_mentions_no_fault() -> None:
    report = judged(load=0, steady=Steady(operations_min=1_000), injections=())

    assert report.reasons[0].startswith("too little traffic: 500 operations per second")


@pytest.mark.parametrize(("at_ms", "causes"), [(103.0, ["disk stalled on n4"]), (5.0, [])])
def test_disk_that_stalled_in_the_longest_outage_is_named(at_ms: float, causes: list[str]) -> None:
    events = (
        {"at_ms": at_ms, "type": "raft.disk_stalled", "node": "n4"},
        {"at_ms": 120.0, "type": "leader.elected", "node": "n1"},
    )

    report = judged(lambda stage: stage.leave(times=1), load=1, budget=BROKEN, events=events)

    assert (report.exit_code, report.reasons) == (Outcome.BUDGET, (EXCEEDED, *causes))


def test_nodes_that_another_program_killed_are_named() -> None:
    killed = {"type": "node.exited", "reason": "killed"}
    events = tuple(
        {**killed, "at_ms": 110.0, "node": node, "expected": node == "n1"}
        for node in ("n3", "n1", "n2")
    )

    report = judged(load=1, budget=TIGHT, events=events)

    assert report.exit_code == Outcome.VOID
    assert report.reasons == (
        "n2, n3 were killed externally, possibly by the OOM killer",
        TOO_LATE,
    )


def test_loss_by_a_restore_names_the_restore() -> None:
    report = judged(lose, load=1, events=({"at_ms": 100.0, "type": "cluster.restored"},))

    assert report.exit_code == Outcome.VIOLATED
    assert report.reasons[:2] == (
        LOST,
        "the cluster's data was rolled back to an older state during the run",
    )


def test_slow_disk_of_the_drill_is_no_cause() -> None:
    made: dict[str, Any] = {"at_ms": 100.0, "type": "fault.set", "node": "n4", "kind": "disk"}
    events = [made, *({"type": "raft.disk_stalled", "node": node} for node in ("n4", "n2"))]

    assert stalled_disks(events) == "disk stalled on n2"


def test_container_with_a_small_quota_is_a_busy_machine() -> None:
    environment = {"processors": 8, "load_peak": 2, "probe_late_p99_ms": 250.0}

    assert busy_machine(environment) == (
        "the machine was too busy: clients waited 250 ms for a CPU"
    )


def test_busiest_seconds_count_not_the_busiest_moment(tmp_path: Path) -> None:
    file = tmp_path / "loadavg"
    machine = MachineLoad(file)
    for running in (*[3] * POLLS, *[19] * POLLS, *[3] * POLLS, 99):
        file.write_text(f"0.20 0.18 0.12 {running}/339 23711\n")
        machine.look()

    assert machine.busiest == 18


def test_short_run_has_an_average_of_its_own(tmp_path: Path) -> None:
    file = tmp_path / "loadavg"
    machine = MachineLoad(file)
    for running in (3, 5):
        file.write_text(f"0.20 0.18 0.12 {running}/339 23711\n")
        machine.look()

    assert (machine.busiest, MachineLoad(file).busiest) == (3, 0)
