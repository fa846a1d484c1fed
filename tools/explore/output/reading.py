"""Decides by evidence whether a test has failed by the injected error, or by a wrong result.

                                the text of the injected error is
    the program has             reported    only logged    absent
    repeated the request        WRONG       WRONG          WRONG
    gone on without it          ERROR       WRONG          WRONG
    given up                    ERROR       UNCLEAR        WRONG

In the second row, the trace cannot tell a teardown or the next test from the rest of this test.
`doubts` may turn each result into UNCLEAR, and into nothing else.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from conclave.tools.explore.output.lines import NIL_ACCESS
from conclave.tools.explore.output.messages import Message, own_messages


class Shows(Enum):
    """The cause of a test's failure."""

    ERROR = auto()
    WRONG = auto()
    UNCLEAR = auto()


class Reaction(NamedTuple):
    """What the trace says about the time between the fault and the end of the test."""

    errors: Sequence[re.Pattern[str]] = ()
    """The spellings of the errors that the fault can have caused."""
    has_failed_request: bool = False
    is_write: bool = False
    is_sent_again: bool = False
    """A later request has the point's verb and key. A teardown or another test may have sent it."""
    is_repeated: bool = False
    """The clean run does not explain such a request, so the program has retried."""
    refusal: str = ""
    """The response to a write that was sent again, if it was an error."""
    went_on: bool = False
    """The program has sent any further request, other than to clean up."""
    kept_course: bool = False
    """Its next request was the same as in the clean run."""
    gave_up: bool = False
    """The test's own request has failed, and the test has exited without going on or waiting."""
    is_alone: bool = True
    """The test is the program."""
    waited_s: float = 0.0
    """From the beginning of the fault."""
    needed_s: float = 0.0
    """A correct program may need this long to get over the fault."""
    doubt: str | None = None
    """Why the trace alone makes any other failure unclear."""


class Decision(NamedTuple):
    """A cause, with a reason if it is unclear."""

    shows: Shows
    reason: str = ""


def decide(messages: Sequence[Message], reaction: Reaction) -> Decision:
    """Apply the table above."""
    own = own_messages(messages)
    if not reaction.is_repeated and any(each.has(*reaction.errors) for each in own):
        return Decision(Shows.ERROR)
    if has_crashed(own, reaction):
        return Decision(Shows.WRONG)
    if reaction.doubt:
        return Decision(Shows.UNCLEAR, reaction.doubt)
    if reaction.gave_up and any(each.has(*reaction.errors) for each in messages):
        return Decision(Shows.UNCLEAR, "it has logged the injected error, and has stopped there")
    return Decision(Shows.WRONG)


def has_crashed(messages: Sequence[Message], reaction: Reaction) -> bool:
    """Whether the language's runtime has stopped the program after a failed request."""
    return reaction.has_failed_request and any(each.has(NIL_ACCESS) for each in messages)
