"""Counts requests or events up to the point of a trap. Pure."""

from __future__ import annotations

from typing import Final

from conclave.cluster.model.digest import digest_fits, whole_hash
from conclave.cluster.model.point import Trap

DIGESTS_MAX: Final = 100_000
"""With `unlike`, no more digests are remembered. A later one counts each time."""


class Count:
    """The occurrences since a trap was set. It stops at the point."""

    def __init__(self, trap: Trap) -> None:
        self._trap = trap
        self._left = trap.point.occurrence
        self._excluded = set(map(whole_hash, trap.unlike or ()))

    @property
    def is_complete(self) -> bool:
        """Whether the point was reached."""
        return not self._left

    def add(self, content: str) -> bool:
        """Count a request with the point's verb and key. False = its digest does not count."""
        if (
            self.is_complete
            or whole_hash(content) in self._excluded
            or not digest_fits(content, self._trap.content)
        ):
            return False
        self._left -= 1
        if self._trap.unlike is not None and len(self._excluded) < DIGESTS_MAX:
            self._excluded.add(whole_hash(content))
        return True

    def take_back(self, content: str) -> None:
        """Undo `add` for a request that has changed nothing."""
        if not self.is_complete:
            self._left += 1
            self._excluded.discard(whole_hash(content))
