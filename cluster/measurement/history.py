"""Estimates which keys fill the history, from two kinds of evidence. No I/O.

- The *version* of a key counts its writes. The difference to its version at the last compaction is
  the number of its values in the history.
- The *latest revisions* also show keys that were deleted since, and those that a survey has missed.

No request returns the whole history within a bound: for a watch, etcd loads all revisions from its
start on into memory. So the watches begin near the newest revision.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from heapq import nlargest
from typing import Final

from conclave.cluster.measurement.prefixes import PREFIX_BYTES_MAX
from conclave.node.proto import kv_pb2

CHECKED_KEYS: Final = 64
"""The keys whose version at the last compaction is read."""
KEY_BYTES_MAX: Final = 1_024
"""A longer key is not kept, so it counts only for its prefix."""


@dataclass(slots=True)
class Written:
    """The latest value of a key that was seen."""

    key: bytes
    size: int
    version: int
    create_revision: int
    mod_revision: int
    is_present: bool = True
    watched_bytes: int = 0
    """Its values in the latest revisions."""
    compacted_version: int | None = None
    """Its version at the last compaction; None = it was not read."""
    compacted_bytes: int = 0
    """Its value at the last compaction, if that was read."""

    def history_bytes(self, oldest: int) -> int:
        """Its values since the revision `oldest`, except the present one."""
        first = 1 if self.create_revision >= oldest else self.compacted_version or self.version
        by_version = (self.version - first + 1) * self.size
        return max(by_version, self.watched_bytes) - self.present_bytes

    @property
    def present_bytes(self) -> int:
        return self.size if self.is_present else 0


class Writes:
    """The knowledge about the writes of one keyspace."""

    def __init__(self) -> None:
        self._keys: dict[bytes, Written] = {}

    def note(self, pair: kv_pb2.KeyValue) -> Written:
        """Take a value that was read."""
        key = pair.key if len(pair.key) <= KEY_BYTES_MAX else pair.key[:PREFIX_BYTES_MAX]
        size, known = len(pair.key) + len(pair.value), self._keys.get(key)
        if known is None or known.mod_revision < pair.mod_revision:
            new = Written(key, size, pair.version, pair.create_revision, pair.mod_revision)
            new.watched_bytes = known.watched_bytes if known else 0
            known = self._keys[key] = new
        return known

    def note_events(self, events: Iterable[kv_pb2.Event]) -> None:
        """Take the events of revisions that were not noted yet. Their order does not matter."""
        for event in events:
            if not event.type:
                self.note(event.kv).watched_bytes += len(event.kv.key) + len(event.kv.value)

    def note_deletions(self, deletions: Iterable[kv_pb2.KeyValue]) -> None:
        """Take the deletions among those events, after all of them."""
        for each in deletions:
            if (known := self._keys.get(each.key)) and known.mod_revision < each.mod_revision:
                known.is_present = False

    def to_check(self, oldest: int) -> list[Written]:
        """The older keys that may have the most history, the first one first."""
        found = (e for e in self._keys.values() if e.create_revision <= oldest < e.mod_revision)
        return nlargest(
            CHECKED_KEYS, found, key=lambda e: e.size * min(e.version, e.mod_revision - oldest)
        )

    def sizes(self, oldest: int) -> dict[bytes, float]:
        """The bytes of history by key."""
        found = ((key, each.history_bytes(oldest)) for key, each in self._keys.items())
        return {key: size for key, size in found if size > 0}

    def replaced_bytes(self) -> int:
        """The size of the values that were read, and are no longer present."""
        return sum(
            max(0, each.watched_bytes + each.compacted_bytes - each.present_bytes)
            for each in self._keys.values()
            if len(each.key) != PREFIX_BYTES_MAX  # else it may stand for several long keys
        )

    def example(self, prefix: bytes, oldest: int | None) -> Written | None:
        """The key below a prefix with the most history, or without `oldest` the largest one."""
        found = (each for key, each in self._keys.items() if key.startswith(prefix))
        if oldest is None:
            return max(found, key=lambda each: each.present_bytes, default=None)
        return max(found, key=lambda each: each.history_bytes(oldest), default=None)
