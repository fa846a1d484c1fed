"""Decides what the output of a failed test shows: the injected error, or a wrong result.

    the test's own messages have    the request was repeated    it was not
    only the injected error         ERROR                       ERROR
    that, and another failure       WRONG                       UNCLEAR
    only another failure            WRONG                       WRONG

An error in a log entry does not count, because programs also log the errors that they handle.
`_doubt_about_error` and `_doubt_about_failure` have the cases that are UNCLEAR after all.
"""

from __future__ import annotations

import re
from collections.abc import Container, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from conclave.tools.explore.output.lines import (
    ASSERTION,
    COMMAND_FAILED,
    COMPARISON,
    MISTAKE,
    NIL_ACCESS,
    PLACE,
)
from conclave.tools.explore.output.messages import Message, Role, count_failed, messages_in
from conclave.tools.explore.output.spellings import (
    REFUSALS,
    SERVER_ERROR,
    TIMEOUT,
    VAGUE_ERROR,
)

SHOWN_MAX: Final = 3
"""Messages of one kind in a report."""
STATED_LIMIT: Final = re.compile(
    r"(?i)(?:timed? ?out (?:after|of|in)|within) (\d{1,9}(?:\.\d+)?) ?(ms|millis|s)"
)
STATES_VALUES: Final = re.compile(r"\b(?:want|expected):? \d|\d [!=]==? \d|\w=\d+,? \w+=\d")


class Shows(Enum):
    """The decision."""

    ERROR = auto()
    WRONG = auto()
    UNCLEAR = auto()


class Reaction(NamedTuple):
    """What the trace says about the time between the fault and the end of the test."""

    errors: Sequence[re.Pattern[str]] = ()
    """The spellings of the errors that the fault can have caused."""
    has_failed_request: bool = False
    is_write: bool = False
    is_repeated: bool = False
    """The program has sent the point's request again, and the server has responded."""
    refusal: str = ""
    """That response to a write, if it was an error."""
    went_on: bool = False
    """The program has sent any further request, other than to clean up."""
    is_alone: bool = True
    """The test is the program."""
    waited_s: float = 0.0
    """From the beginning of the fault."""
    needed_s: float = 0.0
    """A correct program may need this long to get over the fault."""
    doubt: str | None = None
    """Why the trace alone makes any other failure unclear."""


class Reading(NamedTuple):
    """A decision, with the messages behind it."""

    shows: Shows
    messages: Sequence[Message]
    titles: Sequence[Message] = ()
    reason: str = ""
    """Why it is unclear."""

    @property
    def lines(self) -> list[str]:
        """The test's own lines for a report."""
        return [line for each in (*self.titles, *self.messages) for line in each.excerpt()]


def read_failure(printed: Sequence[str], usual: Container[str], reaction: Reaction) -> Reading:
    """Return what a test's output shows. `printed` and `usual` are as for `messages_in`."""
    messages = messages_in(printed, usual)
    titles = [each for each in messages if each.role is Role.TITLE][:SHOWN_MAX]
    return _decide(messages, count_failed(printed), reaction)._replace(titles=titles)


def _decide(messages: Sequence[Message], failed_tests: int, reaction: Reaction) -> Reading:
    own = [each for each in messages if each.role in (Role.TEXT, Role.FAILURE)]
    if not any(each.role is Role.FAILURE or PLACE.match(each.text.lstrip()) for each in own):
        own += [it for it in messages[-1:] if it not in own]  # such as Go's `log.Fatal`
    errors = [each for each in own if each.has(*reaction.errors)]
    others = _other_failures(own, errors, reaction)
    if not errors:
        reason = _doubt_about_failure(others, reaction)
        return Reading(Shows.UNCLEAR if reason else Shows.WRONG, others, reason=reason or "")
    if not others:
        reason = _doubt_about_error(errors, failed_tests, reaction)
        return Reading(Shows.UNCLEAR if reason else Shows.ERROR, errors[-1:], reason=reason or "")
    # If the error has failed a test or an assertion, the other failure may be its consequence.
    has_failed = failed_tests > 1 or any(each.has(ASSERTION) for each in errors)
    reason = _doubt_about_failure(others, reaction)
    if (
        has_failed
        or not reaction.is_repeated
        or (_has_failure(errors) and not _has_failure(others))
    ):
        reason = "its output has both the injected error and another failure"
    if reason:
        return Reading(Shows.UNCLEAR, [errors[0], *others], reason=reason)
    return Reading(Shows.WRONG, others)


def _has_failure(messages: Sequence[Message]) -> bool:
    return any(each.role is Role.FAILURE for each in messages)


def _other_failures(
    own: Sequence[Message], errors: Sequence[Message], reaction: Reaction
) -> list[Message]:
    """Return the assertions and exceptions without the error, or else the last plain texts."""
    with_error = set(errors)
    failures = [it for it in own if it.role is Role.FAILURE and it not in with_error]
    if _has_failure(errors) and not reaction.is_repeated:  # a teardown lacks what the setup creates
        failures = [each for each in failures if not each.has(NIL_ACCESS)]
    if errors and not reaction.is_repeated:  # the command has printed the error
        failures = [each for each in failures if not each.has(COMMAND_FAILED)]
    if failures:
        return failures[:SHOWN_MAX]
    texts = list(own[own.index(errors[-1]) + 1 :] if errors else own)
    if any(PLACE.match(each.text.lstrip()) for each in (*errors, *texts)):
        texts = [each for each in texts if PLACE.match(each.text.lstrip())]
    # Text after an error that has ended the test is a part of its report, such as `cannot sell`.
    is_handled = reaction.is_repeated and reaction.is_alone
    if errors and not (is_handled or (reaction.went_on and not _has_failure(errors))):
        texts = [] if _has_failure(errors) else [each for each in texts if each.has(COMPARISON)]
    return texts[-SHOWN_MAX:]


def _doubt_about_error(
    errors: Sequence[Message], failed_tests: int, reaction: Reaction
) -> str | None:
    """Return why a test that shows nothing but the error may have failed for another reason."""
    if any(limit_s > reaction.needed_s for limit_s in _stated_limits_s(errors)):
        return "it still shows the injected error after waiting for a result"
    is_handled = reaction.has_failed_request and reaction.is_repeated
    went_on = reaction.is_alone and reaction.went_on
    if (is_handled or went_on) and any(each.has(STATES_VALUES) for each in errors):
        return "its message has both the injected error and a comparison"
    for raised in filter(None, (each.from_handler() for each in errors)):
        if not raised.has(*reaction.errors) and (reaction.went_on or raised.has(MISTAKE)):
            return "it raised another exception while it handled the injected error"
    if reaction.went_on and not (failed_tests or _has_failure(errors)):
        return "it went on after the injected error, and failed without another message"
    if is_handled and not reaction.is_alone and not any(it.has(SERVER_ERROR) for it in errors):
        return "the service has repeated the request, and has still returned an error"
    return None


def _doubt_about_failure(others: Sequence[Message], reaction: Reaction) -> str | None:
    """Return why a correct program may have caused a failure that does not show the error."""
    if any(each.has(NIL_ACCESS) for each in others) and reaction.has_failed_request:
        return None
    if reaction.doubt:
        return reaction.doubt
    timeouts = [each for each in others if each.has(TIMEOUT)]
    if timeouts and min([reaction.waited_s, *_stated_limits_s(timeouts)]) < reaction.needed_s:
        return "it timed out before the program had time to recover"
    refusals = [each for each in REFUSALS if each.search(reaction.refusal)]
    if others and all(each.has(*refusals) for each in others):
        # fabric8 and kube-rs repeat a write by themselves.
        return "it shows only the server's error for the repeated request"
    if not reaction.has_failed_request or reaction.is_repeated:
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
    stated = (found for each in messages for found in STATED_LIMIT.findall(each.text))
    return [float(number) / (1 if unit.lower() == "s" else 1e3) for number, unit in stated]
