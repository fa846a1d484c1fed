"""The rule for the clean runs with which a search begins. Pure, like those of `confirm`.

    first run ──► doubts about a start? ──► the second run tests them ──► third run
        ▲                                             │
        └───────────── a start is longer ─────────────┘

So a program that starts at once needs three runs, and only a slow one needs more.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from conclave.tools.explore.doubt import doubts_of
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import SETTLE_S
from conclave.tools.explore.plan.coverage import requests_of
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.verdict.confirm import Rule, run_without_fault

ROUNDS_MAX: Final = 4
"""Each round finds at least one more pause of a start."""


class FirstRuns(NamedTuple):
    """The first clean run, and the second one if it has tested the starts."""

    runs: list[RunResult]
    note: str = ""


def first_runs(scenario: Scenario) -> Rule[FirstRuns]:
    """Ask for a clean run whose first step begins after all services have started."""
    first, names = (yield from run_without_fault(RunSpec())), ""
    for _ in range(ROUNDS_MAX):
        if not (doubts := doubts_of(scenario, first)):
            return FirstRuns([first])
        is_usable = first.symptom is None and bool(requests_of(first))
        spec = RunSpec(clean=first, doubts=doubts)
        second = yield from run_without_fault(spec if is_usable else replace(spec, last_step=0))
        if not second.longer_starts:
            is_delayed = max(each.wait_s for each in doubts.values()) > SETTLE_S
            if is_usable and second.symptom and is_delayed:
                note = f"{second.symptom.text} in a clean run whose first step was delayed"
                return FirstRuns([first], note)
            return FirstRuns([first, second] if is_usable else [first])
        names = ", ".join(second.longer_starts)
        again = yield from run_without_fault(
            RunSpec(starts=first.usual_starts | second.longer_starts)
        )
        if is_usable and again.symptom:  # the steps check a state on the way
            first = yield from run_without_fault(RunSpec(starts=first.usual_starts))
            note = f"the steps begin while {names} is starting: otherwise {again.symptom.text}"
            return FirstRuns([first], note)
        first = again
    note = f"the steps may begin while {names} is starting; give it a 'ready' check"
    return FirstRuns([first], note)
