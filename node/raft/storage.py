"""The core's read-only view of the stored log, and an in-memory implementation.

The core never writes through it: everything to be written leaves in a `Ready`. The core reads only
below the first entry whose write is not yet acknowledged (see `node.raft.unstable`). Whether later
entries are visible already does not matter.

Founding members start at `FOUNDING_INDEX`, as if they had installed an empty snapshot there with
the first configuration. A member that joins later starts with nothing. Its log cannot connect to
the leader's without a snapshot, which also brings the configuration.
"""

from __future__ import annotations

from typing import Protocol

from conclave.node.errors import check
from conclave.node.raft.errors import Compacted, Unavailable
from conclave.node.raft.message import (
    ConfState,
    Entry,
    HardState,
    SnapshotMeta,
    entries_bytes,
    entry_bytes,
)

FOUNDING_INDEX = 1
FOUNDING_TERM = 1


class Storage(Protocol):
    """The stored log, with the entries [first_index, last_index]."""

    def initial_state(self) -> tuple[HardState, ConfState]:
        """Return the hard state, and the configuration at the applied index."""

    def first_index(self) -> int:
        """The first available entry, at least 1. The entry before it is the last compacted one."""

    def last_index(self) -> int:
        """The last available entry, or first_index - 1 if there is none."""

    def term(self, index: int) -> int:
        """Return the term of an entry, or of the last compacted one (first_index - 1).

        Raises: Compacted, Unavailable.
        """

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Return the entries of [lo, hi) in order, at most `bytes_max` but at least one.

        Raises: Compacted, Unavailable.
        """

    def snapshot(self) -> SnapshotMeta:
        """Return the newest snapshot for a lagging follower; index 0 if there is none for now.

        It must be at least as new as the last compacted entry. Ideally it is as new as the durably
        applied state, because a member that was added after the snapshot cannot use it.
        """


def limit_bytes(entries: list[Entry], bytes_max: int) -> list[Entry]:
    """Return the longest prefix of `entries` within `bytes_max`, but at least one entry."""
    if len(entries) == 1 or entries_bytes(entries) <= bytes_max:  # the usual cases
        return entries
    total = 0
    for count, entry in enumerate(entries):
        total += entry_bytes(entry)
        if total > bytes_max and count > 0:
            return entries[:count]
    return entries


class MemoryStorage:
    """A `Storage` in memory. Writes take effect at once and cannot fail."""

    def __init__(self, founders: ConfState | None = None) -> None:
        """Create the storage of a founding member, or without `founders` of one that joins
        later."""
        self._hard_state = HardState()
        self._conf = ConfState()
        self._boundary = SnapshotMeta()
        self._snapshot = SnapshotMeta()
        if founders is not None:
            self._conf = founders
            self._boundary = SnapshotMeta(FOUNDING_INDEX, FOUNDING_TERM, founders)
            self._hard_state = HardState(FOUNDING_TERM, commit=FOUNDING_INDEX)
        self._entries: list[Entry] = []

    def initial_state(self) -> tuple[HardState, ConfState]:
        return self._hard_state, self._conf

    def first_index(self) -> int:
        return self._boundary.index + 1

    def last_index(self) -> int:
        return self._boundary.index + len(self._entries)

    def term(self, index: int) -> int:
        if index == self._boundary.index:
            return self._boundary.term
        return self._entries[self._offset(index)].term

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        start = self._offset(lo)
        if hi - 1 > self.last_index():
            raise Unavailable(hi - 1)
        return limit_bytes(self._entries[start : start + hi - lo], bytes_max)

    def snapshot(self) -> SnapshotMeta:
        return max(self._boundary, self._snapshot, key=lambda meta: meta.index)

    def write(
        self,
        hard_state: HardState | None = None,
        entries: list[Entry] | None = None,
        snapshot: SnapshotMeta | None = None,
    ) -> None:
        """Store the effects of one `Ready`."""
        if snapshot is not None:
            self._boundary, self._conf = snapshot, snapshot.conf
            self._entries = []
        if entries:
            keep = entries[0].index - self.first_index()
            check(0 <= keep <= len(self._entries), "a write would leave a gap in the log")
            del self._entries[keep:]
            self._entries.extend(entries)
        if hard_state is not None:
            self._hard_state = hard_state

    def store_conf(self, conf: ConfState) -> None:
        """Store the configuration at the applied index."""
        self._conf = conf

    def take_snapshot(self, index: int, conf: ConfState) -> None:
        """Create a snapshot at the applied `index`, with the configuration there."""
        self._snapshot = SnapshotMeta(index, self.term(index), conf)

    def compact(self, index: int, conf: ConfState) -> None:
        """Remove entries up to the applied `index`, with the configuration there."""
        term = self.term(index)
        del self._entries[: index - self._boundary.index]
        self._boundary = SnapshotMeta(index, term, conf)

    def _offset(self, index: int) -> int:
        if index <= self._boundary.index:
            raise Compacted(index)
        if index > self.last_index():
            raise Unavailable(index)
        return index - self._boundary.index - 1
