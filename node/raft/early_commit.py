"""Lets a follower commit an entry without waiting for the leader's commit index, if the two are a
majority.

With up to three voters, an entry is committed once the leader and one follower have it on disk. So
when its own write has finished, the leader *announces* its stored index to the followers that wait
for a commit. The code calls this message *news*; it is an `Append` with `stored`.

    usual   follower ──"stored"──► leader ──"committed"──► follower answers its client
    early                          leader ──"stored"─────► follower answers its client

The follower's commit index may then be ahead of the leader's. A read must include everything that a
client may have seen, so it waits for all entries that the leader has announced
(`node.raft.read_index`). Under load this would delay reads, so the leader then announces nothing.

This is the rule of Raft paper §5.4.2, evaluated by another member: only entries of the current
term are committed by counting. Both members had the entry on disk while they were in that term, and
every later majority contains one of them.
"""

from __future__ import annotations

from conclave.node.raft.message import Append
from conclave.node.raft.progress import Progress, ProgressState
from conclave.node.raft.raft import Raft

ANNOUNCED_ENTRIES_MAX = 4
"""With more uncommitted entries, the cluster is under load."""
TICK_ENTRIES_MAX = 16
"""With more new entries since the last tick, the cluster is under load too. Under load, commits in
small steps would cost more than they save."""


def stored_news(raft: Raft, member: int, progress: Progress) -> int:
    """Return the leader's stored index if `member` should be told about it now, else 0."""
    log = raft.log
    stored = min(log.stable_index, progress.next - 1)
    if not (
        stored > max(log.commit, progress.told_stored)
        and log.last_index <= log.commit + ANNOUNCED_ENTRIES_MAX
        and log.last_index <= raft.last_index_at_tick + TICK_ENTRIES_MAX
        and progress.state is ProgressState.REPLICATE
        and progress.waits_for_commit()
        and not log.conf_indexes
        and raft.tracker.quorum.formed_by(raft.id, member)
    ):
        return 0
    return stored


def has_news(raft: Raft) -> bool:
    """Whether a follower should be told that a write of the leader has finished."""
    for member, progress in raft.tracker.progress.items():
        if member != raft.id and stored_news(raft, member, progress):
            return True
    return False


def handle_news(raft: Raft, message: Append) -> None:
    """Adopt the leader's commit index and stored index. The last entry that the leader has sent
    must be in this log, which proves that everything before it matches."""
    log = raft.log
    if log.matches(message.prev_index, message.prev_term):
        log.commit_to(min(message.commit, message.prev_index))
        raft.leader_stored = max(raft.leader_stored, min(message.stored, message.prev_index))
        maybe_commit(raft)


def maybe_commit(raft: Raft) -> None:
    """Commit what this follower and the leader have on disk, if they are a majority."""
    log = raft.log
    index = min(raft.leader_stored, log.stable_index)
    if (
        index > log.commit
        and not log.conf_indexes  # a change that is not applied yet may need a larger majority
        and log.matches(index, raft.term)
        and raft.tracker.quorum.formed_by(raft.id, raft.leader)
    ):
        log.commit_to(index)
