"""Implements `node.raft.storage.Storage` in memory."""

from __future__ import annotations

from conclave.node.errors import check
from conclave.node.raft.errors import Compacted, Unavailable
from conclave.node.raft.message import ConfState, Entry, HardState, SnapshotMeta
from conclave.node.raft.storage import FOUNDING_INDEX, FOUNDING_TERM, limit_bytes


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
