"""What follows from a test that has failed. It is never retried.

    no fault yet, or `fail_on` ──► fails
    `allow_error` ───────────────► injected-error
    otherwise ───────────────────► fails, injected-error or unclear, as `evidence` says

`output.doubts` then chooses the lines for the report, and may make the last row unclear.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from conclave.tools.explore.model.result import PassedTest, Symptom, SymptomKind
from conclave.tools.explore.model.scenario import Scenario, text_of
from conclave.tools.explore.output.doubts import Reading, is_failure, reports_skip, review
from conclave.tools.explore.output.lines import printed_lines
from conclave.tools.explore.output.messages import count_failed, messages_in
from conclave.tools.explore.output.reading import Decision, Reaction, Shows, decide
from conclave.tools.explore.output.spellings import DEADLINE, SERVER_ERROR
from conclave.tools.explore.run.rules.evidence import (
    FailedTest,
    Faulted,
    decide_exit,
    decide_hang,
    has_stopped_early,
    reaction_of,
)
from conclave.tools.explore.run.rules.step import lines_with
from conclave.tools.scenario.errors import ExecKilled

LAST_LINES: Final = 12
GENERATED_LENGTH_MIN: Final = 5


def symptom_of(scenario: Scenario, test: FailedTest, fault: Faulted | None) -> Symptom:
    """Return how a run has failed. `fault` is None if the test has failed before any."""
    error, title = test.error, scenario.title_of(test.step)
    printed = printed_lines(error.output)
    reading = _reading(test, printed, fault)
    shows, lines = reading.shows, reading.lines
    if fault is None and not any(map(is_failure, reading.messages)):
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
        step=test.step,
        generated=_generated_names(fault) if fault else (),
    )


def hidden_failure(test: FailedTest, fault: Faulted) -> tuple[str, ...]:
    """Return `Retry.failure` for a step or a program that the user has not declared as a test."""
    printed = printed_lines(test.error.output)
    if matches := lines_with(fault.scenario.drill.fail_on, printed):
        return (matches[-1],)
    reaction = reaction_of(test, fault)
    reaction = reaction._replace(errors=[*reaction.errors, SERVER_ERROR, DEADLINE])
    messages = messages_in(printed, test.usual.lines)
    reading = review(decide(messages, reaction), messages, count_failed(printed), reaction)
    return () if reading.shows is Shows.ERROR else tuple(reading.lines)


def skip_reason(step: int, output: Sequence[str], ended_ms: float, fault: Faulted) -> str | None:
    """Return why a test that has exited with 0 may not have checked anything after the fault."""
    if reports_skip(output, fault.clean.tests.get(step, PassedTest()).lines):
        return "the test was skipped after the fault"
    if has_stopped_early(step, ended_ms, fault):
        return "the test may have skipped itself: none of the usual requests followed the fault"
    return None


def _reading(test: FailedTest, printed: Sequence[str], fault: Faulted | None) -> Reading:
    messages, failed_tests = messages_in(printed, test.usual.lines), count_failed(printed)
    if fault is None:
        return review(Decision(Shows.WRONG), messages, failed_tests, Reaction())
    reaction = reaction_of(test, fault)
    if isinstance(test.error, ExecKilled):  # no words excuse a hang
        decision = decide_hang(messages, failed_tests, reaction)
        reading = review(decide(messages, reaction), messages, failed_tests, reaction)
        return reading._replace(shows=decision.shows, reason=decision.reason)
    return review(decide_exit(test, fault, messages, reaction), messages, failed_tests, reaction)


def _generated_names(fault: Faulted) -> tuple[str, ...]:
    """Return the segments of this run's keys that the clean run lacks, the longest first."""
    own, usual = (
        {segment for each in records for segment in each.key.split("/")}
        for records in (fault.records, fault.clean.records)
    )
    names = (each for each in own - usual if len(each) >= GENERATED_LENGTH_MIN)
    return tuple(sorted(names, key=len, reverse=True))
