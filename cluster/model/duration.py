"""Parses durations such as `250ms` and `1m30s`. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping

MILLISECONDS: Mapping[str, float] = {
    "us": 0.001,
    "ms": 1,
    "s": 1_000,
    "m": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
}
DURATION_MS_MAX = 100 * 365 * 86_400_000
NUMBER = r"[0-9]+(?:\.[0-9]+)?"
DURATION_PART = rf"({NUMBER})(us|ms|s|m|h|d)"
DURATION = rf"(?:{NUMBER}(?:us|ms|s|m|h|d))+"
BARE = rf"-?{NUMBER}"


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
    parts = re.findall(DURATION_PART, text)
    milliseconds = sum(float(number) * MILLISECONDS[unit] for number, unit in parts)
    if milliseconds > DURATION_MS_MAX:
        raise ValueError(f"duration {text[:20]!r} is too long: the maximum is 100 years")
    return milliseconds
