"""Implements `node.api.member.Member`: the one object through which the client port, which serves
the etcd API, reaches the member's loop, its state machine and its request queues."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from conclave.node.api.member import Member, OnFresh, OnOutcome, OnRenewed, OnTimeToLive, Sink
from conclave.node.auth.passwords import Passwords
from conclave.node.auth.tokens import TokenAuthenticator
from conclave.node.config import Limits, Ticks
from conclave.node.corruption.state_check import REASON
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import BadLeaderTransferee, NotLeader, Refusal, TooManyRequests
from conclave.node.machine.machine import Machine
from conclave.node.machine.wire import varint
from conclave.node.member.loop import Loop
from conclave.node.member.parts import Parts
from conclave.node.member.watch_outputs import WatchOutputs
from conclave.node.metrics.counters import Samples
from conclave.node.metrics.status import (
    Durations,
    Identity,
    MemberRecord,
    MemberStatus,
    PeerFigures,
    PeerProgress,
)
from conclave.node.proto import rpc_pb2
from conclave.node.raft.ready import Role
from conclave.node.requests.proposals import WaitingCall
from conclave.node.storage.backup import Backup
from conclave.store.writer import SYNC_BOUNDS_SECONDS

BACKUPS_MAX = 8
"""Snapshots that clients may save at the same time. Each one holds a few megabytes of memory."""


class MemberFacade(Member):
    """The methods are documented in `node.api.member.Member`."""

    def __init__(
        self,
        loop: Loop,
        parts: Parts,
        sinks: WatchOutputs,
        identity: Identity,
        ticks: Ticks,
        limits: Limits,
        clock: Callable[[], float],
    ) -> None:
        """Serve requests with `loop` and `parts`."""
        self.identity = identity
        self.limits = limits
        self.now = clock
        """Monotonic seconds."""
        self.beat = loop.beat
        """Sends heartbeats that are due. Call it after work outside of the loop's turns."""
        self._loop = loop
        self._parts = parts
        self._sinks = sinks
        self._election_seconds = ticks.election * ticks.tick_ms / 1000
        # Fields of ResponseHeader: 0x08 cluster_id, 0x10 member_id, 0x18 revision, 0x20 raft_term.
        ids = b"\x08" + varint(identity.cluster_id) + b"\x10" + varint(identity.member_id)
        self._header_ids = ids
        self._header_term = (-1, b"")
        """The term of the last header, and its encoded field."""
        self.write_times = Samples()
        """Durations of writes by clients of this member."""
        self.passwords = Passwords(limits.bcrypt_cost)
        self._backups: list[Backup] = []
        """Snapshots that clients are reading."""
        self.initial_members: Mapping[int, MemberRecord] = {}
        """The members that this one was started with, used until they publish their own data."""

    @property
    def machine(self) -> Machine:
        return self._parts.machine

    @property
    def tokens(self) -> TokenAuthenticator:
        return self._parts.tokens

    @property
    def is_learner(self) -> bool:
        return self._parts.is_learner

    @property
    def corrupt(self) -> bool:
        return self._parts.machine.corrupt

    @property
    def scans_wait(self) -> bool:
        return self._parts.purge.blocks

    @property
    def leader(self) -> int:
        """Member ID of the leader; 0 = none known."""
        return self._loop.leader

    @property
    def has_leader(self) -> bool:
        return bool(self._loop.leader) or self.now() < self._loop.failover_deadline

    def leaderless_seconds(self) -> float:
        return 0.0 if self._loop.leader else self.now() - self._loop.leaderless_since

    def election_timeout_seconds(self) -> float:
        return self._election_seconds

    def header(self, revision: int) -> bytes:
        term, encoded = self._header_term
        if term != self._loop.term:
            term = self._loop.term
            encoded = b"\x20" + varint(term) if term else b""
            self._header_term = (term, encoded)
        if revision:
            body = self._header_ids + b"\x18" + varint(revision) + encoded
        else:
            body = self._header_ids + encoded
        return b"\x0a" + bytes((len(body),)) + body

    def propose(
        self,
        kind: RequestKind,
        request: bytes,
        done: OnOutcome,
        caller: WaitingCall | None = None,
        cost: int | None = None,
    ) -> None:
        if self._loop.apply_lag > self.limits.apply_lag_entries_max:
            done(TooManyRequests())
            return
        if self._parts.quota.admits(kind, request, cost):
            now = self.now()
            if caller is not None and not self.write_times.measuring:
                done = self._timed(done, now)
            self._parts.proposals.add(kind, request, done, now, caller)
        else:
            self._parts.quota.refuse(done)
        self._loop.wake()

    def _timed(self, done: OnOutcome, began: float) -> OnOutcome:
        """Return `done` with a measurement around it. Refused requests are not measured."""
        times = self.write_times
        times.measuring = True

        def ended(outcome: Answer | Refusal) -> None:
            times.measuring = False
            if isinstance(outcome, Answer):
                now = self.now()
                times.add(now, now - began)
            done(outcome)

        return ended

    def read(self, done: OnFresh) -> None:
        self._parts.reads.add(done, self.now())
        self._loop.wake()

    def keep_alive(self, lease_id: int, done: OnRenewed) -> None:
        self._parts.lease_requests.ask(
            lease_id, True, lambda life: done(life if isinstance(life, Refusal) else life[0])
        )
        self._loop.wake()

    def time_to_live(self, lease_id: int, done: OnTimeToLive) -> None:
        self._parts.lease_requests.ask(lease_id, False, done)
        self._loop.wake()

    def transfer_leader(self, member_id: int, done: OnFresh) -> None:
        if self._loop.role != Role.LEADER:
            done(NotLeader(self._loop.leader))
            return
        if member_id not in self._parts.conf.voters:
            done(BadLeaderTransferee())
            return
        if member_id == self._parts.member_id:
            done(None)  # it leads already, which etcd counts as success
            return
        self._parts.transfers.add(member_id, done, self.now())
        self._parts.core.transfer_leader(member_id)
        self._loop.wake()

    def defragment(self, done: OnFresh) -> None:
        self._parts.defragmentation.ask(done)
        self._loop.wake()

    def change_members(self, kind: RequestKind, member: rpc_pb2.Member, done: OnOutcome) -> None:
        self._parts.member_changes.ask(kind, member, done, self.now())
        self._loop.wake()

    def members(self) -> list[MemberRecord]:
        conf = self._parts.conf
        published = {record.id: record for record in self._parts.machine.members()}
        return [
            replace(
                published.get(member_id)
                or self.initial_members.get(member_id)
                or MemberRecord(member_id, "", (), ()),
                is_learner=member_id in conf.learners,
            )
            for member_id in sorted({*conf.voters, *conf.learners})
        ]

    def status(self) -> MemberStatus:
        parts, figures = self._parts, self._loop.figures
        core = parts.core.status()
        size = parts.database_size()
        in_use = parts.state_checker.bytes_in_use()
        syncs = parts.disk.sync_figures()
        return MemberStatus(
            role=core.role,
            term=core.term,
            leader=core.leader,
            commit=core.commit,
            applied=core.applied,
            last_index=core.last_index,
            is_learner=parts.is_learner,
            revision=parts.machine.revision,
            compact_revision=parts.machine.compact_revision,
            db_size=size,
            db_size_in_use=size if in_use is None else min(size, in_use),
            disk_size=parts.disk.size_on_disk(),
            alarms=tuple(parts.machine.alarms()),
            corrupt_reason=REASON if parts.machine.corrupt else "",
            state_checks=parts.state_checker.figures.checks,
            state_records=parts.state_checker.figures.records,
            state_mismatches=parts.state_checker.figures.mismatches,
            vote=core.vote,
            transferee=core.transferee,
            progress=tuple(
                PeerProgress(member, peer.match, peer.next, peer.state)
                for member, peer in core.progress.items()
            ),
            leader_changes=figures.leader_changes,
            proposals_pending=parts.proposals.pending,
            proposals_failed=parts.proposals.failed,
            reads_failed=parts.reads.failed,
            writer_batches=parts.disk.queue_depth(),
            sync_times=Durations(SYNC_BOUNDS_SECONDS, syncs.buckets, syncs.sum_seconds),
            slow_turns=figures.slow_turns,
            tally=replace(parts.machine.tally),
            auth_revision=parts.machine.auth.revision,
            leases_renewed=parts.leases.renewed,
            leases_expired=parts.leases.expired,
            watch_streams=parts.hub.streams,
            watchers=parts.hub.watchers,
            watchers_behind=parts.hub.watchers_unsynced,
            events_sent=parts.hub.events_sent,
            installing=parts.disk.installs_snapshot,
            defragmenting=parts.defragmentation.busy,
            peers=tuple(self._peer_figures(peer) for peer in parts.mesh.peers()),
        )

    def _peer_figures(self, peer: int) -> PeerFigures:
        mesh = self._parts.mesh
        counters = mesh.counters.peers[peer]
        return PeerFigures(
            member_id=peer,
            connected=mesh.connected(peer),
            sent_bytes=counters.sent_bytes,
            received_bytes=counters.received_bytes,
            unsent=counters.unsent,
            round_trips=self._parts.peers.durations(peer),
        )

    @property
    def applied(self) -> int:
        return self._parts.disk.applied.index

    def open_backup(self, index: int) -> Backup | Refusal | None:
        disk = self._parts.disk
        if disk.durable_applied.index < index:
            disk.flush_effects()
            return None
        self._backups = [backup for backup in self._backups if not backup.closed]
        if len(self._backups) >= BACKUPS_MAX:
            return TooManyRequests()
        self._backups.append(self._parts.open_backup())
        return self._backups[-1]

    # -- watch ---------------------------------------------------------------------------------

    def open_watch(self, sink: Sink) -> int:
        stream_id = self._parts.hub.open_stream()
        self._sinks.add(stream_id, sink)
        return stream_id

    def watch_request(self, stream_id: int, request: rpc_pb2.WatchRequest) -> None:
        self._parts.hub.handle(stream_id, request)
        self._parts.core.set_wants_commits(True)  # the next housekeeping updates it
        self._loop.wake()

    def reject_watch(self, stream_id: int, reason: str) -> None:
        self._parts.hub.reject(stream_id, reason)
        self._loop.wake()

    def pause_watch(self, stream_id: int) -> None:
        self._parts.hub.pause(stream_id)

    def resume_watch(self, stream_id: int) -> None:
        self._parts.hub.resume(stream_id)
        self._loop.wake()

    def close_watch(self, stream_id: int) -> None:
        self._parts.hub.close_stream(stream_id)
        self._sinks.drop(stream_id)
        if self._parts.hub.busy:
            self._loop.wake()
