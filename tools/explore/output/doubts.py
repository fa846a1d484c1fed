"""Reviews the decision about a failed test by the words of its messages.

Words are guesses. They choose the messages for the report, and make a decision unclear if they
contradict it. They never turn the injected error into a finding, or a finding into that error.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from conclave.tools.explore.guesses.failures import (
    COMMAND_FAILED,
    COMPARISON,
    MISTAKE,
    QUOTED_LOG,
    SKIPPED,
    STATES_VALUES,
    TIMEOUT,
    VAGUE_ERROR,
    stated_limits_s,
)
from conclave.tools.explore.output.lines import ASSERTION, NIL_ACCESS
from conclave.tools.explore.output.messages import Message, Role, forms_of, own_messages
from conclave.tools.explore.output.reading import Decision, Reaction, Shows, has_crashed
from conclave.tools.explore.output.spellings import REFUSALS, SERVER_ERROR

SHOWN_MAX: Final = 3
"""Messages of one kind in a report."""
BOTH: Final = "its output has both the injected error and another failure"


class Reading(NamedTuple):
    """A decision, with the messages that explain it."""

    shows: Shows
    messages: Sequence[Message]
    titles: Sequence[Message] = ()
    reason: str = ""
    """Why it is unclear."""

    @property
    def lines(self) -> list[str]:
        """The test's own lines for a report."""
        return [line for each in (*self.titles, *self.messages) for line in each.excerpt()]


def review(
    decision: Decision, messages: Sequence[Message], failed_tests: int, reaction: Reaction
) -> Reading:
    """Return the decision or UNCLEAR. `failed_tests` is the result of `count_failed`."""
    own = own_messages(messages)
    unquoted = [each for each in own if not _quotes_log(each, reaction)]
    if any(each.has_place for each in unquoted):
        own = unquoted
    errors = [each for each in own if each.has(*reaction.errors)]
    others = _other_failures(own, errors, reaction)
    if decision.shows is Shows.ERROR:
        reason = BOTH if others else _doubt_about_error(errors, failed_tests, reaction)
    elif decision.shows is Shows.UNCLEAR:
        reason = decision.reason
    else:
        reason = _doubt_about_retry(own, errors, others, failed_tests)
        reason = reason or _doubt_about_failure(others, reaction)
    titles = [each for each in messages if each.role is Role.TITLE][:SHOWN_MAX]
    if reason:
        shown = [*errors[:1], *others] if others else errors[-1:]
        return Reading(Shows.UNCLEAR, shown, titles, reason)
    return Reading(decision.shows, others or errors[-1:], titles)


def reports_skip(output: Sequence[str], usual: Iterable[str]) -> bool:
    """Whether the runner says that it has skipped a test that it performs in a clean run."""
    own, clean = (SKIPPED.findall("\n".join(each)) for each in (forms_of(output), usual))
    return not set(own) <= set(clean)


def is_failure(message: Message) -> bool:
    """Go marks no failure, so a message of its tests counts if it compares values."""
    is_of_go = message.role is Role.TEXT and message.has_place
    return message.role is Role.FAILURE or (is_of_go and message.has(COMPARISON))


def _quotes_log(message: Message, reaction: Reaction) -> bool:
    """Whether a remark of a Go test has the injected error only in a log that it prints."""
    if not message.has_place or is_failure(message):
        return False
    with_error = [line for line in message.lines if any(it.search(line) for it in reaction.errors)]
    return bool(with_error) and all(map(QUOTED_LOG.search, with_error))


def _other_failures(
    own: Sequence[Message], errors: Sequence[Message], reaction: Reaction
) -> list[Message]:
    """Return the assertions and exceptions without the error, or else the last plain texts."""
    with_error, has_failed = set(errors), any(map(is_failure, errors))
    others = [each for each in own if each not in with_error]
    failures = list(filter(is_failure, others))
    if has_failed and not reaction.is_repeated:  # a teardown lacks what the setup creates
        failures = [each for each in failures if not each.has(NIL_ACCESS)]
    if errors and not reaction.is_repeated:  # the command has printed the error
        failures = [each for each in failures if not each.has(COMMAND_FAILED)]
    if failures:
        return failures[:SHOWN_MAX]
    texts = list(own[own.index(errors[-1]) + 1 :] if errors else own)
    is_past_error = reaction.is_sent_again or (reaction.is_write and reaction.kept_course)
    if any(each.has_place for each in (*errors, *texts)):
        texts = [each for each in texts if each.has_place]
        if is_past_error and not texts:  # a cleanup may print the error after the failure
            texts = [each for each in others if each.has_place]
    # Text after an error that has ended the test is a part of its report, such as `cannot sell`.
    is_handled = reaction.is_repeated and reaction.is_alone
    if errors and not (is_handled or (reaction.went_on and not has_failed)):
        texts = [] if has_failed else [each for each in texts if each.has(COMPARISON)]
    return texts[-SHOWN_MAX:]


def _doubt_about_error(
    errors: Sequence[Message], failed_tests: int, reaction: Reaction
) -> str | None:
    """Return why a test that shows nothing but the error may have failed for another reason."""
    if any(limit_s > reaction.needed_s for limit_s in _stated_limits_s(errors)):
        return "it still shows the injected error after waiting for a result"
    may_be_handled = reaction.has_failed_request and reaction.is_sent_again
    went_on = reaction.is_alone and reaction.went_on
    if (may_be_handled or went_on) and any(each.has(STATES_VALUES) for each in errors):
        return "its message has both the injected error and a comparison"
    for raised in filter(None, (each.from_handler() for each in errors)):
        if not raised.has(*reaction.errors) and (reaction.went_on or raised.has(MISTAKE)):
            return "it raised another exception while it handled the injected error"
    if errors and reaction.went_on and not (failed_tests or any(map(is_failure, errors))):
        return "it went on after the injected error, and failed without another message"
    if may_be_handled and not reaction.is_alone and not any(it.has(SERVER_ERROR) for it in errors):
        return "the service has sent the request again, and has still returned an error"
    return None


def _doubt_about_retry(
    own: Sequence[Message], errors: Sequence[Message], others: Sequence[Message], failed_tests: int
) -> str | None:
    """Return why the injected error may have failed a test, although the request was repeated."""
    if not errors:
        return None
    if not others:
        return "it shows the injected error, although the program has repeated the request"
    # If the error has failed a test or an assertion, the other failure may be its consequence.
    if failed_tests > 1 or any(each.has(ASSERTION) for each in errors):
        return BOTH
    ends_with_error = own.index(others[-1]) < own.index(errors[-1])
    may_be_cause = ends_with_error or any(map(is_failure, errors))
    return BOTH if may_be_cause and not any(map(is_failure, others)) else None


def _doubt_about_failure(others: Sequence[Message], reaction: Reaction) -> str | None:
    """Return why a correct program may have caused a failure that does not show the error."""
    if has_crashed(others, reaction):
        return None
    timeouts = [each for each in others if each.has(TIMEOUT)]
    if timeouts and min([reaction.waited_s, *_stated_limits_s(timeouts)]) < reaction.needed_s:
        return "it timed out before the program had time to recover"
    refusals = [each for each in REFUSALS if each.search(reaction.refusal)]
    if others and all(each.has(*refusals) for each in others):
        # fabric8 and kube-rs repeat a write by themselves.
        return "it shows only the server's error for the repeated request"
    if not reaction.has_failed_request or reaction.is_sent_again:
        return None
    compares = any(each.has(ASSERTION, COMPARISON) for each in others)
    if reaction.is_alone and reaction.is_write:
        compares = False  # without a read, it can only compare what the failed write has returned
    has_stopped = not (reaction.went_on or compares or timeouts)
    if has_stopped or any(each.has(VAGUE_ERROR) for each in others):
        return "its failure may be the injected error in other words"
    return None


def _stated_limits_s(messages: Sequence[Message]) -> list[float]:
    """Other tests may run after one has timed out, so the time of the exit says too little."""
    return [limit_s for each in messages for limit_s in stated_limits_s(each.text)]
