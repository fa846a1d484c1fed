"""Replication from the leader to its followers, and the commit index.

Replies and proposals only update the leader's view of its followers. `flush` then sends the appends
once per turn, so a turn with a hundred proposals costs one append per follower. Source: Raft paper
§5.3, §5.4.2, §7.

With `RaftConfig.deferred_appends`, new entries go at once only to as many followers as a commit
needs, and to those with watchers. The others get all gathered entries when a commit needs them, or
at the second tick. This saves work on one machine, where the members share processors and a disk:

    put ──► leader's disk ─┐
       └──► n2's disk ─────┴─► committed ──► answer             n3: all gathered puts, every 20 ms

A follower's *window* limits its unacknowledged appends (`node.raft.inflight`). *News* is an append
without entries that carries the commit index or the leader's stored index (`early_commit`).
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from conclave.node.raft import early_commit, transfer
from conclave.node.raft.errors import LogError
from conclave.node.raft.membership import members_of
from conclave.node.raft.message import (
    Append,
    AppendReply,
    Entry,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    entries_bytes,
)
from conclave.node.raft.progress import Progress, ProgressState
from conclave.node.raft.quorum import majority
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind

FIRST_INDEX = 1
"""`Append.stored` of an append that only carries the commit index. Any value but 0 spares the
reply, and this one announces nothing, because every leader has the first entry on disk."""
DEFERRAL_TICKS = 2
"""A follower gets what was held back after this many ticks. One is too few: it may come at once,
and a client that uses the members in turn mostly makes the append necessary before the second."""
Batch = tuple[list[Entry], int]
"""The entries of one append, and their size in bytes."""


def flush(raft: Raft) -> None:
    """Send all appends that are due. Followers at the same position share one list of entries."""
    to_all = raft.replicate_all_due
    raft.replicate_due = raft.replicate_all_due = raft.entries_deferred = False
    deferred = () if to_all or not raft.config.deferred_appends else _deferrable(raft)
    batches: dict[int, Batch] = {}
    for member, progress in raft.tracker.progress.items():
        if member == raft.id:
            continue
        if to_all or progress.held_ticks >= DEFERRAL_TICKS:
            progress.held_ticks = 0
            _send_appends(raft, member, progress, batches, with_commit=True)
        elif member not in deferred:
            _send_appends(raft, member, progress, batches, with_commit=False)
        elif progress.next <= raft.log.last_index:
            raft.entries_deferred = True


def count_deferral(raft: Raft, ticks: int) -> None:
    """Count ticks for the followers from which entries or the commit index are held back."""
    for progress in _deferred_followers(raft):
        progress.held_ticks += ticks
        raft.replicate_due |= progress.held_ticks >= DEFERRAL_TICKS


def deferral_ticks_left(raft: Raft) -> int:
    """Return the ticks until a follower gets what is held back; 0 = nothing is."""
    held = _deferred_followers(raft)
    return max(1, DEFERRAL_TICKS - max(each.held_ticks for each in held)) if held else 0


def _deferred_followers(raft: Raft) -> list[Progress]:
    """Return the followers that were not sent the commit index, or entries that were deferred."""
    log = raft.log
    deferred_to = log.last_index if raft.entries_deferred else 0
    return [
        progress
        for member, progress in raft.tracker.progress.items()
        if member != raft.id
        and (progress.next <= deferred_to or progress.can_bump_commit(log.commit))
    ]


def await_commit(raft: Raft, member: int, index: int) -> None:
    """Record that `member` waits for the commit of `index`."""
    progress = raft.tracker.progress.get(member)
    if progress is not None:
        progress.awaited_commit = max(progress.awaited_commit, index)
        raft.replicate_due = True


def handle_append_reply(raft: Raft, message: AppendReply, progress: Progress) -> None:
    """Update a follower's progress after it has accepted or refused an append."""
    progress.recent_active = True
    progress.wants_commits = message.wants_commits
    raft.replicate_due = True
    if message.reject:
        _handle_refusal(raft, message, progress)
        return
    if message.index > raft.log.last_index:
        raft.note(
            NoteKind.MESSAGE_IGNORED, "acknowledges entries that were never sent", message.sender
        )
        return
    probing = progress.state is ProgressState.PROBE
    if not progress.maybe_update(message.index) and not (
        # An acknowledgement of a known index still confirms the probed position.
        probing and progress.match == message.index
    ):
        return
    if probing or (
        progress.state is ProgressState.SNAPSHOT
        # Any snapshot that connects the follower to this log is enough, not only the one that was
        # sent.
        and progress.match + 1 >= raft.log.first_index()
    ):
        progress.become_replicate()
    else:
        progress.inflight.free_to(message.index)
    if not maybe_commit(raft) and raft.entries_deferred and _needs_others(raft, message.index):
        raft.replicate_all_due = True


def handle_heartbeat_reply(raft: Raft, message: HeartbeatReply, progress: Progress) -> None:
    """Record that a follower is alive. If it still lacks entries, an append or its reply may be
    lost, so repeat it."""
    progress.recent_active = True
    progress.wants_commits = message.wants_commits
    if not progress.may_resend:
        return
    progress.may_resend = False
    if progress.state is ProgressState.PROBE:
        progress.paused = False
        progress.append_due = True
    elif progress.state is ProgressState.REPLICATE and progress.match < raft.log.last_index:
        # Also with a full window: if all of its appends were lost, only this empty append gets an
        # answer.
        progress.append_due = True
    raft.replicate_due |= progress.append_due


def maybe_commit(raft: Raft) -> bool:
    """Advance the commit index to what a quorum has, if that entry is of the current term. Entries
    of earlier terms commit only together with it. Source: Raft paper §5.4.2, figure 8.

    A leader does not commit its own removal but leaves that to a successor. The followers apply the
    removal only after they learn that it is committed, and until then they need the removed
    leader's vote. If it left first, they might never elect a new leader (etcd #12359).
    """
    index = raft.tracker.committed()
    if 0 < raft.own_removal_index <= index:
        index = raft.own_removal_index - 1
        transfer.hand_over(raft)
    if index <= raft.log.commit or not raft.log.matches(index, raft.term):
        return False
    raft.replicate_due = True
    return raft.log.commit_to(index)


def send_heartbeats(raft: Raft, voters: Collection[int] | None = None) -> None:
    """Send a heartbeat to each other member, or only to `voters`, whose replies confirm reads.

    The heartbeats to all are sent once per period. Each of them allows one repeated append.
    """
    for member, progress in raft.tracker.progress.items():
        if member == raft.id or (voters is not None and member not in voters):
            continue
        if voters is None:
            progress.may_resend = progress.unanswered = True
        # Entries beyond `match` may come from another leader and must not be committed there.
        commit = min(progress.match, raft.log.commit)
        progress.sent_commit = max(progress.sent_commit, commit)
        for_read = voters is not None
        raft.send(Heartbeat(raft.id, member, raft.term, commit, raft.reads.counter, for_read))


def report_unreachable(progress: Progress) -> None:
    """A message could not be sent: probe the follower instead of pipelining."""
    if progress.state is ProgressState.REPLICATE:
        progress.become_probe()


def report_snapshot(progress: Progress, *, delivered: bool) -> None:
    """A snapshot was delivered or has failed. If delivered, the follower's acknowledgement
    follows."""
    if progress.state is not ProgressState.SNAPSHOT:
        return
    if not delivered:
        progress.pending_snapshot = 0
    progress.become_probe()
    progress.paused = True


def _handle_refusal(raft: Raft, message: AppendReply, progress: Progress) -> None:
    """Move back to the last position where the logs can match. Both sides skip whole terms."""
    hint = message.hint_index
    if message.hint_term > 0:
        hint, _ = raft.log.conflict_by_term(hint, message.hint_term)
    if progress.maybe_retreat(message.index, hint):
        progress.append_due = True
        raft.note(
            NoteKind.PROBE_MOVED,
            f"rejected {message.index}, next is {progress.next}",
            message.sender,
        )


def _needs_others(raft: Raft, index: int) -> bool:
    """Whether `index` is not committed and no append is in progress that could commit it."""
    peers, own = raft.tracker.progress, raft.id
    return (
        index > raft.log.commit
        and raft.log.stable_index >= index
        and not any(peers[member].inflight.bytes for member in peers if member != own)
    )


def _deferrable(raft: Raft) -> Sequence[int]:
    """Return the followers whose appends can wait.

    The other followers are as many as a commit needs. Followers without appends in flight are
    chosen first, because one that does not answer may be stopped. Among equals, those that wait for
    a commit are chosen. If all of these are not enough, no append is deferred. So a stopped
    follower delays a commit by `DEFERRAL_TICKS` at most, and under load all followers get all
    entries at once.
    """
    quorum, log, peers = raft.tracker.quorum, raft.log, raft.tracker.progress
    if quorum.outgoing or raft.id not in quorum.voters:
        return ()
    followers = []
    were_sent = 0  # followers with all entries in flight
    for member, progress in peers.items():
        if member == raft.id or progress.append_due or progress.learner:
            continue
        if progress.state is ProgressState.REPLICATE:
            busy = progress.inflight.bytes > 0
            were_sent += busy and progress.next > log.last_index
            followers.append((busy, not progress.waits_for_commit(), -progress.match, member))
    followers.sort()
    needed = majority(len(quorum.voters)) - 1 if log.last_index > log.commit else 0
    if were_sent >= needed:
        needed = 0
    elif followers and followers[:needed][-1][0]:  # a busy one is needed
        return ()
    # A follower that waits for an earlier commit gets the new entries together with its index.
    return [
        member
        for busy, can_wait, _, member in followers[needed:]
        if can_wait or (needed and not busy and not peers[member].wants_commits)
    ]


def _send_appends(
    raft: Raft, member: int, progress: Progress, batches: dict[int, Batch], *, with_commit: bool
) -> None:
    """Send appends to one follower until it has everything or its window is full.

    `with_commit`: send a new commit index even if the follower does not wait for it.
    """
    log, commit = raft.log, raft.log.commit
    while not progress.paused:
        stored = early_commit.stored_news(raft, member, progress)
        news = stored > 0 or (
            progress.can_bump_commit(commit) and (with_commit or progress.waits_for_commit())
        )
        if progress.next > log.last_index and not (progress.append_due or news):
            return
        previous = progress.next - 1
        try:
            previous_term = log.term(previous)
            entries, size = _entries_for(raft, progress, batches)
        except LogError:
            _send_snapshot(raft, member, progress)
            return
        if not (entries or progress.append_due or news):
            return
        told = 0
        if not entries and not progress.append_due and progress.state is ProgressState.REPLICATE:
            progress.told_stored = max(progress.told_stored, stored)
            raft.announced = max(raft.announced, stored)
            told = stored or FIRST_INDEX
        raft.send(
            Append(raft.id, member, raft.term, previous, previous_term, commit, entries, told)
        )
        progress.sent(len(entries), size, commit)
        if not entries:
            return


def _entries_for(raft: Raft, progress: Progress, batches: dict[int, Batch]) -> Batch:
    if progress.next > raft.log.last_index or (
        progress.state is ProgressState.REPLICATE and progress.inflight.full()
    ):
        return [], 0
    batch = batches.get(progress.next)
    if batch is None:
        lo, hi = progress.next, raft.log.last_index + 1
        entries = raft.log.entries(lo, hi, raft.config.append_bytes_max)
        batch = batches[lo] = entries, entries_bytes(entries)
    return batch


def _send_snapshot(raft: Raft, member: int, progress: Progress) -> None:
    """Send a snapshot, because the entries that the follower needs are compacted."""
    if not progress.recent_active:
        return
    meta = raft.log.snapshot()
    if meta.index < progress.next or member not in members_of(meta.conf):
        # The member would refuse a snapshot from before it was added.
        raft.note(NoteKind.SNAPSHOT, f"{meta.index} is too old to send", member)
        return
    progress.become_snapshot(meta.index)
    raft.note(NoteKind.SNAPSHOT, f"sending {meta.index}", member)
    raft.send(InstallSnapshot(raft.id, member, raft.term, meta))
