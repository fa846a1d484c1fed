"""What follows from a test that has failed. It is never retried.

    no fault yet, or `fail_on` ──► fails
    `allow_error` ───────────────► injected-error
    otherwise ───────────────────► fails, injected-error or unclear, as `output.reading` says

This module gives that reading the facts of the trace.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from conclave.cluster.model.trace import EVENT, WATCH, Record
from conclave.tools.drill.errors import ExecFailed, ExecKilled
from conclave.tools.explore.faults.fault import Fault
from conclave.tools.explore.model.records import NOT_REQUESTS, WRITES, is_change, is_routine
from conclave.tools.explore.model.result import Injection, PassedTest, Symptom, SymptomKind
from conclave.tools.explore.model.scenario import Scenario, text_of
from conclave.tools.explore.model.waits import BACKOFF_S
from conclave.tools.explore.output.lines import printed_lines
from conclave.tools.explore.output.messages import Role
from conclave.tools.explore.output.reading import Reaction, Reading, Shows, read_failure
from conclave.tools.explore.output.spellings import (
    DEADLINE,
    DISCONNECTED,
    HTTP_ERROR,
    SERVER_ERROR,
    UNEXPECTED_STATUS,
)
from conclave.tools.explore.run.kinds import Target
from conclave.tools.explore.run.rules.step import lines_with

CLEANS_UP: Final = frozenset({"delete", "deletecollection", "revoke", "unlock", "unwatch"})
CURL_ENDINGS: Final = frozenset(f"exit code {code}" for code in (7, 22, 52, 56))
"""`curl -sf` prints nothing for a refused or broken connection, or for an HTTP error."""
LAST_LINES: Final = 12
GENERATED_LENGTH_MIN: Final = 5


class FailedTest(NamedTuple):
    """One attempt of a test."""

    step: int
    error: ExecFailed
    began_ms: float
    ended_ms: float
    usual: PassedTest = PassedTest()


class Faulted(NamedTuple):
    """A fault that was injected before the test ended."""

    target: Target
    injection: Injection
    records: Sequence[Record]
    clean_records: Sequence[Record]

    @property
    def over_ms(self) -> float:
        """When the fault ended."""
        return self.injection.time_ms + 1e3 * self.injection.lasted_s


def symptom_of(scenario: Scenario, test: FailedTest, fault: Faulted | None) -> Symptom:
    """Return how a run has failed. `fault` is None if the test has failed before any."""
    error, title = test.error, scenario.title_of(test.step)
    printed = printed_lines(error.output)
    reading = _reading(scenario, test, printed, fault)
    shows, lines = reading.shows, reading.lines
    if fault is None and not any(each.role is Role.FAILURE for each in reading.messages):
        lines = list(filter(None, printed))[-LAST_LINES:]  # such as a compiler's errors
    if matches := lines_with(scenario.drill.fail_on, [error.ending, *printed]):
        shows = Shows.WRONG
        if not lines_with(scenario.drill.fail_on, [error.ending, *lines]):
            lines.append(matches[-1].strip())
    elif fault and lines_with(scenario.drill.allow_error, [error.ending, *printed]):
        shows = Shows.ERROR

    summary = " ".join(" ".join(lines).split()) or error.ending
    if shows is Shows.ERROR:
        text = f"{title} shows only the injected error"
        return Symptom("injected-error", text, tuple(lines or [error.ending]), summary)
    kind: SymptomKind = "hangs" if isinstance(error, ExecKilled) else "fails"
    if shows is Shows.UNCLEAR:
        text = f"{title} {kind}, but {reading.reason}"
        return Symptom("unclear", text, (error.ending, *lines), summary)
    command = text_of(scenario.drill.steps[test.step - 1])
    return Symptom(
        kind,
        f"{title} {kind}",
        tuple(filter(None, (command, error.ending, *lines))),
        summary,
        facts="\n".join([error.ending, *lines]),
        generated=_generated_names(fault) if fault else (),
    )


def hidden_failure(scenario: Scenario, test: FailedTest, fault: Faulted) -> tuple[str, ...]:
    """Return `Retry.failure` for a step or a program that the user has not declared as a test."""
    printed = printed_lines(test.error.output)
    if matches := lines_with(scenario.drill.fail_on, printed):
        return (matches[-1],)
    reaction = _reaction(scenario, test, fault)
    reaction = reaction._replace(errors=[*reaction.errors, SERVER_ERROR, DEADLINE])
    reading = read_failure(printed, test.usual.lines, reaction)
    return () if reading.shows is Shows.ERROR else tuple(reading.lines)


def _reading(
    scenario: Scenario, test: FailedTest, printed: Sequence[str], fault: Faulted | None
) -> Reading:
    if fault is None:
        return read_failure(printed, test.usual.lines, Reaction())
    reaction = _reaction(scenario, test, fault)
    reading = read_failure(printed, test.usual.lines, reaction)
    is_silent = reading.shows is Shows.UNCLEAR and not reading.messages
    if is_silent and not reaction.is_alone and test.error.ending in CURL_ENDINGS:
        reading = reading._replace(shows=Shows.ERROR)
    is_killed = isinstance(test.error, ExecKilled)
    if is_killed and (reaction.is_repeated or reading.shows is not Shows.ERROR):
        return reading._replace(shows=Shows.WRONG)
    if is_killed:
        reason = "its last message is the injected error, so it may only have left a client open"
    elif test.error.is_cut:
        reason = "its output is too long to be read whole"
    elif reading.shows is Shows.ERROR and not reaction.is_alone and _outlasts(test, fault):
        reason = "the service still returns an error after the end of the fault"
    else:
        return reading
    return reading._replace(shows=Shows.UNCLEAR, reason=reason)


def _outlasts(test: FailedTest, fault: Faulted) -> bool:
    """Whether a test began after the fault, or has kept trying long after it."""
    after_s = (test.ended_ms - fault.over_ms) / 1e3
    return fault.over_ms < test.began_ms or after_s > test.usual.took_s + BACKOFF_S


def _errors_of_services(scenario: Scenario, kind: type[Fault]) -> list[re.Pattern[str]]:
    """A service passes an error on, or exits because of it."""
    if scenario.is_one_shot:
        return []
    if kind.kills and len(scenario.owners) == 1:  # a dead process sends no HTTP status
        return [DISCONNECTED, SERVER_ERROR]
    return [DISCONNECTED, SERVER_ERROR, HTTP_ERROR, UNEXPECTED_STATUS]


def _reaction(scenario: Scenario, test: FailedTest, fault: Faulted) -> Reaction:
    kind, point, began_ms = fault.target.fault, fault.target.planned.point, fault.injection.time_ms
    own = [each for each in fault.records if scenario.owners[each.service] == point.service]
    served = [it for it in own if began_ms < it.time_ms < test.ended_ms and _is_served(it)]
    later = [each for each in served if each.verb not in CLEANS_UP]  # a failed test does that too
    repetitions = [each for each in served if point.fits(each.verb, each.key)]
    if point.verb == EVENT:
        is_repeated = any(each.verb == WATCH for each in later)
    else:
        is_repeated = bool(repetitions) and point.verb not in CLEANS_UP

    errors = [*kind.errors, *_errors_of_services(scenario, kind)]
    gave_up = any(
        each.outcome == "cancelled" and began_ms < each.ended_ms < fault.over_ms
        for each in own
        if point.fits(each.verb, each.key)
    )
    if kind.takes_time and (gave_up or test.ended_ms < fault.over_ms):
        errors.append(DEADLINE)
    is_refused = repetitions and point.verb in WRITES and repetitions[0].outcome == "error"
    is_over_at_once = is_repeated and not kind.takes_time
    return Reaction(
        errors,
        has_failed_request=any(each.injected for each in own) and not kind.kills,
        is_write=point.verb in WRITES,
        is_repeated=is_repeated,
        refusal=repetitions[0].response if is_refused else "",
        went_on=any(not is_routine(each) for each in later),
        is_alone=scenario.is_one_shot,
        waited_s=(test.ended_ms - began_ms) / 1e3,
        needed_s=0.0 if is_over_at_once else fault.injection.lasted_s + BACKOFF_S,
        doubt=None if is_repeated and kind.errors else _doubt(scenario, test, fault, later),
    )


def _is_served(record: Record) -> bool:
    is_request = record.verb != EVENT and record.verb not in NOT_REQUESTS
    return is_request and not record.injected


def _doubt(
    scenario: Scenario, test: FailedTest, fault: Faulted, later: Sequence[Record]
) -> str | None:
    """Return `Reaction.doubt`. `later` has the program's requests since the fault began."""
    kind, usual = fault.target.fault, fault.target.record
    if kind.kills:
        return None if later else "it ended before the service had sent another request"
    if kind.holds_call and test.ended_ms < fault.over_ms:
        return "it did not wait for the end of the fault"
    if not scenario.is_one_shot:
        is_retrying = any(each.injected and each.time_ms > test.ended_ms for each in fault.records)
        return "it ended while the service was still retrying" if is_retrying else None
    if kind.errors:
        # `if IsNotFound(err) { create }` in a test's own code drops each other error.
        is_expected = usual is not None and usual.outcome == "error"
        return "it may have expected the request's usual error" if is_expected else None
    meanwhile = (it for it in fault.records if fault.injection.time_ms < it.time_ms < fault.over_ms)
    if not any(map(is_change, meanwhile)):
        return "nothing was written during the delay, so the test may only depend on time"
    return None


def _generated_names(fault: Faulted) -> tuple[str, ...]:
    """Return the segments of this run's keys that the clean run lacks, the longest first."""
    own, usual = (
        {segment for each in records for segment in each.key.split("/")}
        for records in (fault.records, fault.clean_records)
    )
    names = (each for each in own - usual if len(each) >= GENERATED_LENGTH_MIN)
    return tuple(sorted(names, key=len, reverse=True))
