"""Starts one member, runs it and closes it.

`serve` opens and verifies the store, opens the *mesh* (the connections to the peers) and the status
page, and creates the member's `Parts`, its loop and its client port. A supervised node enters at
`run`, in a fork of the *zygote*: a process that has all modules loaded.

Exit codes:

    0     stopped
    64    invalid configuration
    70    the disk refused a read or write
    71    the data on disk is damaged
    72    a broken invariant
    75    another process uses the data directory or an address
    76    removed from the cluster
"""

from __future__ import annotations

import asyncio
import errno
import faulthandler
import os
import sys
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NoReturn

import msgspec
import uvloop

from conclave.node.api.handshake import ServerCertificates
from conclave.node.api.server import ClientPort, ListeningSocket
from conclave.node.config import ETCD_VERSION, NodeConfig
from conclave.node.errors import ConfigError, InvariantViolated, Removed
from conclave.node.kernel import raise_open_files
from conclave.node.member.facade import MemberFacade
from conclave.node.member.loop import Loop
from conclave.node.member.parts import Parts, random_number
from conclave.node.member.process import FatalErrors, Process, run_guarded
from conclave.node.member.status_writer import StatusWriter
from conclave.node.member.totals_meter import TotalsMeter
from conclave.node.member.watch_outputs import WatchOutputs
from conclave.node.metrics.event_log import EventLog, Reporter
from conclave.node.metrics.status import Identity, MemberRecord
from conclave.node.metrics.status_page import NodeStatus, StatusPage
from conclave.node.peers.addresses import AddressBook
from conclave.node.peers.host_names import HostNames
from conclave.node.peers.ports import PeerPorts
from conclave.node.raft.message import ConfState
from conclave.node.raft.storage import FOUNDING_INDEX, FOUNDING_TERM
from conclave.node.storage.disk import decode_conf, encode_conf
from conclave.node.storage.first_copy import donor_for
from conclave.node.storage.restore import seed
from conclave.node.storage.spool import Spool
from conclave.node.unsynced import skip_syncs
from conclave.store import errors as store_errors
from conclave.store.boot import BEGINNING, Store, open_store
from conclave.store.bus_error import end_on_bus_error
from conclave.store.config import StoreConfig, write_buffer_of
from conclave.store.directory import DataDirectory
from conclave.store.engine import Engine
from conclave.store.errors import DirectoryHeld, DiskFailed, FormatTooNew, Quarantined
from conclave.store.fatal import EXIT_INVARIANT, EXIT_QUARANTINE, EXIT_STORAGE, FOUND_DAMAGE
from conclave.store.leveldb import REFUSED, LevelDBEngine, describe_failure
from conclave.store.live_copy import copied
from conclave.store.record import Position
from conclave.store.room import Room
from conclave.transport import errors as transport_errors
from conclave.transport.claim import Claimed
from conclave.transport.errors import TransportError
from conclave.transport.mesh.link_check import MEASURE_NS, LinkChecks
from conclave.transport.mesh.mesh import Mesh, MeshConfig, MeshPort
from conclave.transport.mesh.route import Routes, TcpRoutes, UnixRoutes
from conclave.transport.tcp_socket import ANY_ADDRESS, bind_shared

STDERR = 2
EXIT_CONFIG = 64
EXIT_HELD = 75
EXIT_REMOVED = 76
REMOVED_REASON = "the member was removed from the cluster, and its ID cannot be reused"
HELD_SECONDS_MAX = 5.0
"""A start waits this long for a killed process to release the data directory."""


@dataclass(frozen=True, slots=True)
class ProcessContext:
    """The surroundings of a member: its log, its supervisor and its listening sockets."""

    reporter: Reporter
    lifeline_fd: int | None = None
    """A pipe that closes when the supervisor ends; None = no supervisor."""
    listening_sockets: tuple[ListeningSocket, ...] = ()
    """Listening sockets for clients; () = listen at the configured address."""
    peer_ports: PeerPorts | None = None
    """None = the peers use sockets in the run directory."""


@dataclass(frozen=True, slots=True)
class End:
    """How a member has ended."""

    code: int
    """The exit code of a supervised node."""
    signal: int = 0
    """The signal that stopped it; 0 = none."""

    @property
    def removed(self) -> bool:
        """Whether the member was removed from its cluster."""
        return self.code == EXIT_REMOVED


def run(config: NodeConfig, lifeline_fd: int, report_fd: int) -> NoReturn:
    """Run a member in a forked process and exit, so that no code of the parent runs here."""
    code = EXIT_INVARIANT
    try:
        code = run_until_end(
            config, ProcessContext(EventLog(2, report_fd, config.log_path), lifeline_fd)
        ).code
    finally:
        sys.stderr.flush()
        os._exit(code)


def run_until_end(config: NodeConfig, context: ProcessContext) -> End:
    """Run a member until it stops or fails. Failures are reported with their reason."""
    reporter = context.reporter
    try:
        return End(0, serve(config, context))
    except Quarantined as error:
        reporter.report("quarantined", reason=str(error))
        return End(EXIT_QUARANTINE)
    except FOUND_DAMAGE as error:  # read after boot, before the first turn
        reason = f"data corruption detected at startup: {describe_failure(error)}"
        reporter.report("quarantined", reason=reason)
        return End(EXIT_QUARANTINE)
    except REFUSED as error:
        reason = f"failed to read from disk: {describe_failure(error)}"
        reporter.report("storage_failed", reason=reason)
        return End(EXIT_STORAGE)
    except Removed as error:
        reporter.report("removed", reason=str(error))
        return End(EXIT_REMOVED)
    except (DirectoryHeld, Claimed) as error:
        reporter.report("refused", reason=str(error))
        return End(EXIT_HELD)
    except DiskFailed as error:
        reporter.report("refused", reason=str(error))
        return End(EXIT_STORAGE)
    except (ConfigError, FormatTooNew, TransportError, OSError) as error:
        reporter.report("refused", reason=f"{type(error).__name__}: {error}")
        full = isinstance(error, OSError) and error.errno in {errno.ENOSPC, errno.EDQUOT}
        return End(EXIT_STORAGE if full else EXIT_CONFIG)
    except BaseException as error:
        traceback.print_exc()
        reporter.report("invariant", reason=f"{type(error).__name__}: {error}")
        return End(EXIT_INVARIANT)


def serve(config: NodeConfig, context: ProcessContext) -> int:
    """Run a member until it stops. Return the signal that stopped it, 0 = none.

    Raises:
        Quarantined, FormatTooNew, DirectoryHeld: the store cannot be used.
        OSError: an address or a file cannot be used.
        BadCertificate: a certificate or key for TLS cannot be used.
        Removed: this member was removed from the cluster.
    """
    reporter = context.reporter
    incarnation = random_number(64)
    tls = (
        ServerCertificates(config.tls, time.monotonic, reporter.log)
        if config.tls is not None
        else None
    )
    raise_open_files()
    if config.unsafe_no_fsync:
        skip_syncs()
    faulthandler.enable(STDERR)  # logs the stacks of all threads after a crash in native code
    store = open_store_when_free(config, reporter)
    if config.store_uuid not in ("", store.image.meta.uuid.hex()):
        store.close()
        raise Quarantined("the data is from before a restore of the cluster")
    check_not_removed(store, config.member_id)
    peer_ports = context.peer_ports
    hosts = HostNames(on_network=config.peers_on_network) if peer_ports else None
    book = AddressBook(config.cluster_id, config.members, hosts, config.origin)
    plain_mesh = open_mesh(config, incarnation, book, reporter, peer_ports)
    mesh: MeshPort = plain_mesh
    page = StatusPage(config.page_path) if config.page_path else StatusPage.private()
    events = uvloop.new_event_loop()
    asyncio.set_event_loop(events)
    faults, clock = None, time.monotonic
    if config.faults_path:
        from conclave.node.member.fault_wiring import FaultWiring

        faults = FaultWiring(config, page, events, reporter)
        mesh, clock = faults.wrap_mesh(mesh), faults.clock
    outputs = WatchOutputs()
    parts = Parts(
        config,
        store,
        mesh,
        page,
        reporter,
        outputs.response_header,
        clock,
        host_clock=time.monotonic,
        open_spool=partial(Spool, store.room),
        addresses=book,
    )
    store.room.members = lambda: len(parts.conf.voters) + len(parts.conf.learners)
    fatal = fatal_errors(store.engine)
    schedule = partial(events.call_soon, partial(run_guarded, reporter, fatal))
    loop = Loop(parts, config.ticks, config.limits, clock, schedule, outputs)
    spec = config.spec
    identity = Identity(config.cluster_id, config.member_id, spec.name, ETCD_VERSION)
    member = MemberFacade(loop, parts, outputs, identity, config.ticks, config.limits, clock)
    outputs.header = member.header
    member.initial_members = {
        each.id: MemberRecord(each.id, each.name, each.peer_urls, ())
        for each in config.members
        if each.peer_urls
    }
    book.members = member.members
    open_port = ClientPort if faults is None else faults.client_port
    port = open_port(member, certificates=tls, log=reporter.log, page_origins=config.page_origins)
    outputs.flush = port.flush
    if faults is not None:
        faults.start(loop, store)
    fixed_status = NodeStatus(
        pid=os.getpid(),
        member_id=config.member_id,
        incarnation=incarnation,
        started_at_ns=time.monotonic_ns(),
        updated_at_ns=0,
    )
    # An election fails if a round trip exceeds the longest election timeout.
    round_trip_ns_max = int(2 * loop.timers.election_seconds * 1e9)
    # Rare heartbeats alone would leave the page without a recent round trip.
    ticks = config.ticks
    heartbeat_ns = max(ticks.heartbeat, ticks.quiet_heartbeat) * ticks.tick_ms * 1_000_000
    measured = page.probed if heartbeat_ns > MEASURE_NS else None
    checks = LinkChecks(
        config.member_id, mesh, time.monotonic_ns, page.reached, round_trip_ns_max, measured
    )
    plain_mesh.on_link_check = checks.take
    # Only a supervisor reads the results. Other members just respond.
    check_links = checks.request if config.page_path else lambda _: None
    quota_bytes = config.limits.quota_bytes
    meter = TotalsMeter(parts, port, quota_bytes, incarnation) if config.page_path else None
    status_writer = StatusWriter(
        member, loop, parts, page, spec, fixed_status, reporter.report, check_links, meter
    )
    parts.connections.set_configuration(parts.conf)
    process = Process(events, loop, parts, port, status_writer, reporter, fatal)
    if faults is not None:
        process.on_notice = faults.look
    wakeups = {**dict.fromkeys(mesh.filenos(), loop.wake), store.writer.fileno(): loop.written}
    if peer_ports is not None:
        tunnel = peer_ports.tunnel
        wakeups[tunnel.fileno()] = partial(run_guarded, reporter, fatal, tunnel.read_log)
    stopped_by = process.serve(
        wakeups,
        context.lifeline_fd,
        listening_sockets=context.listening_sockets or tuple(client_sockets(config)),
        tick_seconds=config.ticks.tick_ms / 1000,
        # As in etcd, a lone voter does not wait for an election timeout.
        campaign_first=config.campaign_first or parts.conf.voters == (config.member_id,),
    )
    if not config.unsafe_no_fsync:  # else the end of the process is enough, and faster
        mesh.close()
        store.close()
    if parts.member_changes.removed:
        raise Removed(REMOVED_REASON)
    return stopped_by


def client_sockets(config: NodeConfig) -> Iterator[ListeningSocket]:
    """Open the client port at each of its addresses. It shares them with the supervisor, which
    reserves them while the member is down.

    Raises:
        OSError: an address is taken.
    """
    for address in config.listen or (config.spec.client_host,):
        audience = config.audience
        if config.guests_only and address in ANY_ADDRESS:
            audience = msgspec.structs.replace(audience, machines="none")
        bound = bind_shared(address, config.spec.client_port)
        yield ListeningSocket(bound, secure=config.tls is not None, audience=audience)


def open_mesh(
    config: NodeConfig,
    incarnation: int,
    book: AddressBook,
    reporter: Reporter,
    ports: PeerPorts | None,
) -> Mesh:
    """Open the connections to the other members: at `ports`, or else in the run directory."""
    routes: Routes = UnixRoutes(
        config.run_directory, config.member_id, book.address, book.set_announced
    )
    if ports is not None:

        def own_address() -> str:
            return config.announced_address or book.advertised(config.member_id)

        listeners = ports.open(only_this_host=not config.peers_on_network)
        routes = TcpRoutes(
            listeners, book.address, own_address, book.set_announced, ports.tunnel.path_to
        )
    mesh_config = MeshConfig(
        cluster_id=config.cluster_id ^ config.origin,
        member_id=config.member_id,
        incarnation=incarnation,
        directory=config.run_directory,
        shared_memory=config.shared_memory,
    )

    def ring_failed(error: OSError) -> None:
        reporter.log("transport.ring_failed", reason=str(error))

    mesh = Mesh(mesh_config, routes, introduce=book.introduction, ring_failed=ring_failed)
    mesh.on_other_cluster = lambda peer: reporter.log("transport.other_cluster", peer=f"{peer:x}")
    return mesh


def check_not_removed(store: Store, member_id: int) -> None:
    """Refuse to start a removed member.

    Raises:
        Removed: the configuration on its disk does not contain the member.
    """
    conf = decode_conf(store.image.conf)  # without voters: a joining member
    if conf.voters and member_id not in {*conf.voters, *conf.learners}:
        store.close()
        raise Removed(REMOVED_REASON)


def fatal_errors(engine: Engine) -> FatalErrors:
    """Return the exceptions that end the process: broken invariants and errors of the disk.

    OSError is not among them, since sockets often raise it.
    """
    disk = [kind for kind in engine.failures if kind is not OSError]
    return FatalErrors(
        broken=(
            InvariantViolated,
            store_errors.InvariantViolated,
            transport_errors.InvariantViolated,
        ),
        damaged=(store_errors.Damaged, *disk),
        unreadable=REFUSED,
    )


def open_store_when_free(config: NodeConfig, reporter: Reporter) -> Store:
    """Open the store. Wait if a killed process has not released the directory yet."""
    founders = () if config.join else tuple(sorted(spec.id for spec in config.members))
    first_conf = encode_conf(ConfState(voters=founders)) if config.bootstrap else None
    founding = Position(FOUNDING_INDEX, FOUNDING_TERM)
    first_state = None
    if config.seed_path and not config.join:
        first_state = partial(seed, Path(config.seed_path), config.seed_digest)
    limits = config.limits
    store_config = StoreConfig(
        write_buffer_bytes=write_buffer_of(config.members.index(config.spec)),
        queue_batches_max=limits.writer_batches_max,
        queue_bytes_max=limits.writer_bytes_max,
    )
    directory = DataDirectory(Path(config.data_directory))
    donor = None
    if config.donor_id:
        copy = partial(copy_of_donor, config, store_config, reporter)
        donor = donor_for(config.member_id, config.donor_id, copy, reporter)
    on_exit = partial(report_failure, reporter)
    end_on_bus_error(directory, on_exit)
    until = time.monotonic() + HELD_SECONDS_MAX
    while True:
        try:
            return open_store(
                directory,
                config.cluster_id,
                config.member_id,
                store_config,
                first_conf=first_conf,
                first_position=BEGINNING if config.join else founding,
                first_state=first_state,
                donor=donor,
                on_exit=on_exit,
            )
        except DirectoryHeld:
            if time.monotonic() > until:
                raise
            time.sleep(0.01)


@contextmanager
def copy_of_donor(
    config: NodeConfig, store_config: StoreConfig, reporter: Reporter
) -> Iterator[LevelDBEngine]:
    """Copy the donor's database. Only a supervisor names a donor, so there may be faults."""
    from conclave.node.member.fault_wiring import copy_failpoints

    source, target = Path(config.donor_directory), Path(config.data_directory)
    room = Room(target)
    room.members = lambda: len(config.members)
    with copy_failpoints(config, reporter), copied(source, target, store_config, room) as engine:
        yield engine


def report_failure(reporter: Reporter, code: int, reason: str) -> None:
    """Report why the writer thread is about to end this process."""
    kind = {EXIT_QUARANTINE: "quarantined", EXIT_INVARIANT: "invariant"}.get(code, "storage_failed")
    reporter.report(kind, reason=reason)
