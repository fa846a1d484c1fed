"""Counts, lists, durations, sizes and commands, as messages and reports write them. Pure.

Every folder may import this module.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from math import isclose

DECIMALS_MORE = 4


def noun_for(count: int, noun: str) -> str:
    """The singular or the regular plural: `run`, `runs`."""
    return noun if count == 1 else f"{noun}s"


def counted(count: int, noun: str) -> str:
    """A count with its noun: `1 run`, `2 runs`."""
    return f"{count} {noun_for(count, noun)}"


def listed(words: Sequence[str], conjunction: str = "and") -> str:
    """Words as in a sentence: `n1, n2 and n3`."""
    return f" {conjunction} ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def format_duration(milliseconds: float) -> str:
    """A duration in at most two units: `8 ms`, `12s`, `4m12s`, `3h05m`, `2d4h`."""
    if milliseconds < 1_000:
        return f"{milliseconds:.0f} ms"
    seconds = int(milliseconds // 1_000)
    if seconds < 60:
        return f"{seconds}s"
    minutes, seconds = divmod(seconds, 60)
    if minutes < 60:
        return f"{minutes}m{seconds:02d}s"
    hours, minutes = divmod(minutes, 60)
    if hours < 24:
        return f"{hours}h{minutes:02d}m"
    days, hours = divmod(hours, 24)
    return f"{days}d{hours}h"


def format_interval(milliseconds: float) -> str:
    """A duration that a user has set, without a second unit of zero: `1h`, `1h30m`."""
    return re.sub(r"(?<=[dhm])0+[hms]$", "", format_duration(milliseconds))


def format_measured(milliseconds: float | None) -> str:
    """A measured duration with three digits: `4.2 ms`, `231 ms`, `2.41 s`, `31.2 s`, `5m12s`; `-`
    if it is not known."""
    if milliseconds is None:
        return "-"
    if milliseconds < 0:
        return f"-{format_measured(-milliseconds)}"
    unit, scale, decimals = _measured_unit(milliseconds)
    if unit == "s" and not decimals:
        return format_duration(scale * round(milliseconds / scale))
    return f"{milliseconds / scale:.{decimals}f} {unit}"


def _measured_unit(milliseconds: float) -> tuple[str, float, int]:
    if milliseconds < 999.5:
        return "ms", 1.0, 1 if 0 < milliseconds < 9.95 else 0
    seconds = milliseconds / 1e3
    return "s", 1e3, 2 if seconds < 9.995 else 1 if seconds < 99.95 else 0


def format_together(*milliseconds: float) -> str:
    """Measured durations, each with the digits of `format_measured`: `4.2 / 231 ms`."""
    *first, last = map(format_measured, milliseconds)
    unit = " ms" if last.endswith(" ms") else ""
    return " / ".join([*(each.removesuffix(unit) for each in first), last])


def same_decimals(a: float, b: float, least: int) -> tuple[str, str]:
    """Two numbers with the same decimals: at least so many, and enough to tell them apart."""
    for decimals in range(least, least + DECIMALS_MORE + 1):
        texts = f"{a:.{decimals}f}", f"{b:.{decimals}f}"
        if a == b or texts[0] != texts[1]:
            break
    return texts


def duration_unit(*milliseconds: float) -> tuple[str, float, int]:
    """The unit, its milliseconds, and the decimals that suit all of these durations."""
    sizes = [abs(each) for each in milliseconds if each] or [0.0]
    if max(sizes) >= 999.5:
        return "s", 1e3, 3 if min(sizes) < 99.5 else 2
    return "ms", 1.0, 1 if 0 < min(sizes) < 9.95 else 0


def beside_limit(value: float, shown: float, limit: float, decimals: int) -> tuple[str, str]:
    """A value that is rounded to `shown`, and its limit without rounding. The value gets more
    decimals only if it would seem to be at the limit, or on its other side."""
    most = decimals + DECIMALS_MORE
    exact = next((n for n in range(decimals, most) if isclose(round(limit, n), limit)), most)
    if isclose(shown, limit) or (shown > limit) != (value > limit):
        return same_decimals(value, limit, exact)
    return f"{shown:.{decimals}f}", f"{limit:.{exact}f}"


def format_compared(measured_ms: float, limit_ms: float) -> tuple[str, str]:
    """A duration with the digits of `format_measured`, and a limit in the same unit: `1.41 s` and
    `0.80 s`."""
    unit, scale, usual = duration_unit(measured_ms, limit_ms)
    own_unit, own_scale, decimals = _measured_unit(measured_ms)
    shown = round(measured_ms / own_scale, decimals) * own_scale / scale
    decimals = decimals + 3 * (unit != own_unit) if measured_ms else usual
    measured, limit = beside_limit(measured_ms / scale, shown, limit_ms / scale, decimals)
    return f"{measured} {unit}", f"{limit} {unit}"


def format_offset(milliseconds: float) -> str:
    """A measured time after or before a moment: `+231 ms`, `-20 ms`."""
    return ("" if milliseconds < 0 else "+") + format_measured(milliseconds)


def format_size(size_bytes: float) -> str:
    """A size for a sentence: `256 bytes`, `1.4 GiB`."""
    for unit, scale in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size_bytes >= scale:
            return f"{size_bytes / scale:.1f} {unit}"
    return counted(round(size_bytes), "byte")


def format_bytes(size_bytes: float) -> str:
    """A size in its shortest form, as `top` writes it: `61M`, `1.4G`."""
    for unit in ("B", "K", "M"):
        if size_bytes < 1024:
            return f"{size_bytes:.0f}{unit}"
        size_bytes /= 1024
    return f"{size_bytes:.1f}G"


def format_needed(size_bytes: int) -> str:
    """Space that some work needs: `1434 MiB`. It is rounded up, so that freeing it is enough."""
    return f"{-(-size_bytes >> 20)} MiB"
