"""Reads durations such as `250ms` and `1m30s`, in conclave's notation and in Go's. Pure.

Every folder may import this module.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final

NUMBER: Final = r"[0-9]+(?:\.[0-9]+)?"
BARE: Final = rf"-?{NUMBER}"
# durationpy has more units, and would read the typing mistake `5mm` as five months.
DURATION: Final = rf"(?:{NUMBER}(?:us|ms|s|m|h|d))+"
GO_DURATION: Final = r"[-+]?(?:0|(?:(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[nuµμm]?s|m|h))+)"
"""Source: Go's time.ParseDuration."""
DURATION_MS_MAX: Final = 100 * 365 * 86_400_000


def parse_duration(text: str) -> float:
    """Milliseconds of a duration such as `250ms`, `2s` or `1m30s`; `0` alone needs no unit.

    Raises:
        ValueError: the message shows a correct form.
    """
    text = text.strip()
    if text == "0":
        return 0.0
    if re.fullmatch(BARE, text):
        number = text.lstrip("-")
        raise ValueError(f"{text!r} has no unit: use {number}s for seconds or {number}ms")
    if not re.fullmatch(DURATION, text):
        raise ValueError(f"{text!r} is not a duration: use a value such as 250ms, 2s, 1m30s or 1h")
    with suppress(ValueError):
        if (milliseconds := _microseconds(text) / 1e3) <= DURATION_MS_MAX:
            return milliseconds
    raise ValueError(f"duration {text[:20]!r} is too long: the maximum is 100 years")


def go_duration(text: str) -> float:
    """Seconds of a duration as etcd's options and Kubernetes write it; may be negative.

    Raises:
        ValueError: the text is not a duration.
    """
    if not re.fullmatch(GO_DURATION, text):
        raise ValueError(f"invalid duration {text!r}: expected a value such as 10m, 1h30m or 90s")
    try:
        return _microseconds(text) / 1e6
    except ValueError:
        raise ValueError(f"duration {text[:20]!r} is too long") from None


def write_duration(seconds: float) -> str:
    """A duration of 1 ms or more in its shortest form: 2h, 1h30m, 1.5s, 250ms."""
    if 0 < seconds < 1:
        return f"{seconds * 1e3:g}ms"
    minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(int(minutes), 60)
    parts = [(f"{hours}", "h"), (f"{minutes}", "m"), (f"{rest:g}", "s")]
    return "".join(number + unit for number, unit in parts if number != "0") or "0s"


def _microseconds(text: str) -> int:
    from durationpy import from_str  # it loads datetime, which most commands do not need

    span = from_str(text)
    return span // span.resolution
