"""The applied keyspace: a view of its records, and the few numbers that every request needs.

The numbers are loaded with a few reads, without scanning keys, and change only when an entry is
applied. Revisions start at 1, so the first write has revision 2.
"""

from __future__ import annotations

from typing import NamedTuple

from conclave.node.machine import history
from conclave.node.machine.errors import Compacted, FutureRevision, Refusal
from conclave.node.machine.key_count import KeyCountCache
from conclave.node.machine.key_filter import KeyFilter
from conclave.node.machine.record import COMPACT_REVISION, TOMBSTONE_REVISION, unpack_number
from conclave.node.machine.view import StoredView

NEVER_COMPACTED = -1


class KnownHash(NamedTuple):
    """A result of `node.machine.digest`. A later one is greater."""

    compact_revision: int
    revision: int
    crc: int


class Keyspace:
    """The view, the revision and the compact revision of the applied state."""

    __slots__ = (
        "compact_revision",
        "key_counts",
        "key_filter",
        "known_hash",
        "revision",
        "tombstone_revision",
        "view",
    )

    def __init__(self, view: StoredView) -> None:
        """Load the numbers in constant time."""
        self.view = view
        self.revision = history.newest_revision(view)
        self.key_filter = KeyFilter(complete=self.revision == history.UNCHANGED)
        self.key_counts = KeyCountCache()
        self.known_hash: KnownHash | None = None
        stored = view.get(COMPACT_REVISION)
        self.compact_revision = NEVER_COMPACTED if stored is None else unpack_number(stored)
        """Reads below it are refused. NEVER_COMPACTED if there was no compaction."""
        # etcd before 3.5.18 removes the last changes in a compaction if they were deletions, so a
        # snapshot may start without them. Source: etcd server/storage/mvcc/kvstore.go (restore).
        self.revision = max(self.revision, self.compact_revision)
        stored = view.get(TOMBSTONE_REVISION)
        self.tombstone_revision = 0 if stored is None else unpack_number(stored)
        """The last revision that deleted a key. If it is old, a new key needs no search for its
        tombstone."""

    def check_revision(self, revision: int) -> Refusal | None:
        """Check that `revision` is available. A value <= 0 means the current revision."""
        return None if revision <= 0 else self.check_stored(revision)

    def check_stored(self, revision: int) -> Refusal | None:
        """Check a revision inside a txn, where etcd lets only 0 mean the current revision."""
        return check_stored(revision, self.revision, self.compact_revision)


def check_stored(revision: int, newest: int, compacted: int) -> Refusal | None:
    """Check that a revision is neither in the future nor compacted. 0 means the newest."""
    if revision > newest:
        return FutureRevision(newest)
    if revision and revision < compacted:
        return Compacted(compacted)
    return None
