"""A follower's handling of appends, heartbeats and snapshots.

An `AppendReply` is sent after the write that makes it true. Messages may be lost, repeated or
reordered; an old message must not undo the effect of a newer one.
"""

from __future__ import annotations

from conclave.node.raft import early_commit
from conclave.node.raft.membership import members_of
from conclave.node.raft.message import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    SnapshotMeta,
)
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind


def handle_append(raft: Raft, message: Append) -> None:
    """Append the leader's entries. Source: Raft paper §5.3, figure 2 "AppendEntries"."""
    log = raft.log
    if message.stored:
        early_commit.handle_news(raft, message)
        return
    if message.prev_index < log.commit:
        # An old message. Committed entries match already and are never truncated.
        _acknowledge(raft, message.sender, log.commit)
        return
    if log.tail.snapshot_waits:
        # A snapshot must be handed out alone, so treat this append as lost.
        raft.note(
            NoteKind.MESSAGE_IGNORED, "append while a snapshot is being installed", message.sender
        )
        return
    if not contiguous(message):
        raft.note(NoteKind.MESSAGE_IGNORED, "append with a gap", message.sender)
        return
    last = log.maybe_append(message.prev_index, message.prev_term, message.entries)
    if last is None:
        _refuse_append(raft, message)
        return
    log.commit_to(min(message.commit, last))
    _acknowledge(raft, message.sender, last)


def contiguous(message: Append) -> bool:
    """Whether the entries follow `prev_index` without a gap and their terms never decrease."""
    index, term = message.prev_index, message.prev_term
    for entry in message.entries:
        index += 1
        if entry.index != index or entry.term < term:
            return False
        term = entry.term
    return term <= message.term


def handle_heartbeat(raft: Raft, message: Heartbeat) -> None:
    """Take over the leader's commit index, which never exceeds what this follower has
    acknowledged."""
    raft.log.commit_to(message.commit)
    raft.send(
        HeartbeatReply(
            raft.id,
            message.sender,
            raft.term,
            message.context,
            raft.wants_commits,
            message.for_read,
        )
    )


def handle_snapshot(raft: Raft, message: InstallSnapshot) -> None:
    """Install a snapshot that has arrived completely, if it is ahead of the commit index.

    Source: Raft paper §7.
    """
    meta = message.meta
    reason = _describe_snapshot_refusal(raft, meta)
    if reason is None:
        raft.log.restore(meta)
        raft.tracker.switch(meta.conf, raft.log.last_index + 1)
        raft.note(NoteKind.SNAPSHOT, f"installing {meta.index}", message.sender)
    else:
        raft.note(NoteKind.SNAPSHOT, f"ignoring {meta.index}: {reason}", message.sender)
    _acknowledge(raft, message.sender, raft.log.last_index if reason is None else raft.log.commit)


def _describe_snapshot_refusal(raft: Raft, meta: SnapshotMeta) -> str | None:
    if meta.index <= raft.log.commit:
        return "not newer than the commit index"
    if raft.id not in members_of(meta.conf):
        return "this member is not in its configuration"
    if raft.log.matches(meta.index, meta.term):
        raft.log.commit_to(meta.index)
        return "the log already has its entries"
    return None


def _acknowledge(raft: Raft, leader: int, index: int) -> None:
    raft.send(AppendReply(raft.id, leader, raft.term, index, wants_commits=raft.wants_commits))


def _refuse_append(raft: Raft, message: Append) -> None:
    """Reply with the last position where the logs can match, so that the leader skips a whole term
    per probe."""
    start = min(message.prev_index, raft.log.last_index)
    index, term = raft.log.conflict_by_term(start, message.prev_term)
    raft.note(
        NoteKind.APPEND_REFUSED,
        f"no entry {message.prev_index} of term {message.prev_term}; hint {index} of term {term}",
        message.sender,
    )
    raft.send(
        AppendReply(
            raft.id,
            message.sender,
            raft.term,
            message.prev_index,
            reject=True,
            hint_index=index,
            hint_term=term,
        )
    )
