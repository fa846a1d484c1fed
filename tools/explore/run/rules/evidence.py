"""Decides about a test by the trace, its exit and the injected error's text. It uses no guess."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from conclave.cluster.model.trace import EVENT, KEEP_ALIVE, WATCH, Record
from conclave.tools.explore.faults.fault import Fault
from conclave.tools.explore.model.records import WRITES, is_change
from conclave.tools.explore.model.result import CleanResult, Injection, PassedTest
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import BACKOFF_S
from conclave.tools.explore.output.messages import Message, Role
from conclave.tools.explore.output.reading import Decision, Reaction, Shows, decide
from conclave.tools.explore.output.spellings import (
    DEADLINE,
    DISCONNECTED,
    HTTP_ERROR,
    SERVER_ERROR,
    UNEXPECTED_STATUS,
)
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.run.kinds import Target
from conclave.tools.explore.run.rules.course import CLEANS_UP, Course
from conclave.tools.scenario.errors import ExecFailed

CURL_ENDINGS: Final = frozenset(f"exit code {code}" for code in (7, 22, 52, 56))
"""`curl -sf` prints nothing for a refused or broken connection, or for an HTTP error."""
STREAMS: Final = frozenset({WATCH, EVENT, KEEP_ALIVE})
"""Their errors arrive in the background, and do not stop a test."""


class FailedTest(NamedTuple):
    """One attempt of a test."""

    step: int
    error: ExecFailed
    began_ms: float
    ended_ms: float
    usual: PassedTest = PassedTest()


class Faulted(NamedTuple):
    """A fault that was injected before the test ended."""

    scenario: Scenario
    target: Target
    injection: Injection
    records: Sequence[Record]
    clean: CleanResult

    @property
    def over_ms(self) -> float:
        """When the fault ended."""
        return self.injection.time_ms + 1e3 * self.injection.lasted_s


def decide_exit(
    test: FailedTest, fault: Faulted, messages: Sequence[Message], reaction: Reaction
) -> Decision:
    """Return why a test has exited with an error."""
    if test.error.is_cut:
        return Decision(Shows.UNCLEAR, "its output is too long to be read whole")
    decision = decide(messages, reaction)
    if reaction.is_alone or reaction.is_repeated:
        return decision
    has_stopped = reaction.has_failed_request and not reaction.went_on
    if test.error.ending in CURL_ENDINGS and not messages and (has_stopped or reaction.doubt):
        decision = Decision(Shows.ERROR)
    if decision.shows is Shows.ERROR and _outlasts(test, fault):
        reason = "the service still returns an error after the end of the fault"
        return Decision(Shows.UNCLEAR, reason)
    return decision


def decide_hang(messages: Sequence[Message], failed_tests: int, reaction: Reaction) -> Decision:
    """Return why a test has not exited."""
    has_ended = failed_tests or any(each.role is Role.FAILURE for each in messages)
    is_at_work = reaction.is_sent_again or (reaction.went_on and not has_ended)
    if is_at_work or decide(messages, reaction).shows is not Shows.ERROR:
        return Decision(Shows.WRONG)
    reason = "it has reported the injected error, so it may only have left a client open"
    return Decision(Shows.UNCLEAR, reason)


def has_stopped_early(step: int, ended_ms: float, fault: Faulted) -> bool:
    """Whether a request has failed, and none of the usual ones has followed it in this test."""
    has_failed = fault.target.fault.kills or any(each.injected for each in fault.records)
    return (has_failed or _has_timed_out(fault)) and _course(step, ended_ms, fault).is_abandoned


def reaction_of(test: FailedTest, fault: Faulted) -> Reaction:
    """Return the facts of the trace."""
    scenario, kind, verb = fault.scenario, fault.target.fault, fault.target.planned.point.verb
    course = _course(test.step, test.ended_ms, fault)
    again, is_write = course.sent_again, verb in WRITES
    is_repeated = course.is_repeated and (is_write or not kind.kills)  # each start reads again
    is_sent_again = is_repeated or (bool(again) and verb not in CLEANS_UP)
    has_failed_request = any(each.injected for each in fault.records) and not kind.kills
    is_own_call = has_failed_request and scenario.is_one_shot and verb not in STREAMS

    errors = [*kind.errors, *_errors_of_services(scenario, kind)]
    if kind.takes_time and (_has_timed_out(fault) or test.ended_ms < fault.over_ms):
        errors.append(DEADLINE)
    is_over_at_once = is_sent_again and not kind.takes_time
    return Reaction(
        errors,
        has_failed_request=has_failed_request,
        is_write=is_write,
        is_sent_again=is_sent_again,
        is_repeated=is_repeated,
        refusal=again[0].response if is_write and again and again[0].outcome == "error" else "",
        went_on=course.went_on,
        kept_course=course.is_kept,
        gave_up=is_own_call and not (is_sent_again or course.went_on or _outlasts(test, fault)),
        is_alone=scenario.is_one_shot,
        waited_s=(test.ended_ms - fault.injection.time_ms) / 1e3,
        needed_s=0.0 if is_over_at_once else fault.injection.lasted_s + BACKOFF_S,
        doubt=None if is_sent_again and kind.errors else _doubt(test, fault, course),
    )


def _course(step: int, ended_ms: float, fault: Faulted) -> Course:
    point, record, clean = fault.target.planned.point, fault.target.record, fault.clean
    own, usual = (
        [each for each in records if fault.scenario.owners[each.service] == point.service]
        for records in (fault.records, clean.records)
    )
    own = [each for each in own if fault.injection.time_ms < each.time_ms < ended_ms]
    if record is None:
        return Course(point, own, (), fault.injection.key, "")
    usual = [each for each in usual if record.time_ms < each.time_ms < clean.ended_ms]
    usual = [each for each in usual if clean.step_at(each.time_ms) <= step]
    return Course(point, own, usual, fault.injection.key, record.key)


def _has_timed_out(fault: Faulted) -> bool:
    """Whether the program has stopped waiting for the point's request during the fault."""
    return any(
        each.outcome == "cancelled" and fault.injection.time_ms < each.ended_ms < fault.over_ms
        for each in occurrences(fault.target.planned.point, fault.records, fault.scenario.owners)
    )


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


def _doubt(test: FailedTest, fault: Faulted, course: Course) -> str | None:
    """Return `Reaction.doubt`."""
    kind, usual = fault.target.fault, fault.target.record
    if kind.kills:
        has_sent = any(each.verb not in CLEANS_UP for each in course.served)
        return None if has_sent else "it ended before the service had sent another request"
    if kind.holds_call and test.ended_ms < fault.over_ms:
        return "it did not wait for the end of the fault"
    if not fault.scenario.is_one_shot:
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
