"""The leader's view of one follower: how far its log matches, and what to send next.

    probe ──ack──► replicate ──refusal, unreachable──► probe
      │                │
      └── entries compacted ──► snapshot ──ack, delivered or failed──► probe or replicate

- *probe*: the matching position is a guess. One append at a time; the next one follows an answer or
  a heartbeat.
- *replicate*: appends are pipelined, and `next` runs ahead of `match`.
- *snapshot*: nothing is sent until the snapshot is delivered or has failed.

Invariant: match < next. Source: etcd-io/raft's design notes on progress; Raft paper §5.3, §7.

The leader sends a new commit index at once only to followers that need it: those with watchers
(`wants_commits`), and those that forwarded the entry or asked for a read at its index
(`awaited_commit`). The others get it with the next append or within two ticks. Sending it to all
at once would add four messages to each put.
"""

from __future__ import annotations

from enum import Enum

from conclave.node.raft.config import RaftConfig
from conclave.node.raft.inflight import Inflight


class ProgressState(Enum):
    """How the leader sends appends to the follower."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    """The state of one follower. `match` is the last index known to be on its disk and in the
    leader's log; it only grows."""

    __slots__ = (
        "append_due",
        "awaited_commit",
        "held_ticks",
        "inflight",
        "learner",
        "match",
        "may_resend",
        "next",
        "paused",
        "pending_snapshot",
        "recent_active",
        "sent_commit",
        "state",
        "told_stored",
        "unanswered",
        "wants_commits",
        "was_active",
    )

    def __init__(self, config: RaftConfig, next_index: int, *, learner: bool, active: bool) -> None:
        self.match = 0
        self.next = next_index
        self.state = ProgressState.PROBE
        self.learner = learner
        self.inflight = Inflight(config.inflight_messages_max, config.inflight_bytes_max)
        self.paused = False
        """A probe or snapshot is unanswered: send nothing more."""
        self.append_due = False
        """An append must be sent even if it has no entries."""
        self.may_resend = False
        """Whether the next heartbeat reply may cause a repeated append. Set once per heartbeat
        period, however many extra heartbeats the reads cause."""
        self.unanswered = False
        """No reply has arrived since the last periodic heartbeat."""
        self.pending_snapshot = 0
        self.recent_active = active
        """Whether the follower was heard from since the last quorum check."""
        self.was_active = active
        """Whether it was heard from in the period before."""
        self.sent_commit = 0
        """Highest commit index that was sent to the follower."""
        self.told_stored = 0
        """The follower was told that the leader has everything up to this index on disk."""
        self.wants_commits = True
        self.awaited_commit = 0
        """Highest index whose commit the follower is known to wait for."""
        self.held_ticks = 0
        """Ticks since the leader has begun to hold back entries or the commit index."""

    @property
    def active(self) -> bool:
        """Whether the follower was heard from within the last one or two election timeouts."""
        return self.recent_active or self.was_active

    def become_probe(self) -> None:
        """Probe after the snapshot if one was sent, else after `match`."""
        after = self.pending_snapshot if self.state is ProgressState.SNAPSHOT else 0
        self._reset(ProgressState.PROBE)
        self.next = max(self.match, after) + 1
        self.sent_commit = min(self.sent_commit, self.next - 1)

    def become_replicate(self) -> None:
        """Start pipelining after `match`."""
        self._reset(ProgressState.REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        """Wait for a snapshot that contains everything up to `index`."""
        self._reset(ProgressState.SNAPSHOT)
        self.paused = True
        self.pending_snapshot = index
        self.next = index + 1
        self.sent_commit = index

    def maybe_update(self, index: int) -> bool:
        """The follower has everything up to `index`. Returns False if that is not news."""
        if index <= self.match:
            return False
        self.match = index
        self.next = max(self.next, index + 1)
        # The follower commits by itself what it and the leader have stored (`early_commit`).
        self.sent_commit = max(self.sent_commit, min(self.told_stored, index))
        # An append from before the snapshot may be acknowledged while the snapshot is being sent.
        self.paused = self.state is ProgressState.SNAPSHOT
        return True

    def maybe_retreat(self, rejected: int, hint: int) -> bool:
        """The follower refused an append after `rejected`, and can match at `hint` at most. Returns
        False if the refusal is older than later answers."""
        if self.state is ProgressState.REPLICATE:
            if rejected <= self.match:
                return False
            self.become_probe()
            return True
        if self.state is ProgressState.SNAPSHOT or self.next - 1 != rejected:
            return False
        self.next = max(min(rejected, hint + 1), self.match + 1)
        self.sent_commit = min(self.sent_commit, self.next - 1)
        self.paused = False
        return True

    def can_bump_commit(self, commit: int) -> bool:
        """Whether sending `commit` may let the follower commit more than it could so far. It
        commits by itself what the leader is known to have stored (`node.raft.early_commit`)."""
        return commit > self.told_stored and self.sent_commit < min(commit, self.next - 1)

    def waits_for_commit(self) -> bool:
        """Whether the follower needs a commit index that was not sent to it."""
        return self.wants_commits or self.sent_commit < self.awaited_commit

    def sent(self, count: int, size: int, commit: int) -> None:
        """Record an append with `count` entries, `size` bytes and this commit index."""
        self.append_due = False
        self.sent_commit = commit
        self.held_ticks = 0
        if self.state is ProgressState.PROBE:
            self.paused = True
        elif count:
            self.next += count
            self.inflight.add(self.next - 1, size)

    def close_period(self) -> None:
        """Start a new period after a quorum check."""
        self.was_active = self.recent_active
        self.recent_active = False

    def _reset(self, state: ProgressState) -> None:
        self.state = state
        self.paused = False
        self.pending_snapshot = self.told_stored = 0  # the announcement may have been lost
        self.inflight.clear()
