"""Describes weighted keys by a few prefixes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

MOST: Final = 0.8
"""The fraction of the weight that counts as most of it."""
PREFIX_BYTES_MAX: Final = 96
PREFIXES_MAX: Final = 5
LISTED_FRACTION_MIN: Final = 0.05
DIVIDING_FRACTION: Final = 0.25
"""A prefix of the top level, such as `/registry/`, is divided if one entry has this much of it."""

Weights = Mapping[bytes, float]


def printable(raw: bytes) -> str:
    """The text with escapes for control characters, invisible characters and binary data."""
    text = raw.replace(b"\\", b"\\\\").decode(errors="backslashreplace")
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


def common_prefix(keys: Weights) -> bytes:
    """The longest beginning of most keys, up to its last `/`."""
    return cut_prefix(_beginning_of_most(keys))


def largest_prefixes(sizes: Weights) -> dict[bytes, int]:
    """The most specific prefixes that explain most bytes, the largest first. None contains another.
    A single large key is its own prefix."""
    least = sum(sizes.values()) * LISTED_FRACTION_MIN
    found = {
        prefix: sum(size for key, size in sizes.items() if key.startswith(prefix))
        for prefix in _candidates(b"", sizes, least)
    }
    outermost = [
        prefix
        for prefix in found
        if not any(prefix != other and prefix.startswith(other) for other in found)
    ]
    outermost.sort(key=lambda prefix: -found[prefix])
    return {prefix: round(found[prefix]) for prefix in outermost[:PREFIXES_MAX]}


def largest_keys(sizes: Weights) -> dict[bytes, int]:
    """The keys that have a notable part of all bytes, the largest first."""
    least = sum(sizes.values()) * LISTED_FRACTION_MIN
    found = sorted((key for key, size in sizes.items() if size >= least), key=lambda e: -sizes[e])
    return {key[:PREFIX_BYTES_MAX]: round(sizes[key]) for key in found[:PREFIXES_MAX]}


def _candidates(parent: bytes, sizes: Weights, least: float) -> Iterator[bytes]:
    for entry in _entries(parent, sizes):
        size = sum(entry.values())
        if size < least:
            continue
        prefix = _beginning_of_most(entry)
        if entry.get(prefix, 0) < size * MOST:
            prefix = cut_prefix(prefix)
        if not parent and (top := prefix[: prefix.find(b"/", 1) + 1]):
            largest = max(sum(inner.values()) for inner in _entries(top, entry))
            if largest >= max(size * DIVIDING_FRACTION, least):
                yield from _candidates(top, entry, least)
                continue
        if prefix:
            yield prefix


def _entries(parent: bytes, sizes: Weights) -> list[Weights]:
    """Group the keys below `parent` by their next segment. At the top level, keys without a `/` are
    grouped by their first byte."""
    entries: defaultdict[bytes, dict[bytes, float]] = defaultdict(dict)
    for key, size in sizes.items():
        if key.startswith(parent):
            end = key.find(b"/", len(parent) or 1) + 1
            if not end:
                end = len(key) if parent else 1 + key.startswith(b"/")
            entries[key[:end]][key] = size
    return list(entries.values())


def _beginning_of_most(keys: Weights) -> bytes:
    """In sorted keys, those with a common beginning are adjacent. If they have more than half of
    the weight, they include the weighted median."""
    total = sum(keys.values())
    median, passed = b"", 0.0
    for median in sorted(keys):
        passed += keys[median]
        if passed >= total / 2:
            break
    low, high = 0, min(len(median), PREFIX_BYTES_MAX)
    while low < high:
        length = (low + high + 1) // 2
        beginning = median[:length]
        if sum(each for key, each in keys.items() if key.startswith(beginning)) >= total * MOST:
            low = length
        else:
            high = length - 1
    return median[:low]


def cut_prefix(beginning: bytes) -> bytes:
    """Cut after the last `/`, except a leading one. Without one, drop the beginning of a number."""
    end = beginning.rfind(b"/", 1) + 1
    return beginning[:end] if end else beginning.rstrip(b"0123456789") or beginning
