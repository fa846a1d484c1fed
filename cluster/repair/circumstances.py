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
        """What both have."""
        free = {**self.free_bytes, **other.free_bytes}
        least = {key: min(size, self.free_bytes.get(key, size)) for key, size in free.items()}
        return Circumstances(self.available & other.available, least)

    def has_more_room_than(self, earlier: Circumstances) -> bool:
        return any(
            self.free_bytes.get(key, 0) > GROWTH * size + GROWTH_BYTES_MIN
            for key, size in earlier.free_bytes.items()
        )

    def is_better_than(self, earlier: Circumstances) -> bool:
        """Whether anything has improved, even if something else has become worse."""
        return bool(self.available - earlier.available) or self.has_more_room_than(earlier)
