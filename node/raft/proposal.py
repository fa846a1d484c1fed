"""Proposals: which requests enter the leader's log.

A batch is accepted or refused as a whole. There is no queue here: the caller retries, which gives
back pressure. A *forward* is a `Propose` message, with which a follower passes proposals on to the
leader.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from conclave.node.raft import replication
from conclave.node.raft.membership import describe_refusal
from conclave.node.raft.message import ConfChange, EntryKind, Propose, ProposeDropped
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind, Proposed, Role

READY_PERCENT = 90
"""A learner may be promoted when it has this percentage of the leader's log, as in etcd."""


def propose(raft: Raft, kind: EntryKind, data: Sequence[bytes], *, forward: bool) -> Proposed:
    """Append `data` if this member leads, else send it to the leader if `forward` allows.

    A leader's own requests, such as the revocation of an expired lease, must not be forwarded. A
    deposed leader would otherwise send outdated requests to its successor.
    """
    if raft.role is Role.LEADER:
        return _take(raft, kind, data)
    if not raft.leader or not forward:
        return Proposed.NO_LEADER
    raft.forwards += 1
    raft.send(
        Propose(raft.id, raft.leader, raft.term, kind, list(data), raft.incarnation, raft.forwards)
    )
    return Proposed.FORWARDED


def handle_forwarded(raft: Raft, message: Propose) -> None:
    """Handle a proposal from a follower. If it is dropped, the follower is notified and retries."""
    try:
        kind = EntryKind(message.kind)
    except ValueError:
        raft.note(NoteKind.MESSAGE_IGNORED, "proposal of unknown kind", message.sender)
        return
    if not _is_new(raft, message):
        raft.note(NoteKind.MESSAGE_IGNORED, "duplicate proposal", message.sender)
        return
    if _take(raft, kind, message.data) is Proposed.ACCEPTED:
        replication.await_commit(raft, message.sender, raft.log.last_index)
    else:
        dropped = raft.id, message.sender, raft.term, message.incarnation, message.number
        raft.send(ProposeDropped(*dropped))


def handle_dropped(raft: Raft, message: ProposeDropped) -> None:
    """Record that the leader of this term has not accepted a forward. It is safe to propose again:
    this leader refuses late copies, and other leaders refuse forwards of this term."""
    if message.incarnation == raft.incarnation:
        raft.dropped.append(message.number)


def _is_new(raft: Raft, message: Propose) -> bool:
    """Whether this forward arrives for the first time; records it as seen, even if it is dropped.

    Forwards from other terms never get here (see `step`), so the numbers are forgotten with the
    term. The channel keeps the order, so a forward that arrives after a later one counts as lost.
    """
    sender = message.sender, message.incarnation
    if message.number <= raft.forwarded.get(sender, 0):
        return False
    raft.forwarded[sender] = message.number
    return True


def _take(raft: Raft, kind: EntryKind, data: Sequence[bytes]) -> Proposed:
    if raft.transferee:
        return _drop(raft, "leadership is being transferred")
    if kind is EntryKind.CONF_CHANGE:
        return _take_conf_change(raft, data)
    if not _fits(raft, data):
        return _drop(raft, "too many uncommitted bytes")
    if data:
        raft.append_own(kind, data)
    return Proposed.ACCEPTED


def _fits(raft: Raft, data: Sequence[bytes]) -> bool:
    """Whether the uncommitted entries stay within the limit. A single batch and empty entries are
    always allowed, so that the leader can make progress."""
    size, tail = sum(map(len, data)), raft.uncommitted_bytes
    return size == 0 or tail == 0 or tail + size <= raft.config.uncommitted_bytes_max


def _take_conf_change(raft: Raft, data: Sequence[bytes]) -> Proposed:
    if not raft.committed_in_term() or raft.log.applied < raft.pending_conf_index:
        # One change at a time, and none before an entry of the leader's own term is committed.
        # Otherwise, overlapping changes of two leaders could have disjoint majorities (Ongaro,
        # 2015).
        return _drop(raft, "an earlier change may still be pending")
    reason = _describe_refusal(raft, data)
    if reason is not None:
        raft.note(NoteKind.PROPOSAL_DROPPED, reason)
        return Proposed.REFUSED
    raft.append_own(EntryKind.CONF_CHANGE, data)
    raft.pending_conf_index = raft.log.last_index
    raft.find_own_removal()
    return Proposed.ACCEPTED


def _describe_refusal(raft: Raft, data: Sequence[bytes]) -> str | None:
    if len(data) != 1:
        return "one change at a time"
    try:
        change = msgspec.msgpack.decode(data[0], type=ConfChange)
    except msgspec.DecodeError:
        return "malformed change"
    progress = raft.tracker.progress.get(change.member)
    match = progress.match if progress is not None else 0
    caught_up = match * 100 >= raft.log.commit * READY_PERCENT
    return describe_refusal(
        raft.tracker.conf, change, lambda member: _live(raft, member), caught_up
    )


def _live(raft: Raft, member: int) -> bool:
    progress = raft.tracker.progress.get(member)
    return member == raft.id or (progress is not None and progress.active)


def _drop(raft: Raft, reason: str) -> Proposed:
    raft.note(NoteKind.PROPOSAL_DROPPED, reason)
    return Proposed.DROPPED
