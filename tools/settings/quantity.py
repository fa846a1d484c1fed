"""Parses and formats quantities: `250ms`, `1m30s`, `64KiB`, `5%`, `400/s`.

Durations and sizes need a unit, because 5 could be seconds or milliseconds. Parsed values are
milliseconds, bytes, shares from 0 to 1, and numbers per second.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from conclave.cluster.model.duration import BARE, NUMBER
from conclave.cluster.model.duration import parse_duration as parse_duration

BYTES: Mapping[str, int] = {
    "B": 1,
    "kB": 1_000,
    "MB": 1_000**2,
    "GB": 1_000**3,
    "KiB": 1 << 10,
    "MiB": 1 << 20,
    "GiB": 1 << 30,
}
SIZE_MAX = 1 << 60
# The patterns are compiled on first use: most commands only format quantities.
SIZE = rf"({NUMBER})\s*(B|kB|MB|GB|KiB|MiB|GiB)"
SHARE = rf"({NUMBER})\s*%"
BITS = rf"({NUMBER})\s*([kmg])bit"
"""Bits per second, as tc writes them."""
BITS_UNITS = {"k": "kB", "m": "MB", "g": "GB"}
"""Units of bytes with the same factor."""
RATE = rf"({NUMBER})\s*/\s*s"


def parse_offset(text: str) -> float:
    """Milliseconds of a duration that may have a sign: `+5s`, `-5s`. Raises as `parse_duration`."""
    if text.startswith("-"):
        return -parse_duration(text[1:])
    return parse_duration(text.removeprefix("+"))


def parse_size(text: str) -> int:
    """Bytes of a size such as `256B`, `64KiB` or `1.5MB`; `0` alone needs no unit.

    Raises:
        ValueError: the message shows a correct form.
    """
    text = text.strip()
    if text == "0":
        return 0
    if re.fullmatch(BARE, text):
        number = text.lstrip("-")
        raise ValueError(f"{text!r} has no unit: use {number}B for bytes or {number}KiB")
    matched = re.fullmatch(SIZE, text)
    if matched is None:
        raise ValueError(f"{text!r} is not a size: use a value such as 256B, 64KiB, 1.5MB or 2GiB")
    count = float(matched[1]) * BYTES[matched[2]]
    if count > SIZE_MAX:
        raise ValueError(f"size {text[:20]!r} is too large: the maximum is 2^60 bytes")
    return round(count)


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


def format_offset(milliseconds: float) -> str:
    """A measured time after or before a moment: `+231 ms`, `-20 ms`."""
    return ("" if milliseconds < 0 else "+") + format_measured(milliseconds)


def format_bytes(count: float) -> str:
    """A size in a binary unit: `61M`, `1.4G`."""
    for unit in ("B", "K", "M"):
        if count < 1024:
            return f"{count:.0f}{unit}"
        count /= 1024
    return f"{count:.1f}G"


def parse_share(text: str) -> float:
    """A share from 0 to 1, written `5%` or `0.1%`; `0` alone needs no unit.

    Raises:
        ValueError: the message shows a correct form.
    """
    text = text.strip()
    matched = re.fullmatch(SHARE, text)
    if text != "0" and matched is None:
        raise ValueError(f"{text!r} is not a percentage: use a value such as 5% or 0.1%")
    share = float(matched[1]) / 100 if matched else 0.0
    if share > 1:
        raise ValueError(f"{text!r} is too large: the maximum is 100%")
    return share


def parse_rate(text: str) -> float:
    """A number per second, written `400/s`; `0` alone needs no unit.

    Raises:
        ValueError: the message shows a correct form.
    """
    text = text.strip()
    matched = re.fullmatch(RATE, text)
    if text != "0" and matched is None:
        raise ValueError(f"{text!r} is not a rate: use a value such as 400/s")
    return float(matched[1]) if matched else 0.0


def parse_throughput(text: str) -> int:
    """Bytes per second, written `1MB/s`, `64KiB/s` or, in bits, `1mbit`; `0` alone needs no unit.

    Raises:
        ValueError: the message shows a correct form.
    """
    if (matched := re.fullmatch(BITS, text.strip())) is not None:
        return parse_size(f"{matched[1]}{BITS_UNITS[matched[2]]}") // 8
    size, slash, second = text.strip().rpartition("/")
    if text.strip() != "0" and (not slash or second.strip() != "s"):
        raise ValueError(f"{text!r} is not a bandwidth: use a value such as 64KiB/s or 1MB/s")
    return parse_size(size or "0")
