"""The worst result decides the outcome. A run without evidence never passes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.budget import budget_lines
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.untested import NOTHING_TESTED
from conclave.tools.drill.probe import Recording
from conclave.tools.drill.report.document import (
    FAILOVER,
    Outcome,
    Window,
    decode_report,
    encode_report,
)
from conclave.tools.drill.view.figure import bound_words
from conclave.tools.scenario.plan.drill import Budget, Steady
from tests.support.drill_report import leader_kill
from tests.tools.drill.row import fault
from tests.tools.drill.stage import Stage


def play(happen: Callable[[Stage], None] = lambda _: None, **known: Any) -> tuple[Run, Stage]:
    """A run of 200 ms with 500 operations per second, and a fault in its middle."""
    stage = Stage()
    stage.play(50)
    happen(stage)
    stage.play(50)
    recording = Recording(
        history="", began_ns=0, ended_ns=stage.now_ns, began_at_ms=0, interval_ms=2
    )
    run = Run(
        name="test",
        seed=1,
        nodes=3,
        began="2026-01-31T09:21:07Z",
        recording=recording,
        injections=(fault(100, 150),),
        events=({"at_ms": 110.0, "type": "leader.elected"},),
    )
    return replace(run, **known), stage


def lose(stage: Stage) -> None:
    stage.put()
    stage.forget(1)


@pytest.mark.parametrize(
    ("happen", "known", "outcome", "reason"),
    [
        (None, {}, Outcome.PASSED, ""),
        (None, {"budget": Budget(elections_max=1, unavailable_max_ms=50)}, Outcome.PASSED, ""),
        (
            None,
            {"budget": Budget(elections_max=0)},
            Outcome.BUDGET,
            "elections_max was 1, the limit is 0 (after fault 1: kill n1)",
        ),
        (None, {"aborted": "n2 did not come back"}, Outcome.ABORTED, "n2 did not come back"),
        (
            None,
            {"aborted": "n2 did not come back", "budget": Budget(elections_max=0)},
            Outcome.ABORTED,
            "n2 did not come back",
        ),
        (None, {"void": "the cluster was not steady"}, Outcome.VOID, "the cluster was not steady"),
        (
            None,
            {"steady": Steady(operations_min=1_000), "aborted": "x"},
            Outcome.VOID,
            "too little traffic before the first fault: 500 operations per second were "
            "acknowledged, but 1000 are needed",
        ),
        (
            None,
            {"events": (), "budget": Budget(elections_max=1)},
            Outcome.VOID,
            "elections_max: unknown",
        ),
        (
            lose,
            {"aborted": "x", "void": "y"},
            Outcome.VIOLATED,
            "1 acknowledged writes were lost (the last one on n1 during fault 1: kill n1)",
        ),
    ],
)
def test_worst_reason_names_the_outcome(
    happen: Callable[[Stage], None] | None, known: dict[str, Any], outcome: Outcome, reason: str
) -> None:
    run, stage = play(happen or (lambda _: None), **known)

    report = judge_run(run, stage.history())

    assert (report.exit_code, report.outcome) == (outcome, outcome.name.lower())
    assert report.reasons[:1] == ((reason,) if reason else ())


def test_unknown_final_state_is_void() -> None:
    run, stage = play()
    unseen = replace(run.recording, settled=False, note="no write was acknowledged at the end")

    report = judge_run(replace(run, recording=unseen), stage.history())

    assert report.exit_code == Outcome.VOID
    assert report.reasons == ("the final state is not known: no write was acknowledged at the end",)


def test_budget_has_units() -> None:
    budget = Budget(unavailable_max_ms=1_500, recover_max_ms=250, elections_max=2, failed_max=0.005)
    run, stage = play(budget=budget)

    lines = judge_run(run, stage.history()).budget

    assert [(line.name, line.limit, line.kept) for line in lines] == [
        ("unavailable_max", "1.50s", True),
        ("recover_max", "250.0ms", True),
        ("elections_max", "2", True),
        ("failed_max", "0.5%", True),
    ]


@pytest.mark.parametrize(
    ("found_ms", "limit_ms", "texts"),
    [
        (1_412.0, 800.0, ("1.41s", "0.80s", "max 1.41s > 0.80s")),
        (3_001.0, 3_000.0, ("3.001s", "3.000s", "max 3.001s > 3.000s")),
        (1_412.0, 10_000.0, ("1.41s", "10.00s", "max ≤ 10.00s")),
        (48.0, 10_000.0, ("0.048s", "10.000s", "max ≤ 10s")),
        (28_130.0, 250.0, ("28.1s", "0.25s", "max 28.1s > 0.25s")),
        (402.3, 2_000.0, ("0.402s", "2.000s", "max ≤ 2s")),
        (402.3, 0.0, ("402ms", "0ms", "max 402ms > 0ms")),
    ],
)
def test_value_and_its_limit_have_the_same_unit(
    found_ms: float, limit_ms: float, texts: tuple[str, str, str]
) -> None:
    window = Window(client=FAILOVER, kind="write", began_ms=0.0, ended_ms=found_ms, injection=1)
    report = replace(leader_kill(), windows=(window,))

    (line,) = budget_lines(Budget(unavailable_max_ms=limit_ms), report)

    assert (line.found, line.limit, bound_words(line)) == texts


def test_report_survives_its_file() -> None:
    run, stage = play()
    report = judge_run(run, stage.history())

    assert decode_report(encode_report(report)) == report


def test_stall_before_the_first_fault_is_not_its_doing() -> None:
    """The time that a cluster needs to become steady is no outage."""
    report = leader_kill()
    early = Window(client=FAILOVER, kind="write", began_ms=0.0, ended_ms=9_000.0)

    injured = replace(report, windows=(early, *report.windows))
    watched = replace(report, windows=(early,), injections=())

    assert injured.unavailable_max_ms == report.unavailable_max_ms > 0
    assert watched.unavailable_max_ms == 9_000


@pytest.mark.parametrize(("between", "outcome"), [(True, Outcome.PASSED), (False, Outcome.VOID)])
def test_fault_without_traffic_passes_only_between_members(between: bool, outcome: Outcome) -> None:
    run, stage = play(injections=(replace(fault(100, 150), idle=True, between_members=between),))

    report = judge_run(run, stage.history())

    assert report.exit_code == outcome
    assert ("was active" in report.warnings[0]) is between


@pytest.mark.parametrize(
    ("exited_ms", "outcome", "reasons", "warnings"),
    [
        (-500.0, Outcome.VOID, (NOTHING_TESTED,), ()),
        (99.0, Outcome.VOID, (NOTHING_TESTED,), ()),
        (120.0, Outcome.PASSED, (), ("the command exited before fault 2 of 2",)),
        (170.0, Outcome.PASSED, (), ()),
        (None, Outcome.PASSED, (), ()),
    ],
)
def test_command_is_tested_only_by_the_faults_before_its_exit(
    exited_ms: float | None, outcome: Outcome, reasons: tuple[str, ...], warnings: tuple[str, ...]
) -> None:
    faults = fault(100, 150), replace(fault(160, 180), number=2)
    run, stage = play(injections=faults, command_exited_ms=exited_ms)

    report = judge_run(run, stage.history())

    assert (report.exit_code, report.reasons, report.warnings) == (outcome, reasons, warnings)


def test_early_exit_of_the_command_does_not_hide_an_exceeded_budget() -> None:
    run, stage = play(budget=Budget(elections_max=0), command_exited_ms=0.0)

    report = judge_run(run, stage.history())

    assert (report.exit_code, report.reasons[-1]) == (Outcome.BUDGET, NOTHING_TESTED)
