"""Shortens and cleans the texts of a report, in all its formats. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, TypeVar

from conclave.tools.terminal.view.status_view import number
from conclave.tools.terminal.view.table import inert, printable
from conclave.wording import noun_for

T = TypeVar("T")
NONE: Final = "-"
"""A figure that is not known."""
TEXT_MAX: Final = 2_000
UNFIT: Final = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
"""Control characters, such as NUL and ESC, and lone surrogates, which HTML and XML do not allow."""
LINES: Final = re.compile(r"\s*[\r\n]\s*")
"""A line break with the space around it, such as CR LF and the next line's indentation."""
DIRECTION: Final = re.compile("[\u202a-\u202e\u2066-\u2069]")
"""Characters, such as U+202E, that reverse the direction of text, and so could disguise it."""


def fit(text: str) -> str:
    """Replace characters that a document cannot contain. Also disable text that a CI system would
    take for a command if a job prints the document."""
    known = DIRECTION.sub("\N{REPLACEMENT CHARACTER}", UNFIT.sub("\N{REPLACEMENT CHARACTER}", text))
    return inert(known)


def short(text: str, length_max: int) -> str:
    """Return the beginning of a text as one line, with a sign if it was cut. Its own lines are
    joined by semicolons."""
    text = LINES.sub("; ", text.strip("\r\n")).replace("\t", " ")
    shown = printable(fit(text[: length_max + 1]))
    return shown if len(shown) <= length_max else shown[: length_max - 1] + "…"


def abridged(text: str, length_max: int) -> str:
    """Return a text as one line, like `short`, but keep its end too."""
    whole = short(text, 2 * len(text))
    if len(whole) <= length_max:
        return whole
    return f"{whole[: length_max // 2]}…{whole[-((length_max - 1) // 2) :]}"


def clipped(text: str, length_max: int = TEXT_MAX) -> str:
    """Return the beginning of a text, and how many characters are missing."""
    if len(text) <= length_max:
        return text
    return f"{text[:length_max]}… ({number(len(text) - length_max)} more characters)"


def first(items: Sequence[T], count_max: int, where: str) -> tuple[Sequence[T], str]:
    """Return the first items, and a remark that says where the others are."""
    hidden = len(items) - count_max
    if hidden <= 0:
        return items, ""
    return items[:count_max], f"{number(hidden)} more are in {where}."


def percent(fraction: float) -> str:
    """Return a fraction from 0 to 1 with three digits: `33.3%`."""
    return f"{100 * fraction:.3g}%"


def plural(count: int, noun: str) -> str:
    """Return a count with its noun, and its digits in groups like those of a report's tables."""
    return f"{number(count)} {noun_for(count, noun)}"
