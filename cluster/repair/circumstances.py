"""Tells whether the cause of a failed step may be gone, without parsing its error. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

GROWTH: Final = 1.1
GROWTH_BYTES_MIN: Final = 1 << 20
"""A disk has more room if its free space has grown by that factor, and by this much."""


@dataclass(frozen=True, slots=True)
class Circumstances:
    """What a step may depend on."""

    available: frozenset[str] = frozenset()
    """The members that serve, the destination of the backups, and so on."""
    free_bytes: Mapping[str, int] = field(default_factory=dict)
    """By directory."""

    def worst(self, other: Circumstances) -> Circumstances:
        """Keep what is available in both, and the smaller free space of each directory."""
        least = dict(self.free_bytes)
        for directory, size in other.free_bytes.items():
            least[directory] = min(size, least.get(directory, size))
        return Circumstances(self.available.intersection(other.available), least)

    def has_more_room_than(self, earlier: Circumstances) -> bool:
        """Free space changes all the time, so only a clear growth counts."""
        for directory, earlier_bytes in earlier.free_bytes.items():
            if self.free_bytes.get(directory, 0) > GROWTH * earlier_bytes + GROWTH_BYTES_MIN:
                return True
        return False

    def is_better_than(self, earlier: Circumstances) -> bool:
        """Whether anything has improved, even if something else has become worse."""
        if any(each not in earlier.available for each in self.available):
            return True
        return self.has_more_room_than(earlier)
