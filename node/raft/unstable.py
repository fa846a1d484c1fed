"""The unstable tail of the log: entries whose write is not known to be on disk.

               storage (stable)            unstable
    ───────────────────────────┬──────────────────────┬──────────────
                      offset-1 │ offset … handed-1    │ handed … last
                               │ being written        │ not handed out

To *hand out* entries is to put them into a `Ready`, for the disk writer. Each write has a token,
which comes back when the write is synced. Several writes may be in progress; they complete in
order.

A token names the last entry of its write by index and term. That alone proves nothing: the entries
may have been written, replaced by another leader's and handed out again, while the replacing write
is still to come (A, B, A). A completion therefore counts only if the log was not truncated after
the token was issued and the term is still the same. Ignoring one loses nothing, because a
truncation and a new term each cause another write, which covers everything before it.

Source: etcd-io/raft, "async storage writes" and the ABA race scenario.
"""

from __future__ import annotations

from conclave.node.errors import check
from conclave.node.raft.message import Entry, SnapshotMeta
from conclave.node.raft.ready import PersistToken


class Unstable:
    """The tail. `entries[i]` has the index `offset + i`. A pending `snapshot` replaces everything
    below."""

    __slots__ = (
        "_valid_from",
        "acknowledged",
        "entries",
        "handed",
        "issued",
        "last_index",
        "offset",
        "snapshot",
        "snapshot_handed",
    )

    def __init__(self, offset: int) -> None:
        self.offset = offset
        self.last_index = offset - 1
        self.handed = offset
        self.entries: list[Entry] = []
        self.snapshot: SnapshotMeta | None = None
        self.snapshot_handed = False
        self.issued = 0
        """Sequence of the newest token."""
        self.acknowledged = 0
        """Sequence of the newest completed write."""
        self._valid_from = 0
        """Writes below this sequence were issued before the latest truncation."""

    def append(self, entries: list[Entry]) -> None:
        """Append `entries`, replacing all entries at or after the first of them."""
        first, self.last_index = entries[0].index, entries[-1].index
        if first == self.offset + len(self.entries):
            self.entries.extend(entries)
            return
        self._valid_from = self.issued + 1
        if first <= self.offset:
            self.entries = list(entries)
            self.offset = first
        else:
            self.entries[first - self.offset :] = entries
        self.handed = min(self.handed, first)

    def restore(self, snapshot: SnapshotMeta) -> None:
        """Replace the whole log by `snapshot`."""
        self.entries = []
        self.offset = self.handed = snapshot.index + 1
        self.last_index = snapshot.index
        self.snapshot, self.snapshot_handed = snapshot, False
        self._valid_from = self.issued + 1

    @property
    def snapshot_waits(self) -> bool:
        """Whether a snapshot is not handed out yet."""
        return self.snapshot is not None and not self.snapshot_handed

    def hand_out_snapshot(self) -> SnapshotMeta | None:
        """Return the snapshot if it is new to the writer, and mark it as handed out."""
        if self.snapshot_handed:
            return None
        self.snapshot_handed = self.snapshot is not None
        return self.snapshot

    def hand_out(self) -> list[Entry]:
        """Return the entries that are new to the writer, and mark them as handed out."""
        entries = self.entries[self.handed - self.offset :]
        self.handed += len(entries)
        return entries

    def issue(self, term: int, last_term: int, snapshot_index: int) -> PersistToken:
        """Create a token for a write that covers everything handed out so far."""
        self.issued += 1
        return PersistToken(self.issued, term, self.handed - 1, last_term, snapshot_index)

    def complete(self, token: PersistToken, term: int) -> None:
        """The write of `token` is synced; `term` is the current term."""
        check(token.sequence == self.acknowledged + 1, "writes must complete in order")
        self.acknowledged = token.sequence
        if self.snapshot is not None and self.snapshot.index == token.snapshot_index:
            self.snapshot, self.snapshot_handed = None, False
        if not self.still_matches(token, term):
            return
        count = token.last_index - self.offset + 1
        if count > 0 and self.entries[count - 1].term == token.last_term:
            del self.entries[:count]
            self.offset += count

    def still_matches(self, token: PersistToken, term: int) -> bool:
        """Whether the write of `token` still matches the current log."""
        return token.sequence >= self._valid_from and token.term == term
