"""The drills of the gate, and its result."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from conclave.tools.drill.plan.chaos import KINDS
from conclave.tools.drill.report.document import Outcome
from conclave.tools.scenario.plan.validate import validate_drill
from tests.sequences.drills import NAMES, RUNS, short_drill, table, verdict
from tests.support.drill_report import leader_kill

PASSED, VOID, VIOLATED = Outcome.PASSED, Outcome.VOID, Outcome.VIOLATED


def test_gate_has_every_kind_and_each_seed_once() -> None:
    drills = [short_drill(number, 1) for number in range(RUNS)]

    assert {drill.name for drill in drills} == set(KINDS)
    assert len({drill.seed for drill in drills}) == RUNS
    for drill in drills:
        validate_drill(drill, NAMES)


@pytest.mark.parametrize(
    ("outcomes", "good"),
    [
        ([PASSED] * 10, True),
        ([PASSED] * 8 + [VOID] * 2, True),
        ([PASSED] * 7 + [VOID] * 3, False),
        ([PASSED] * 9 + [VIOLATED], False),
        ([PASSED] * 9 + [Outcome.ABORTED], False),
        ([PASSED] * 7, False),
    ],
)
def test_violation_or_too_many_void_runs_fail(outcomes: list[Outcome], good: bool) -> None:
    reports = [replace(leader_kill(), exit_code=int(outcome)) for outcome in outcomes]

    assert verdict(reports, 10)[0] is good


def test_table_counts_kinds_against_outcomes() -> None:
    reports = [
        replace(leader_kill(), name=name, outcome=outcome)
        for name, outcome in (("kill", "passed"), ("kill", "void"), ("pause", "passed"))
    ]

    assert [line.split() for line in table(reports)] == [
        ["KIND", "PASSED", "BUDGET", "VIOLATED", "INCONCLUSIVE", "ABORTED"],
        ["kill", "1", "-", "-", "1", "-"],
        ["pause", "1", "-", "-", "-", "-"],
    ]
