"""Limits and timeouts of the Raft core, in ticks and bytes. The owner decides how long a tick
is."""

from __future__ import annotations

from dataclasses import dataclass

from conclave.node.errors import check
from conclave.node.raft.message import NO_MEMBER

KIB = 1024
MIB = 1024 * KIB


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """Limits of one member. All members of a cluster should use the same ticks."""

    id: int
    """This member's ID. It is never reused for another data directory."""
    election_ticks: int = 50
    """T: a follower campaigns after [T, 2T) ticks without a leader; a leader steps down after T
    ticks without a quorum."""
    heartbeat_ticks: int = 5
    quiet_heartbeat_ticks: int = 0
    """Heartbeat period while all followers have the whole log and answer; 0 = `heartbeat_ticks`."""
    append_bytes_max: int = 256 * KIB
    """Limit per append message. One entry is always allowed."""
    inflight_messages_max: int = 256
    """Unacknowledged appends per peer."""
    inflight_bytes_max: int = 8 * MIB
    """Unacknowledged append bytes per peer."""
    uncommitted_bytes_max: int = 16 * MIB
    """Limit of bytes that are proposed at the leader and not committed. Proposals beyond it are
    dropped, except that a single batch is always allowed."""
    apply_bytes_max: int = 4 * MIB
    """Limit of bytes that are handed out to be applied and not yet applied. One entry is always
    allowed."""
    pending_reads_max: int = 10_000
    deferred_appends: bool = False
    """Whether messages to followers that a commit or read does not need wait for a later tick.
    Useful if the members share processors and a disk (`node.raft.replication`,
    `node.raft.read_index`)."""

    def __post_init__(self) -> None:
        check(self.id != NO_MEMBER, "member id 0 is reserved")
        check(self.heartbeat_ticks > 0, "the heartbeat interval must be positive")
        check(
            max(self.heartbeat_ticks, self.quiet_heartbeat_ticks) * 2 < self.election_ticks,
            "a follower must be able to miss a heartbeat without campaigning",
        )
        check(
            0 < self.append_bytes_max <= self.inflight_bytes_max,
            "the inflight window must hold one append message",
        )
        check(self.inflight_messages_max > 0, "inflight_messages_max must be positive")
        check(self.uncommitted_bytes_max > 0, "uncommitted_bytes_max must be positive")
        check(self.apply_bytes_max > 0, "apply_bytes_max must be positive")
        check(self.pending_reads_max > 0, "pending_reads_max must be positive")
