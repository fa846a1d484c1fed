"""Reads and writes durations in the format of etcd's options: 10m, 1h30m, 1.5s.

Imports only the standard library, because the command line loads it at startup.

Source: Go's time.ParseDuration.
"""

from __future__ import annotations

import re

_UNIT_SECONDS = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}
_PART = re.compile(r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(ns|us|µs|ms|s|m|h)")


def go_duration(text: str) -> float:
    """The duration in seconds; may be negative.

    Raises:
        ValueError: the text is not a duration.
    """
    bare = text[1:] if text.startswith(("+", "-")) else text
    parts = _PART.findall(bare)
    if bare != "0" and (not parts or "".join(map("".join, parts)) != bare):
        raise ValueError(f"invalid duration {text!r}: expected a value such as 10m, 1h30m or 90s")
    seconds = sum((float(number) * _UNIT_SECONDS[unit] for number, unit in parts), 0.0)
    return -seconds if text.startswith("-") else seconds


def write_duration(seconds: float) -> str:
    """A duration of 1 ms or more in its shortest form: 2h, 1h30m, 1.5s, 250ms."""
    if 0 < seconds < 1:
        return f"{seconds * 1e3:g}ms"
    minutes, rest = divmod(seconds, 60)
    hours, minutes = divmod(int(minutes), 60)
    parts = [(f"{hours}", "h"), (f"{minutes}", "m"), (f"{rest:g}", "s")]
    return "".join(number + unit for number, unit in parts if number != "0") or "0s"
