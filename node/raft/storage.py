"""The core's read-only view of the stored log.

The core never writes through it: everything to be written leaves in a `Ready`. The core reads only
below the first entry whose write is not yet acknowledged (see `node.raft.unstable`). Whether later
entries are visible already does not matter.

Founding members start at `FOUNDING_INDEX`, as if they had installed an empty snapshot there with
the first configuration. A member that joins later starts with nothing. Its log cannot connect to
the leader's without a snapshot, which also brings the configuration.
"""

from __future__ import annotations

from typing import Protocol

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
