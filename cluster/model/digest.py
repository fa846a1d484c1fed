"""The format of a write's digest (`Record.content`), and patterns for digests. Pure.

    3fa94c01b7e2-91c0-07be-d412      a hash of the whole content, and hashes of groups of its words
    *-91c0-*-d412                    a pattern: the same write with any value in the second group

A random value changes only the first hash and that of its group. The others tell writes apart.
"""

from __future__ import annotations

from typing import Final

from conclave.cluster.model.point import ANY, Point, WritePattern

SEPARATOR: Final = "-"
WHOLE_BYTES: Final = 6
GROUP_BYTES: Final = 2
GROUPS: Final = 23
"""Odd, because names and values alternate."""
DIGEST_LENGTH_MAX: Final = 2 * WHOLE_BYTES + GROUPS * (1 + 2 * GROUP_BYTES)


def whole_hash(digest: str) -> str:
    """Return the first part, which alone decides whether two contents are equal."""
    return digest.partition(SEPARATOR)[0]


def digest_fits(digest: str, pattern: str) -> bool:
    """Whether a digest fits a pattern. The empty pattern fits all."""
    if not pattern:
        return True
    parts, wanted = digest.split(SEPARATOR), pattern.split(SEPARATOR)
    pairs = zip(parts, wanted, strict=True)
    return len(parts) == len(wanted) and all(it in (ANY, part) for part, it in pairs)


def write_fits(pattern: WritePattern, verb: str, key: str, digest: str) -> bool:
    """Whether a request, as in a trace, is one of a pattern's writes."""
    is_there = Point("", pattern.verb, pattern.key).fits(verb, key)
    return is_there and digest_fits(digest, pattern.content)
