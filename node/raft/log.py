"""The replicated log: stored entries, the unstable tail, and the positions of commit and apply.

    first … applied … applying … commit … last        applied ≤ applying ≤ min(commit, stable)

- `stable`: the last entry on this member's disk. Later ones are the tail (`node.raft.unstable`).
- `commit`: the last entry that is known to be on a quorum.
- `applying`: the last entry that was handed out to be applied.
- `applied`: the last entry that the state machine has applied.

An entry is handed out only when it is committed *and* on this member's disk. Otherwise a one-member
cluster could lose acknowledged writes.
"""

from __future__ import annotations

from collections import deque

from conclave.node.errors import check, violated
from conclave.node.raft.errors import Compacted, LogError, Unavailable
from conclave.node.raft.message import Entry, EntryKind, SnapshotMeta, entries_bytes
from conclave.node.raft.ready import PersistToken
from conclave.node.raft.storage import Storage, limit_bytes
from conclave.node.raft.unstable import Unstable

NORMAL = int(EntryKind.NORMAL)
SCAN_BYTES = 1 << 20
"""Bytes that are read at a time when the log is searched at start."""


class RaftLog:
    """The log of one member. The positions in the module's docstring only grow."""

    __slots__ = (
        "_handoffs",
        "_storage",
        "applied",
        "applying",
        "applying_bytes",
        "commit",
        "conf_indexes",
        "last_index",
        "stable_index",
        "tail",
    )

    def __init__(self, storage: Storage, commit: int, applied: int) -> None:
        first, last = storage.first_index(), storage.last_index()
        applied = max(applied, first - 1)
        check(applied <= last, f"applied {applied} is beyond the last entry {last}")
        check(commit <= last, f"commit {commit} is beyond the last entry {last}")
        self._storage = storage
        self.tail = Unstable(last + 1)
        self.last_index = last
        self.stable_index = last
        """Last entry of this log that is on disk. While a snapshot is being installed, the old log
        is void and only entries that were handed out for applying count."""
        self.commit = max(commit, applied)
        self.applying = self.applied = applied
        self.applying_bytes = 0
        self._handoffs: deque[tuple[int, int]] = deque()
        """(last index, bytes) of each batch that was handed out and is not applied yet."""
        self.conf_indexes: list[int] = []
        """Indexes of configuration changes that are not applied yet, in order."""
        self._find_conf_changes()

    # Reading

    def first_index(self) -> int:
        """The first entry that can still be read."""
        if self.tail.snapshot is not None:
            return self.tail.snapshot.index + 1
        return self._storage.first_index()

    def last_term(self) -> int:
        return self.term(self.last_index)

    def term(self, index: int) -> int:
        """Return the term of an entry, or of the compacted entry right before the first one.
        Without the latter, matching would fail right after a compaction.

        Raises: Compacted, Unavailable.
        """
        tail = self.tail
        if index >= tail.offset:
            if index > tail.last_index:
                raise Unavailable(index)
            return tail.entries[index - tail.offset].term
        if tail.snapshot is not None:
            if index == tail.snapshot.index:
                return tail.snapshot.term
            raise Compacted(index)
        return self._storage.term(index)

    def matches(self, index: int, term: int) -> bool:
        """Whether the log has an entry with this index and term."""
        try:
            return self.term(index) == term
        except LogError:
            return False

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Return the entries of [lo, hi), at most `bytes_max` but at least one; [] for an empty
        range.

        Raises: Compacted, Unavailable.
        """
        if lo >= hi:
            return []
        tail = self.tail
        if lo >= tail.offset:
            return limit_bytes(tail.entries[lo - tail.offset : hi - tail.offset], bytes_max)
        if tail.snapshot is not None:
            raise Compacted(lo)
        entries = self._storage.entries(lo, min(hi, tail.offset), bytes_max)
        if hi <= tail.offset or lo + len(entries) < tail.offset:
            return entries
        return limit_bytes(entries + tail.entries[: hi - tail.offset], bytes_max)

    def up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a candidate's log with this end is at least as complete as ours. Source: Raft
        paper §5.4.1."""
        ours = self.last_term()
        return last_term > ours or (last_term == ours and last_index >= self.last_index)

    def conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the last position at or below `index` whose term is at most `term`, and that term.

        The follower and the leader both use it after a refused append, so that each probe skips a
        whole term. Example, terms by index 1 to 9:

            leader    1 3 3 3 5 5 5 5 5      probes (9, term 5)
            follower  1 1 1 1 2 2            hints (6, term 2)

        The leader skips its indexes 2 to 6, whose terms are all larger than 2, and probes at 1
        next. Term 0 means that the position is compacted and cannot be compared.
        """
        while index > 0:
            try:
                own_term = self.term(index)
            except LogError:
                return index, 0
            if own_term <= term:
                return index, own_term
            index -= 1
        return 0, 0

    # Growing

    def append(self, entries: list[Entry]) -> None:
        """Append entries that this leader has created."""
        check(entries[0].index == self.last_index + 1, "a local append must continue the log")
        self._extend(entries)

    def maybe_append(self, prev_index: int, prev_term: int, entries: list[Entry]) -> int | None:
        """Append a leader's entries after (prev_index, prev_term). Returns the last index that
        matches the leader's log, or None if the previous entry does not match.

        Entries that the log already has stay, with everything after them: the message may be old,
        and truncating would drop acknowledged entries. Source: Raft paper §5.3.
        """
        if not self.matches(prev_index, prev_term):
            return None
        fresh = self._first_conflict(entries)
        if fresh < len(entries):
            first = entries[fresh].index
            if first <= self.commit:
                violated(f"entry {first} conflicts with committed {self.commit}")
            self._extend(entries[fresh:] if fresh else entries)
        return prev_index + len(entries)

    def restore(self, snapshot: SnapshotMeta) -> None:
        """Replace the whole log by `snapshot`. It becomes the applied state once it is written."""
        check(snapshot.index > self.commit, "a snapshot must not be older than the commit index")
        self.commit = snapshot.index
        self.conf_indexes = []
        self.tail.restore(snapshot)
        self._update_cached_ends()

    def commit_to(self, index: int) -> bool:
        """Advance the commit index. Returns False if `index` is not newer."""
        if index <= self.commit:
            return False
        if index > self.last_index:
            violated(
                f"commit {index} is beyond the last entry {self.last_index}: was the log truncated?"
            )
        self.commit = index
        return True

    def complete(self, token: PersistToken, term: int) -> None:
        """A write is synced. A snapshot in it is the applied state from now on."""
        self.tail.complete(token, term)
        self._advance_applied(token.snapshot_index)
        self._update_cached_ends()

    # Applying

    def has_committed(self, bytes_max: int) -> bool:
        """Whether `next_committed` would return any entry."""
        if self._handoffs and self.applying_bytes >= bytes_max:
            return False
        return self.applying < min(self.commit, self.stable_index)

    def next_committed(self, bytes_max: int) -> list[Entry]:
        """Return the next entries to apply. All entries that are handed out and not applied stay
        within `bytes_max`, except that a single entry is always allowed."""
        if not self.has_committed(bytes_max):
            return []
        hi = min(self.commit, self.stable_index) + 1
        entries = self.entries(self.applying + 1, hi, bytes_max - self.applying_bytes)
        size = entries_bytes(entries)
        self.applying = entries[-1].index
        self.applying_bytes += size
        self._handoffs.append((self.applying, size))
        if self.tail.snapshot is not None:
            self._update_cached_ends()
        return entries

    def applied_to(self, index: int) -> None:
        """The state machine has applied everything up to `index`."""
        if index > self.applying:
            violated(f"applied {index}, but only {self.applying} was handed out")
        self._advance_applied(index)
        if self.tail.snapshot is not None:
            self._update_cached_ends()

    def has_unapplied_conf_change(self) -> bool:
        """Whether a committed configuration change is not applied yet."""
        return bool(self.conf_indexes) and self.conf_indexes[0] <= self.commit

    # Sending

    def snapshot(self) -> SnapshotMeta:
        """The snapshot for a follower whose next entries are compacted."""
        return self._storage.snapshot()

    def _advance_applied(self, index: int) -> None:
        self.applied = max(self.applied, index)
        self.applying = max(self.applying, self.applied)
        while self.conf_indexes and self.conf_indexes[0] <= self.applied:
            self.conf_indexes.pop(0)
        while self._handoffs and self._handoffs[0][0] <= self.applied:
            self.applying_bytes -= self._handoffs.popleft()[1]

    def _extend(self, entries: list[Entry]) -> None:
        first = entries[0].index
        while self.conf_indexes and self.conf_indexes[-1] >= first:
            self.conf_indexes.pop()
        for entry in entries:
            if entry.kind != NORMAL:
                self.conf_indexes.append(entry.index)
        self.tail.append(entries)
        self._update_cached_ends()

    def _update_cached_ends(self) -> None:
        """Update `last_index` and `stable_index` after every change of the tail. They are cached,
        because they are read about fifty times per change."""
        tail = self.tail
        self.last_index = tail.last_index
        self.stable_index = tail.offset - 1 if tail.snapshot is None else self.applying

    def _find_conf_changes(self) -> None:
        lo, last = self.applied + 1, self.last_index
        while lo <= last:
            page = self.entries(lo, last + 1, SCAN_BYTES)
            self.conf_indexes += [entry.index for entry in page if entry.kind != NORMAL]
            lo += len(page)

    def _first_conflict(self, entries: list[Entry]) -> int:
        """Return the position in `entries` of the first one that the log does not have."""
        last = self.last_index
        if entries and entries[0].index > last:
            return 0
        for position, entry in enumerate(entries):
            if entry.index > last or not self.matches(entry.index, entry.term):
                return position
        return len(entries)
