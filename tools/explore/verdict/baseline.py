"""The rule for the clean runs with which a search begins.

    first run ──► a start may have paused? ──► the second run tests that ──► third run
        ▲                                               │
        └────────────── a start is longer ──────────────┘

So a program that starts at once needs three runs, and only a slow one needs more.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from conclave.cluster.model.trace import EVENT, KUBERNETES_WRITES, WATCH, Record
from conclave.tools.explore.model.records import (
    DISCOVERY,
    WRITES,
    is_event_object,
    is_routine,
    missing_rules,
)
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import Scenario, is_check
from conclave.tools.explore.model.start import (
    Process,
    SuspectedPause,
    first_processes,
    late_requests,
    processes_of,
    with_margin_s,
)
from conclave.tools.explore.model.waits import (
    LONG_PAUSE_S,
    REACTION_S,
    SETTLE_S,
    SHORT_PAUSE_S,
    START_S,
)
from conclave.tools.explore.plan.coverage import requests_of
from conclave.tools.explore.run.kinds import FirstRun, StartTest
from conclave.tools.explore.verdict.confirm import run_without_fault
from conclave.tools.explore.verdict.rule import Rule

ROUNDS_MAX: Final = 4
"""Each round finds at least one more pause of a start."""


class FirstRuns(NamedTuple):
    """The first clean run, and the second one if it has tested the starts."""

    runs: list[CleanResult]
    note: str | None = None


def first_runs(scenario: Scenario) -> Rule[FirstRuns]:
    """Ask for a clean run whose first step begins after all services have started."""
    first = yield from run_without_fault(FirstRun())
    for _ in range(ROUNDS_MAX):
        if not (pauses := suspected_pauses(scenario, first)):
            return FirstRuns([first])
        is_usable = first.symptom is None and bool(requests_of(first))
        test = StartTest(clean=first, pauses=pauses, performs_steps=is_usable)
        second = yield from run_without_fault(test)
        if not second.longer_starts:
            if not is_usable:
                return FirstRuns([first])
            is_delayed = max(each.wait_s for each in pauses.values()) > SETTLE_S
            if second.symptom and is_delayed:  # other runs will not wait this long
                note = f"{second.symptom.text} in a clean run whose first step was delayed"
                return FirstRuns([first], note)
            return FirstRuns([first, second])
        names = ", ".join(second.longer_starts)
        longer = first.usual_starts | second.longer_starts
        again = yield from run_without_fault(FirstRun(starts=longer))
        if is_usable and again.symptom:  # the steps check a state on the way
            first = yield from run_without_fault(FirstRun(starts=first.usual_starts))
            note = f"the steps begin while {names} is starting: otherwise {again.symptom.text}"
            return FirstRuns([first], note)
        first = again
    note = f"the steps may begin while {names} is starting; give it a 'ready' check"
    return FirstRuns([first], note)


def suspected_pauses(scenario: Scenario, run: CleanResult) -> dict[str, SuspectedPause]:
    """Return the replicas that may have been starting when the first step of a run began."""
    has_other_cause = run.symptom and run.symptom.kind not in ("fails", "hangs", "no-leader")
    if scenario.is_one_shot or has_other_cause:
        return {}
    processes = first_processes(processes_of(run.starts, run.records))
    found = dict[str, SuspectedPause]()
    for replica, late in late_requests(processes, run.usual_starts).items():
        process = processes[replica]
        since_ms = process.started_ms(run.usual_starts.get(replica))
        if end := _end_of_pause(scenario, process, list(late.values()), since_ms):
            wait_s = with_margin_s((end.time_ms - since_ms) / 1e3)
            found[replica] = SuspectedPause(wait_s, set(late))
        elif unseen_s := _unseen_pause_s(scenario, run, process):
            found[replica] = SuspectedPause(unseen_s)
    return found


def blocking_rules(scenario: Scenario, clean: Iterable[Record]) -> list[str]:
    """Return the missing rules of the writes that a stand-in never completes in a clean run.

    All runs of such an operator would match and pass. Only a check can show that it does its work.
    """
    if scenario.has_test or any(map(is_check, scenario.drill.steps)):
        return []
    writes = [it for it in clean if it.verb in KUBERNETES_WRITES and not is_event_object(it)]
    done = {(each.group, each.key, each.verb) for each in writes if each.outcome == "ok"}
    undone = (each for each in writes if (each.group, each.key, each.verb) not in done)
    return missing_rules(each for each in undone if scenario.plan_of(each.service).deployment)


def _end_of_pause(
    scenario: Scenario, process: Process, late: list[Record], since_ms: float
) -> Record | None:
    """Return the late request that a step has probably not caused."""
    for record in late:
        if record.verb == WATCH:  # steps rarely make a program open a new watch
            return record
    has_started = _trusts_ready(scenario, process.replica) and process.is_waiting(since_ms)
    if not late or has_started or _is_reaction(late[0], process, since_ms):
        return None
    return late[0]


def _trusts_ready(scenario: Scenario, replica: str) -> bool:
    """A controller's probe passes long before its caches are filled."""
    return bool(scenario.plan_of(replica).ready) and not scenario.server.has_controllers


def _is_reaction(record: Record, process: Process, since_ms: float) -> bool:
    """Whether a request follows an event closely, after a much longer silence."""
    reaction_ms = 1e3 * REACTION_S
    return record.time_ms - since_ms > 2 * reaction_ms and any(
        each.verb == EVENT and 0 <= record.time_ms - each.time_ms < reaction_ms
        for each in process.records
    )


def _unseen_pause_s(scenario: Scenario, run: CleanResult, process: Process) -> float | None:
    """A run may have ended within a pause if a service has sent nothing during its steps. Returns
    how long to wait for that."""
    plan, owners = scenario.plan_of(process.replica), scenario.owners
    sent = [it for it in run.records if it.verb not in {EVENT, *DISCOVERY} and not is_routine(it)]
    own = (each for each in sent if owners[each.service] == owners[process.replica])
    if any(run.step_at(each.time_ms) for each in own) or plan.trace is False:
        return None
    if _trusts_ready(scenario, process.replica):
        return None if process.is_waiting() else SHORT_PAUSE_S
    if not sent:
        return START_S
    if not process.requests:
        return START_S if run.symptom else SHORT_PAUSE_S
    if run.symptom or scenario.server.has_controllers:
        return LONG_PAUSE_S
    if process.is_waiting():
        return None
    return SHORT_PAUSE_S if any(it.verb in WRITES for it in process.records) else LONG_PAUSE_S
