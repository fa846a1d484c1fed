"""Creates the components of one member (Raft core, state machine, disk, request queues, watchers,
peer connections) and connects them with callbacks. `node.member.loop` decides when each one works.

The disk, the network (`mesh`), the clock and the source of random numbers are passed in, so that
tests can use their own.
"""

from __future__ import annotations

import random
import secrets
import time
from collections.abc import Callable
from functools import partial
from math import inf

from conclave.failpoint import armed, failpoint
from conclave.node.auth.tokens import SimpleTokens, TokenAuthenticator, Tokens
from conclave.node.config import Limits, NodeConfig
from conclave.node.corruption.running_digest import RunningDigest
from conclave.node.corruption.state_check import StateChecker
from conclave.node.lease.expiry import LeaseExpiry
from conclave.node.lease.revocations import Revocations
from conclave.node.machine.answer import OnOutcome
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.machine import Machine
from conclave.node.member.applier import Applier
from conclave.node.metrics.counters import OperationCounters
from conclave.node.metrics.event_log import Reporter, change_event
from conclave.node.options.token_option import SIMPLE, parse
from conclave.node.peers.addresses import AddressBook
from conclave.node.peers.connections import Connections
from conclave.node.peers.messages import LinkMeter, Peers
from conclave.node.raft.config import RaftConfig
from conclave.node.raft.core import Core
from conclave.node.raft.message import ConfChange, ConfChangeKind, ConfState
from conclave.node.raft.storage import FOUNDING_INDEX
from conclave.node.release import SNAPSHOT_VERSION
from conclave.node.requests.lease_requests import LeaseRequests
from conclave.node.requests.member_changes import MemberChanges
from conclave.node.requests.proposals import Proposals
from conclave.node.requests.reads import Reads
from conclave.node.requests.transfers import Transfers
from conclave.node.storage.auto_compaction import AutoCompaction, schedule_of
from conclave.node.storage.backup import Backup, backup_of
from conclave.node.storage.defragmentation import Defragmentation
from conclave.node.storage.disk import Disk
from conclave.node.storage.purge import Purge
from conclave.node.storage.quota import Quota
from conclave.node.storage.size import DatabaseSize
from conclave.node.storage.snapshots import Snapshots
from conclave.node.storage.spool import Spool
from conclave.node.watch import WatchHub
from conclave.store.boot import StoreParts
from conclave.store.installer import Installer
from conclave.transport.mesh.mesh import Channel, MeshPort

HOUSEKEEPING_MS = 100
"""Interval of `Housekeeping.tick`, which is also the tick of the watch hub."""


def random_number(bits: int) -> int:
    """Return a positive random number that no other process of the cluster draws."""
    return secrets.randbits(bits) or 1


class Parts:
    """The components of one member."""

    def __init__(
        self,
        config: NodeConfig,
        store: StoreParts,
        mesh: MeshPort,
        links: LinkMeter,
        reporter: Reporter,
        response_header: Callable[[int], bytes],
        clock: Callable[[], float] = time.monotonic,
        draw: Callable[[int], int] = random_number,
        *,
        host_clock: Callable[[], float] | None = None,
        open_spool: Callable[[], Spool] = Spool,
        addresses: AddressBook | None = None,
    ) -> None:
        """Open the state that `store` holds.

        Args:
            links: measures round trips to the other members.
            response_header: encodes the header field of a watch response.
            clock: monotonic seconds; a fault may skew it.
            draw: returns a random positive number of that many bits.
            host_clock: monotonic seconds that all members share; None = `clock`.
            open_spool: opens the temporary file of a backup.
            addresses: where the other members listen; None = as configured.

        Raises:
            ConfigError: the option for auth tokens is invalid.
        """
        limits, member_id = config.limits, config.member_id
        election_s = config.ticks.election * config.ticks.tick_ms / 1000
        timeout_s = limits.request_timeout_ms / 1000 + 2 * election_s
        self.member_id = member_id
        self.reporter = reporter
        self.mesh = mesh
        self.host_clock = host_clock or clock
        self._clock = clock
        self._view = store.view
        self._open_spool = open_spool
        self._tally = OperationCounters()

        self.disk = disk = Disk(store.image, store.log, store.writer, store.view, store.engine)
        self.conf = disk.initial_state()[1]
        """The applied configuration."""
        self.machine = self.load_machine(disk.applied.index)
        """The state machine. Installing a snapshot replaces it."""
        self.hub = WatchHub(
            self.machine,
            response_header,
            progress_notify_ticks=max(
                1, limits.watch_progress_notify_interval_ms // HOUSEKEEPING_MS
            ),
            fragment_bytes_max=limits.message_bytes_max,
        )

        # Requests of clients.
        self.proposals = Proposals(
            member_id,
            draw(62),
            pending_max=limits.pending_proposals_max,
            pending_bytes_max=limits.pending_bytes_max,
            request_bytes_max=limits.max_request_bytes,
            timeout_seconds=timeout_s,
            repeat_lost=config.repeat_lost_requests,
        )
        self.reads = Reads(draw(62), limits.pending_reads_max, timeout_s)
        self.transfers = Transfers(election_s)
        self.tokens = TokenAuthenticator(make_tokens(limits, clock), config.own_token)
        self.leases = LeaseExpiry(election_s, limits.lease_checkpoint_interval_ms / 1000)

        self.core = Core(
            raft_config(config),
            disk,
            random.Random(draw(64)),  # noqa: S311
            disk.applied.index,
        )
        self.revocations = Revocations(self.core)

        # Other members.
        self.running_digest = RunningDigest(disk.digest, disk.applied.index)
        self.state_checker = StateChecker(
            member_id,
            self.running_digest,
            self.core,
            lambda: self.machine,
            lambda: self.conf,
            self.proposals.own_request,
            reporter,
            clock,
            applied=FOUNDING_INDEX if config.state_compared else disk.applied.index,
            state_bytes=disk.state_size(),
            bytes_written=disk.state_bytes_written,
            period_seconds=limits.corrupt_check_time_ms / 1000 or inf,
        )
        self.peers = Peers(mesh, links, self.state_checker, int(election_s * 1e9))
        self.connections = Connections(
            member_id,
            (spec.id for spec in config.members),
            mesh,
            links,
            addresses or AddressBook(config.cluster_id, config.members),
            self.peers.call,
            lambda member: self.machine.has_removed(member),
            clock,
            2 * election_s,
        )
        self.member_changes = MemberChanges(
            member_id,
            self.core,
            lambda: self.machine,
            lambda: self.conf,
            self.peers.call,
            draw(62),
            timeout_s,
        )
        self.lease_requests = LeaseRequests(
            self.leases,
            self.reads,
            self.revocations.unapplied,
            self.peers.call,
            clock,
            timeout_s,
            limits.pending_reads_max,
            draw(62),
        )
        self.snapshots = Snapshots(
            read=store.view.read_snapshot,
            installer=partial(Installer, store.engine, store.writer),
            send=lambda to, payload: mesh.send(to, Channel.BULK, payload),
            first_stream=draw(62),
            chunk_bytes=limits.snapshot_chunk_bytes,
            streams_max=limits.snapshot_streams_max,
        )

        # The applied state and its size on disk.
        self.purge = Purge(disk, store.view, store.rewriter)
        self.applier = Applier(
            self.machine,
            store.view,
            self.hub,
            self.running_digest,
            complete=self.proposals.complete,
            leases=lambda changes: self.leases.note(changes, clock()),
            tokens=self.tokens.kind.note,
            conf=lambda: self.conf,
            change_conf=self._change_conf,
            changed=self.member_changes.complete,
            checked=self.state_checker.start_check,
            term_applied=self._term_applied,
            begun=self.proposals.begun,
            write_long=disk.write_long,
            purge=self.purge,
        )
        self.defragmentation = Defragmentation(
            disk, store.view, store.rewriter, lambda: self.machine, limits.quota_bytes
        )
        self.database_size = DatabaseSize(disk, lambda: self.machine)
        self.quota = Quota(
            member_id, limits.quota_bytes, self.database_size, lambda: self.machine, self._propose
        )
        self.auto_compaction = AutoCompaction(
            schedule_of(limits.auto_compaction_mode, limits.retention()),
            lambda: self.machine.revision,
            self._propose,
            clock,
        )

    @property
    def is_learner(self) -> bool:
        """Whether this member has no vote."""
        return self.member_id in self.conf.learners

    @property
    def belongs(self) -> bool:
        """Whether the applied configuration contains this member. A joining member is not in it
        until its first snapshot is installed."""
        return self.member_id in self.conf.voters or self.is_learner

    def adopt_conf(self, conf: ConfState) -> None:
        """Use the configuration of the disk or of a snapshot, and connect to its members."""
        self.conf = conf
        self.connections.set_configuration(conf)

    def load_machine(self, applied_index: int) -> Machine:
        """Load the current state from the disk, as it is after `applied_index`."""
        self.machine = Machine(self._view, applied_index, self.member_id, self._tally)
        return self.machine

    def open_backup(self) -> Backup:
        """Open the durable applied state for a snapshot that a client saves."""
        return backup_of(self._view.read_snapshot(), self._open_spool(), SNAPSHOT_VERSION)

    def _propose(self, kind: RequestKind, request: bytes, done: OnOutcome) -> None:
        self.proposals.add(kind, request, done, self._clock())

    def _change_conf(self, change: ConfChange | None, index: int) -> ConfState:
        """Apply the committed change at `index`; None if the state machine refused it."""
        before = self.conf
        if armed:
            failpoint("config.before-apply")
        conf = self.core.apply_conf_change(change)
        if armed:
            failpoint("config.after-apply")
        if change is not None:
            self.disk.conf_changed(conf)
            self.conf = conf
            self.connections.apply_change(conf)
            event, facts = change_event(change, before, index)
            self.reporter.report(event, **facts)
            if change.kind == ConfChangeKind.REMOVE and change.member == self.member_id:
                self.member_changes.leave()
        return conf

    def _term_applied(self, term: int) -> None:
        self.proposals.term_applied(term)
        self.member_changes.term_applied(term)
        if self.core.leads and term == self.core.term:
            # Not at the election: the log may still hold the removal of a lease checkpoint.
            self.leases.promote(self.machine.scan_leases(), self._clock())
            self.state_checker.on_became_leader()


def make_tokens(limits: Limits, clock: Callable[[], float]) -> Tokens:
    """Create the issuer of auth tokens.

    Raises:
        ConfigError: the option is invalid, or a key that it names cannot be used.
    """
    option = parse(limits.auth_token)
    if option.kind == SIMPLE:
        return SimpleTokens(limits.auth_token_ttl_ms / 1000, clock)
    # Imported here because it needs as much memory as the rest of a member.
    from conclave.node.auth.jwt_tokens import JwtTokens

    return JwtTokens(option)


def raft_config(config: NodeConfig) -> RaftConfig:
    """Return the limits that concern the Raft core."""
    limits, ticks = config.limits, config.ticks
    return RaftConfig(
        deferred_appends=True,
        id=config.member_id,
        election_ticks=ticks.election,
        heartbeat_ticks=ticks.heartbeat,
        quiet_heartbeat_ticks=ticks.quiet_heartbeat,
        append_bytes_max=limits.append_bytes_max,
        inflight_messages_max=limits.inflight_messages_max,
        inflight_bytes_max=limits.inflight_bytes_max,
        uncommitted_bytes_max=limits.uncommitted_bytes_max,
        apply_bytes_max=limits.apply_bytes_max,
        pending_reads_max=limits.pending_reads_max,
    )
