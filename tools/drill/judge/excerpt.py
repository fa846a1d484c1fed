"""Chooses the lines of a service's log that explain an outage. Pure.

Lines are chosen by time, from the fault until shortly after its effect began. A log is mostly
routine, such as a line for each probe. So a line counts only if the log has had no similar one for
a while.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

LogLine: TypeAlias = tuple[float, str]
"""When a line was written, on the report's clock, and its text."""
NUMBER: Final = re.compile(r"[0-9a-f]*\d[0-9a-f]*")
REASON: Final = re.compile(r"\b(because|due to|reason)\b", re.IGNORECASE)
ROUTINE_MS: Final = 15_000.0
"""A line is routine if a similar one was written within this time before it."""
AFTER_MS: Final = 2_000.0
"""A program may explain an effect after it has begun."""
EARLY_MS: Final = 500.0
"""Lines count from this long before the fault, because their times are not more precise."""
LINES_MAX: Final = 20


def unusual(lines: Iterable[LogLine]) -> Iterator[LogLine]:
    """Yield the lines that differ from all recent ones by more than their numbers."""
    seen: dict[str, float] = {}
    for at_ms, text in lines:
        shape = NUMBER.sub("0", text)
        if text.strip() and (shape not in seen or at_ms - seen[shape] > ROUTINE_MS):
            yield at_ms, text
        seen[shape] = at_ms


def excerpt(lines: Sequence[LogLine], cause_ms: float, began_ms: float) -> tuple[str, ...]:
    """Return the lines from a fault until shortly after its effect began.

    If there are more than `LINES_MAX`, indented lines such as tracebacks are dropped. Of the rest,
    lines that give a reason are preferred, and then those nearest in time to the effect.
    """
    since_ms, until_ms = min(cause_ms, began_ms) - EARLY_MS, began_ms + AFTER_MS
    within = [place for place, (at_ms, _) in enumerate(lines) if since_ms <= at_ms <= until_ms]
    if len(within) > LINES_MAX:
        within = [place for place in within if not _is_indented(lines[place][1])]
    within.sort(
        key=lambda place: (not REASON.search(lines[place][1]), abs(lines[place][0] - began_ms))
    )
    return tuple(lines[place][1] for place in sorted(within[:LINES_MAX]))


def _is_indented(text: str) -> bool:
    """The name of a replica may precede the line."""
    return text.split("| ", 1)[-1][:1].isspace()
