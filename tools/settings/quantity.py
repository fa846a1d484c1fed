"""Parses quantities: `250ms`, `1m30s`, `64KiB`, `5%`, `400/s`.

Durations and sizes need a unit, because 5 could be seconds or milliseconds. Parsed values are
milliseconds, bytes, shares from 0 to 1, and numbers per second.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from conclave.duration import BARE, NUMBER, parse_duration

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
# The patterns are compiled on first use: most commands parse no quantity.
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
