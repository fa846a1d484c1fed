"""Transfer of leadership to a chosen member, without waiting for an election timeout.

The leader stops accepting proposals, brings the target's log up to date and asks it to campaign at
once. If the target does not take over within an election timeout, the leader accepts proposals
again. Source: Raft thesis §3.10.
"""

from __future__ import annotations

from collections.abc import Collection

from conclave.node.raft.message import NO_MEMBER, TimeoutNow, TransferLeader
from conclave.node.raft.progress import Progress
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind, Role


def request(raft: Raft, transferee: int) -> None:
    """Ask for a transfer: start it if this member leads, else forward the request."""
    if raft.role is Role.LEADER:
        begin(raft, transferee)
    elif raft.leader:
        raft.send(TransferLeader(raft.id, raft.leader, raft.term, transferee))
    else:
        raft.note(NoteKind.TRANSFER, "no known leader", transferee)


def begin(raft: Raft, transferee: int) -> None:
    """Start a transfer, replacing an earlier one. The usual appends bring the target up to date."""
    if transferee in (raft.id, raft.transferee) or not raft.tracker.is_voter(transferee):
        raft.note(NoteKind.TRANSFER, "declined", transferee)
        return
    raft.transferee = transferee
    raft.election_elapsed = 0
    raft.note(NoteKind.TRANSFER, "begins", transferee)
    maybe_finish(raft, transferee, raft.tracker.progress[transferee])


def hand_over(raft: Raft, unsuitable: Collection[int] = ()) -> None:
    """Transfer leadership to the best successor, if there is one and no transfer is under way."""
    target = best_target(raft, unsuitable)
    if target and not raft.transferee:
        begin(raft, target)


def maybe_finish(raft: Raft, member: int, progress: Progress) -> None:
    """Ask `member` to campaign if it is the target and has the whole log."""
    if member == raft.transferee and progress.match == raft.log.last_index:
        raft.send(TimeoutNow(raft.id, member, raft.term))


def abandon(raft: Raft, reason: str) -> None:
    """End the transfer and accept proposals again."""
    if raft.transferee:
        raft.note(NoteKind.TRANSFER, reason, raft.transferee)
        raft.transferee = NO_MEMBER


def best_target(raft: Raft, unsuitable: Collection[int] = ()) -> int:
    """Return the live voter with the longest log, or NO_MEMBER. Among equals, it is one that was
    heard from since the last quorum check, then the one with the lowest ID."""
    candidates = [
        (-progress.match, not progress.recent_active, member)
        for member, progress in raft.tracker.progress.items()
        if progress.active
        and raft.tracker.is_voter(member)
        and member != raft.id
        and member not in unsuitable
    ]
    return min(candidates)[-1] if candidates else NO_MEMBER
