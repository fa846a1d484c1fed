"""Escapes text for GitHub's Markdown, so that keys and logs cannot add markup. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from conclave.tools.report.word import clipped, fit

FINDINGS_MAX: Final = 10
MARKS: Final = re.compile(r"([\\`*\[\]<>|#~&@]|\b_|_\b)")
"""Markdown's signs, as in `*a*` or `_a_`. The underscore in `a_b` needs no escape."""


def bullets(items: Iterable[str]) -> str:
    """Return a list of the items that are not empty."""
    return "\n".join(f"- {item}" for item in items if item)


def fenced(text: str, language: str = "") -> str:
    """Return a code block. Backticks in the text cannot end it."""
    # A text with ``` needs a fence of four backticks.
    longest = max((len(run) for run in re.findall("`+", text)), default=0)
    fence = "`" * max(3, longest + 1)
    return f"{fence}{language}\n{fit(text).rstrip()}\n{fence}"


def plain(text: str, length_max: int = 500) -> str:
    """Return text on one line, with Markdown escaped."""
    return MARKS.sub(r"\\\1", clipped(" ".join(fit(text).split()), length_max))
