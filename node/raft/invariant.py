"""Invariants of the Raft core, checked for every `Ready`, in production too.

A member that violates one stops before anything of that `Ready` is written or sent. The checks are
inlined, without a call for each, because a put leads to about a hundred of them.
"""

from __future__ import annotations

from conclave.node.errors import violated
from conclave.node.raft.message import AppendReply
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import Ready, Role


class Invariants:
    """The values of the previous turn, which must never decrease."""

    __slots__ = ("_applied", "_commit", "_first_index", "_term", "_vote")

    def __init__(self, raft: Raft) -> None:
        self._term, self._vote = raft.term, raft.vote
        self._commit, self._applied = raft.log.commit, raft.log.applied
        self._first_index = raft.log.first_index()

    def verify(self, raft: Raft, ready: Ready) -> None:
        """Check the state at the end of a turn and the effects that are about to leave.

        Raises: InvariantViolated.
        """
        log, first_index = raft.log, raft.log.first_index()
        if raft.term < self._term:
            violated("the term decreased")
        if raft.term == self._term and self._vote not in (0, raft.vote):
            violated("the vote changed within a term")
        if log.commit < self._commit or log.applied < self._applied:
            violated("the commit or the applied index decreased")
        if first_index < self._first_index:
            violated("compacted entries reappeared")
        if first_index - 1 > log.last_index:
            violated("the log ends before it begins")
        if not log.applied <= log.applying <= log.commit <= log.last_index:
            violated("the log positions are out of order")
        if not log.applying <= log.stable_index <= log.last_index:
            violated("applying entries that are not on disk")
        if ready.entries:
            _verify_entries(raft, ready)
        if ready.messages_after_append:
            _verify_acknowledgements(raft, ready)
        if raft.role is Role.LEADER:
            _verify_leader(raft)
        elif not raft.tracker.quorum.voters and raft.role is not Role.FOLLOWER:
            violated("the configuration has no voters")
        self._term, self._vote = raft.term, raft.vote
        self._commit, self._applied, self._first_index = log.commit, log.applied, first_index


def _verify_entries(raft: Raft, ready: Ready) -> None:
    """Check that the entries to write are contiguous and their terms do not decrease."""
    first, last = ready.entries[0], ready.entries[-1]
    if ready.snapshot is not None:
        violated("a snapshot must not come with entries")
    if not first.term <= last.term <= raft.term:
        violated("terms decrease along the log")
    if last.index - first.index != len(ready.entries) - 1:
        violated("a gap in the log")


def _verify_acknowledgements(raft: Raft, ready: Ready) -> None:
    handed = raft.log.tail.handed
    for message in ready.messages_after_append:
        if (
            isinstance(message, AppendReply)
            and message.index >= handed
            and message.term == raft.term
            and not message.reject
        ):
            violated("acknowledging entries that were not handed to the writer")


def _verify_leader(raft: Raft) -> None:
    if not raft.tracker.quorum.voters:
        violated("the configuration has no voters")
    last = raft.log.last_index
    for member, progress in raft.tracker.progress.items():
        if progress.match >= progress.next or progress.match > last:
            violated(f"match of {member} reached next, or is beyond the last entry")
    own = raft.tracker.progress.get(raft.id)
    if own is not None and own.match > raft.log.stable_index:
        violated("counting local entries that are not on disk")
