"""What follows from an attempt of a step that has not succeeded.

    attempt ──► killed ─────────────────────────────► HANGS
       ▲   └──► failed ──► the step may fail ───────► GO_ON
       │           ├─────► `fail_on`, or no fault ──► FAILS
       │           ├─────► as without a fault ──────► GIVE_UP, or UNTESTED
       │           └─────► the time is up ──────────► TIMES_OUT
       └──── RETRY ◄┘

A step that fails after the fault is retried when the fault is over, as a user would retry it. But
some steps cannot be repeated even without a fault, as `kubectl create`. A retry that fails in that
way is no evidence, so the objects and the later steps decide.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import is_routine, without_numbers
from conclave.tools.explore.model.result import Failed, FailedRetry, Retry
from conclave.tools.explore.model.scenario import OneShot, Scenario, is_action, is_check
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.scenario.plan.step import Sleep, Step


class Next(Enum):
    """The decision. The first three let the run go on."""

    RETRY = auto()
    GO_ON = auto()
    GIVE_UP = auto()
    FAILS = auto()
    TIMES_OUT = auto()
    HANGS = auto()
    UNTESTED = auto()


class Attempt(NamedTuple):
    """An attempt that has not succeeded."""

    output: str
    began: Phase
    ended: Phase
    is_first: bool = True
    is_killed: bool = False
    is_late: bool = False
    """The time for all attempts is up."""
    retry: FailedRetry | None = None
    """Of an action's second or later attempt."""
    failure: tuple[str, ...] = ()
    """Of the first attempt: as in `Retry`."""


def decide(
    scenario: Scenario, step: Step, attempt: Attempt, unrepeatable: Sequence[FailedRetry]
) -> Next:
    """Return what to do. `unrepeatable` is how a repetition of this step fails without a fault."""
    if attempt.is_killed:
        # The attempts of a check share one limit, so the last one may have had no time left.
        return Next.TIMES_OUT if is_check(step) and not attempt.is_first else Next.HANGS
    printed = [attempt.output, *attempt.failure]
    is_watched = is_action(step) or isinstance(step, OneShot)
    if is_watched and lines_with(scenario.drill.fail_on, printed):
        return Next.FAILS
    has_fault = attempt.ended is not Phase.BEFORE
    if isinstance(step, OneShot):  # its second run is its retry
        return Next.GO_ON if has_fault and not step.is_second else Next.FAILS
    if getattr(step, "allow_failure", False):
        return Next.GO_ON
    if not (has_fault or is_check(step)):
        return Next.FAILS
    if has_fault and attempt.began is not Phase.OVER:  # the fault itself may have failed it
        return Next.RETRY
    if attempt.retry and unrepeatable:
        if attempt.retry.is_among(unrepeatable):
            return Next.GIVE_UP if _is_checked(scenario, attempt.retry.step) else Next.UNTESTED
        if attempt.is_late and scenario.compares_objects:  # the objects say more
            return Next.GIVE_UP
    return Next.TIMES_OUT if attempt.is_late else Next.RETRY


def shown_output(scenario: Scenario, attempt: Attempt) -> str:
    """Return the output of an attempt that fails the run, with the line that `fail_on` names."""
    if not scenario.is_one_shot and lines_with(scenario.drill.fail_on, [attempt.output]):
        return attempt.output
    matches = lines_with(scenario.drill.fail_on, attempt.failure)
    return "\n".join([attempt.output, *(f"fail_on: {each.strip()}" for each in matches)])


def failed_retry(retry: Retry, records: Iterable[Record]) -> FailedRetry:
    """Return a failed attempt, with the requests during it. `curl -fs` has the same output for all
    errors, but a server that waits for a lock sends other requests than one that finds its key."""
    output = retry.identity[1]
    requests = (_sign_of(each) for each in records if not is_routine(each))
    signs = frozenset({output, *re.findall(r"\w+", output), *requests})
    return FailedRetry(retry.step, retry.output, signs)


def untested(scenario: Scenario, step: int, reason: str) -> Failed:
    """Return the end of a run that tests nothing because of its own step."""
    title = scenario.title_of(step)
    hint = f"make {title} repeatable: {scenario.server.repeat_hint}; for a test, use --test"
    return Failed("unknown", f"not tested, because {title} cannot be repeated", reason, hint=hint)


def lines_with(texts: Iterable[str], output: Iterable[str]) -> list[str]:
    """Return the lines that have one of the user's texts. `code 3` does not match `code 30`."""
    pattern = "|".join(rf"{re.escape(it)}(?!(?<=\d)\d)" for it in texts)
    return list(filter(re.compile(pattern).search, output)) if pattern else []


def _is_checked(scenario: Scenario, step: int) -> bool:
    later = scenario.drill.steps[step:]
    return scenario.compares_objects or not all(isinstance(it, Sleep) for it in later)


def _sign_of(record: Record) -> str:
    branch = re.split(r"\W", record.response)[0] if record.verb == "txn" else ""
    return f"{record.verb} {without_numbers(record.key)} {record.outcome} {branch}"
