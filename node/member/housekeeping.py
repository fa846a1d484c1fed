"""Periodic work of a member: request timeouts, expired leases, applied effects that are not yet on
disk, the length of the log, and snapshot streams without progress.

The loop calls it in *rounds* of `HOUSEKEEPING_MS`. Nothing here blocks: work for which a queue has
no room is tried again in the next round.
"""

from __future__ import annotations

from collections.abc import Container
from math import inf

from conclave.failpoint import armed, failpoint
from conclave.node.config import Limits
from conclave.node.machine.envelope import RequestKind
from conclave.node.member.parts import HOUSEKEEPING_MS, Parts
from conclave.node.proto import rpc_pb2
from conclave.node.raft.ready import Proposed
from conclave.node.storage.log_retention import NO_EXCESS, excess_of, last_droppable

CHECKPOINTS_MAX = 1_000
"""Leases per checkpoint entry, as in etcd."""
EFFECTS_IDLE_SECONDS = 0.05
"""Applied records are written after this time, unless a write of the log has included them."""
EXTRA_WAIT_SECONDS = 30.0
"""Added to the timeout of requests while this member applies a long one."""
LOG_MEASURE_SECONDS = 1.0
LONG_PAUSE_SECONDS = 3.0
"""The longer timeout lasts this time after the last step, to answer the requests behind it."""


class Housekeeping:
    """The periodic work of one member."""

    def __init__(self, parts: Parts, limits: Limits, now: float) -> None:
        self._parts = parts
        self._limits = limits
        self._effects_since = self._log_measured_at = now
        self._long_steps = 0
        self._long_step_at = -inf

    def tick(self, now: float, rounds: int = 1) -> None:
        """Do the work of one or more rounds of `HOUSEKEEPING_MS`."""
        parts = self._parts
        waited_until = now - self._extra_wait(now)
        parts.reads.expire(waited_until)
        parts.proposals.expire(waited_until)
        parts.lease_requests.expire(now)
        parts.member_changes.expire(now)
        up_to_date = parts.disk.applied.term == parts.core.term
        parts.connections.tick(now, parts.core.leader, up_to_date)
        parts.transfers.expire(now)
        parts.applier.free_spent()
        parts.purge.tick()
        parts.quota.tick(now)
        parts.auto_compaction.tick(now, parts.core.leads)
        parts.hub.tick(rounds)
        parts.tokens.kind.expire()
        parts.state_checker.tick()
        parts.core.set_wants_commits(parts.hub.watchers > 0)
        if parts.leases.running and (being_revoked := parts.revocations.unapplied()) is not None:
            self._expire_leases(now, being_revoked)
            self._checkpoint_leases(now, being_revoked)
        self._flush_effects(now)
        self._compact_log(now)
        for member, delivered in parts.snapshots.tick(now):
            parts.core.report_snapshot(member, delivered)

    def _extra_wait(self, now: float) -> float:
        """A long request takes several times as long to apply as in etcd. Those that wait behind it
        would time out, although the member makes progress."""
        parts = self._parts
        writing = parts.disk.installing and not parts.disk.installs_snapshot
        if writing or parts.purge.blocks or parts.applier.long_steps != self._long_steps:
            self._long_steps, self._long_step_at = parts.applier.long_steps, now
        return EXTRA_WAIT_SECONDS if now - self._long_step_at < LONG_PAUSE_SECONDS else 0.0

    def _expire_leases(self, now: float, being_revoked: Container[int]) -> None:
        """Propose to revoke expired leases. Only the leader's clock finds any. A former leader must
        not forward them, because the new leader has its own clock."""
        parts = self._parts
        per_round = max(1, int(self._limits.lease_expiries_per_second * HOUSEKEEPING_MS / 1000))
        due = parts.leases.due(now, per_round, being_revoked)
        if due:
            parts.core.propose(
                [parts.proposals.own_request(RequestKind.LEASE_REVOKE, revocation(i)) for i in due],
                forward=False,
            )

    def _checkpoint_leases(self, now: float, being_revoked: Container[int]) -> None:
        """Propose to record the remaining time of leases; not forwarded either."""
        parts, core = self._parts, self._parts.core
        parts.leases.committed(core.commit, now)
        found = parts.leases.checkpoints(now, CHECKPOINTS_MAX, being_revoked)
        if found:
            notes = [rpc_pb2.LeaseCheckpoint(ID=i, remaining_TTL=left) for i, left in found]
            request = rpc_pb2.LeaseCheckpointRequest(checkpoints=notes).SerializeToString()
            envelope = parts.proposals.own_request(RequestKind.LEASE_CHECKPOINT, request)
            if core.propose([envelope], forward=False) is Proposed.ACCEPTED:
                parts.leases.logged(found, core.last_index)

    def promote_leases(self, now: float) -> None:
        """Start the clock of all leases, because this member leads."""
        parts = self._parts
        parts.leases.promote(parts.machine.scan_leases(), now)

    def _flush_effects(self, now: float) -> None:
        parts = self._parts
        if parts.disk.applied == parts.disk.durable_applied or parts.disk.busy:
            self._effects_since = now
        elif now - self._effects_since >= EFFECTS_IDLE_SECONDS:
            parts.disk.flush_effects()

    def _compact_log(self, now: float) -> None:
        disk, core = self._parts.disk, self._parts.core
        applied, excess = disk.durable_applied.index, NO_EXCESS
        if now - self._log_measured_at >= LOG_MEASURE_SECONDS:
            self._log_measured_at, excess = now, excess_of(disk)
        is_long = applied - disk.first_index() >= self._limits.snapshot_count
        if (is_long or excess.kept) and disk.has_room():
            peers = core.status().progress.values()
            cut = last_droppable(applied, peers, self._limits, excess)
            if cut >= disk.first_index():
                if armed:
                    failpoint("raft.before-log-cut")
                disk.compact(cut)


def revocation(lease_id: int) -> bytes:
    """Return the encoded request that ends a lease."""
    if armed:
        failpoint("lease.before-expiry")
    return rpc_pb2.LeaseRevokeRequest(ID=lease_id).SerializeToString()
