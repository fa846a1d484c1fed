"""Counts, lists, durations, sizes and commands, as messages and reports write them. Pure.

Every folder may import this module.
"""

from __future__ import annotations

from collections.abc import Sequence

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


def format_measured(milliseconds: float | None) -> str:
    """A measured duration with three digits: `4.2 ms`, `231 ms`, `2.41 s`, `31.2 s`, `5m12s`; `-`
    if it is not known."""
    if milliseconds is None:
        return "-"
    if milliseconds == 0:
        return "0 ms"
    if milliseconds < 0:
        return f"-{format_measured(-milliseconds)}"
    if milliseconds < 999.5:
        return f"{milliseconds:.{1 if milliseconds < 9.95 else 0}f} ms"
    seconds = milliseconds / 1e3
    if seconds < 99.95:
        return f"{seconds:.{2 if seconds < 9.995 else 1}f} s"
    return format_duration(1e3 * round(seconds))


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


def format_compared(a_ms: float, b_ms: float) -> tuple[str, str]:
    """Two durations with the same unit and decimals: `1.41 s` and `0.80 s`."""
    unit, scale, decimals = duration_unit(a_ms, b_ms)
    a, b = same_decimals(a_ms / scale, b_ms / scale, decimals)
    return f"{a} {unit}", f"{b} {unit}"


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
