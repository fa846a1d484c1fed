"""The leader's timers: heartbeats, the quorum check, and the check that its disk makes progress.

A leader that no longer hears a majority steps down by itself. No peer could tell it about a newer
leader, and its clients would wait forever. Source: Raft thesis §6.2.
"""

from __future__ import annotations

from conclave.node.raft import early_commit, read_index, replication, transfer
from conclave.node.raft.disk_stall import Action
from conclave.node.raft.message import AppendReply, EntryKind, HeartbeatReply
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind, Role


def tick(raft: Raft, count: int = 1) -> None:
    """Count ticks on the leader."""
    raft.election_elapsed += count
    raft.heartbeat_elapsed += count
    raft.last_index_at_tick = raft.log.last_index
    _check_disk(raft, count)
    if raft.role is Role.LEADER and raft.election_elapsed >= raft.config.election_ticks:
        _check_quorum(raft)
    if raft.role is not Role.LEADER:
        return
    replication.count_deferral(raft, count)
    if raft.heartbeat_elapsed >= heartbeat_period(raft):
        raft.heartbeat_elapsed = 0
        replication.send_heartbeats(raft)
    else:
        read_index.repeat(raft)


def ticks_left(raft: Raft) -> int:
    """Return the ticks until the leader has to act if nothing else happens."""
    if raft.reads.pending:
        return 1
    tail, config = raft.log.tail, raft.config
    left = min(
        heartbeat_period(raft) - raft.heartbeat_elapsed,
        config.election_ticks - raft.election_elapsed,
    )
    if tail.issued != tail.acknowledged:
        left = config.heartbeat_ticks  # a write is in progress: wake up for `_check_disk`
    return max(1, min(left, replication.deferral_ticks_left(raft) or left))


def heartbeat_period(raft: Raft) -> int:
    """Return the ticks between heartbeats. The period is longer while the cluster is idle: all
    entries are committed and replicated, all heartbeats answered, and the host is not busy."""
    config, last = raft.config, raft.log.last_index
    if raft.host_busy or not config.quiet_heartbeat_ticks or raft.log.commit < last:
        return config.heartbeat_ticks
    for member, progress in raft.tracker.progress.items():
        if member != raft.id and (progress.match < last or progress.unanswered):
            return config.heartbeat_ticks
    return config.quiet_heartbeat_ticks


def handle_reply(raft: Raft, message: AppendReply | HeartbeatReply) -> None:
    """Handle a peer's reply. Replies from outside the configuration are not counted."""
    progress = raft.tracker.progress.get(message.sender)
    if progress is None:
        raft.note(NoteKind.MESSAGE_IGNORED, "reply from a non-member", message.sender)
        return
    progress.unanswered = False
    if isinstance(message, AppendReply):
        replication.handle_append_reply(raft, message, progress)
        transfer.maybe_finish(raft, message.sender, progress)
    else:
        replication.handle_heartbeat_reply(raft, message, progress)
        read_index.acknowledge(raft, message.sender, message.context)


def handle_disk_progress(raft: Raft) -> None:
    """A write has completed, so the disk has not stalled."""
    if raft.disk_wait.ticks:
        raft.disk_wait = raft.disk_wait.following()


def handle_persisted(raft: Raft) -> None:
    """Count the leader's own entries towards the quorum, now that they are on disk."""
    handle_disk_progress(raft)
    own = raft.tracker.progress.get(raft.id)
    if own is None or not own.maybe_update(raft.log.stable_index):
        return
    if not replication.maybe_commit(raft) and early_commit.has_news(raft):
        raft.replicate_due = True


def handle_conf_change(raft: Raft) -> None:
    """Adjust to a configuration change that was just applied."""
    if not raft.tracker.is_voter(raft.id):
        # Does not happen with changes that this leader proposed: a successor commits its removal.
        raft.become_follower(raft.term, leader=0)
        return
    if not raft.tracker.is_voter(raft.transferee):
        transfer.abandon(raft, "the target is no longer a voter")
    # The new quorum may have more entries in common than the old one.
    replication.maybe_commit(raft)
    raft.replicate_due = True


def _check_quorum(raft: Raft) -> None:
    raft.election_elapsed = 0
    if not raft.tracker.check_quorum(raft.id):
        raft.note(NoteKind.QUORUM_LOST, f"steps down at term {raft.term}")
        raft.become_follower(raft.term, leader=0)
        return
    transfer.abandon(raft, "timed out")
    replication.maybe_commit(raft)


def _check_disk(raft: Raft, ticks: int) -> None:
    """Give up leadership if this member's disk alone has stalled (`node.raft.disk_stall`)."""
    log, wait = raft.log, raft.disk_wait
    # Entries may also wait for room in the queue, behind writes without a token.
    if log.tail.issued == log.tail.acknowledged and log.stable_index == log.last_index:
        wait.expected_ticks = 0
        return
    action = wait.tick(
        ticks,
        own=log.stable_index,
        # Voters that this leader cannot reach may form a quorum with its successor.
        quorum=_stored_by_others(raft, count_silent=wait.long),
        last=log.last_index,
        queue_ticks=raft.disk_ticks,
    )
    if wait.ticks - ticks < raft.config.election_ticks + raft.disk_ticks <= wait.ticks:
        raft.note(
            NoteKind.DISK_STALLED, "local disk writes are stalled", transfer.best_target(raft)
        )
    match action:
        case Action.APPEND_TEST_ENTRY:
            raft.append_own(EntryKind.NORMAL, [b""])
            raft.replicate_all_due = True
        case Action.TRANSFER:
            transfer.hand_over(raft)
        case Action.STEP_DOWN:
            raft.note(NoteKind.DISK_STALLED, "steps down")
            raft.become_follower(raft.term, leader=0)
        case Action.WAIT:
            pass


def _stored_by_others(raft: Raft, *, count_silent: bool) -> int:
    """Return the last index that a quorum without the leader has stored. With `count_silent`,
    voters that do not respond count as having the whole log."""
    stored = {
        member: raft.log.last_index if count_silent and not progress.active else progress.match
        for member, progress in raft.tracker.progress.items()
        if member != raft.id
    }
    return raft.tracker.quorum.agreed(stored)
