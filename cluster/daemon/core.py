"""Builds the core of the supervisor: the table of nodes, the driver, the services, and the access
to the members. `handlers` builds the commands on it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from random import SystemRandom
from typing import TYPE_CHECKING

from conclave.cluster.drivers.local.provisioner import Retirement
from conclave.cluster.drivers.wiring import drive
from conclave.cluster.engine.own import Engine
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.faults.fault import cuts_link
from conclave.cluster.host.event import EventLog
from conclave.cluster.management.program import Program
from conclave.cluster.members.disk_loss import DiskLoss
from conclave.cluster.model.errors import ClusterError, StartFailed
from conclave.cluster.model.hints import command
from conclave.cluster.operations.requests import Requests
from conclave.cluster.process.forker import Forker
from conclave.cluster.process.zygote import ForkedChild, Zygote
from conclave.cluster.resources.ports import Reservation
from conclave.cluster.resources.served_nodes import ServedNodes
from conclave.cluster.services.relay import ServiceRelay
from conclave.cluster.services.services import Services
from conclave.cluster.settings.audience import client_audience
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.settings.reach import Reach
from conclave.cluster.settings.tls import Credentials
from conclave.cluster.settings.variables import kube_variables
from conclave.cluster.supervisor.donor import choose_donor
from conclave.cluster.supervisor.health_monitor import Concerns
from conclave.cluster.supervisor.last_outage import Outages, Voters
from conclave.cluster.supervisor.supervisor import Hooks, Supervisor
from conclave.cluster.traffic.taps import Taps
from conclave.transport.shared_memory.document import DocumentWriter

if TYPE_CHECKING:
    from conclave.cluster.measurement.access import Access
    from conclave.cluster.operations.member_client import Members
    from conclave.cluster.settings.connection_check import ConnectionCheck
    from conclave.node.client.etcd_client import EtcdClient

PROBE_PAUSE_S = 0.02


@dataclass(frozen=True, slots=True)
class Setup:
    """The decisions and resources from before the event loop runs."""

    config: ClusterConfig
    identity: Identity
    paths: ClusterPaths
    reservation: Reservation
    zygote: Zygote
    program: Program
    engine: Engine
    credentials: Credentials | None
    reach: Reach


class Core:
    """The parts that every command builds on. Implements `process_commands.NodeDisks`.

    Args:
        await_stores: returns when the stores of a cluster that starts from a snapshot exist.
        concerns: returns the facts for the health that only the handlers of commands know.
    """

    def __init__(
        self,
        setup: Setup,
        events: EventLog,
        await_stores: Callable[[], Awaitable[None]],
        concerns: Callable[[], Concerns],
    ) -> None:
        self.config = config = setup.config
        self.paths = paths = setup.paths
        self.engine = engine = setup.engine
        self.program = program = setup.program
        identity, reservation, reach = setup.identity, setup.reservation, setup.reach
        credentials = setup.credentials
        self._own_token = own_token = engine.token()
        self.client_files = credentials.client if credentials is not None else None
        self.tls = credentials.document() if credentials is not None else None
        self.events = events
        record = ServedNodes(
            paths.started, None if config.capabilities.follows_members else self.events
        )
        server = credentials.server if credentials is not None else None
        self.registry = NodeRegistry(
            config, identity, paths, reservation, record, server, own_token, engine, reach
        )
        self.forker = Forker(setup.zygote, program.enter, self._log_zygote)
        self._shared_faults = DocumentWriter(self.registry.faults_path)
        # The parts that the hooks call need the supervisor, so they are built after it.
        hooks = Hooks(
            fork=self._fork,
            probe=self._commit_probe_write,
            post_faults=self._publish_faults,
            check_supported=engine.check_supported,
            service_pid=lambda name: self.services.process_of(name),
            await_stores=await_stores,
            on_spawned=lambda node: engine.on_spawned(node, self.registry.page_path(node.name)),
            on_removed=lambda node: retirement.retire(node),
            concerns=concerns,
            store_fault=engine.store_fault,
        )
        self.supervisor = Supervisor(config, self.registry.rows(), self.events, hooks, engine.view)
        self.tracker = engine.tracker(self.supervisor)
        self.comparer = engine.comparer(self.supervisor)
        self.outages = Outages(lambda: self.supervisor.health.limits.notice_ms, self._voters)
        self.events.follow(self.outages.take)
        self.taps = Taps(
            self.supervisor,
            engine,
            paths,
            self.registry.faults_path,
            credentials,
            reach,
            self.forker.fork,
            client_audience(config),
        )
        self.services = Services(
            paths.data,
            config.host,
            self.events,
            self.supervisor.faults,
            self.forker.fork,
            self._service_variables,
            self._connect,
            self.taps,
        )
        ServiceRelay(self.services, self.supervisor.faults, config.host)
        self.requests = requests = Requests(self.supervisor, self.load_members)
        retirement = Retirement(self.supervisor, self.registry)
        self.drive = drive(
            self.supervisor,
            engine,
            self.tracker,
            self.registry,
            requests,
            retirement,
            self.forker.fork,
            paths,
        )
        self.certificates: ConnectionCheck | None = None
        if credentials is not None and config.capabilities.runs_members:
            from conclave.cluster.settings import connection_check  # loads cryptography

            self.certificates = connection_check.ConnectionCheck(credentials, config)

    def _voters(self) -> Voters:
        nodes = self.supervisor.nodes
        serving = [each for each in nodes.serving if not each.kill_sent]
        runs = {each.name: each in serving for each in nodes if not each.learner}
        cut = {each.target for each in self.supervisor.faults if cuts_link(each.fault)}
        return Voters(runs, nodes.quorum_needed - (nodes.voters - len(runs)), cut)

    # Access to the members.

    def load_members(self) -> Members:
        """Create the client for the members. The first call is slow, so make it in a thread."""
        return self.program.members(self.client_files, self.token(), self.engine.login())

    async def renew_token(self) -> None:
        """Log in again, because the token of a user expires. After a failure the old one stays."""
        with suppress(ClusterError):
            self._own_token = await asyncio.to_thread(self.engine.token)

    def token(self) -> str:
        """The supervisor's auth token."""
        return self.engine.token() if self.config.capabilities.follows_members else self._own_token

    def access(self) -> Access:
        """How a diagnosis reaches the members."""
        from conclave.cluster.engine.external.description import described_in  # few need them
        from conclave.cluster.measurement.access import Access

        config = self.config
        return Access(
            tls=self.client_files,
            token=self.token,
            metrics_endpoints=()
            if config.capabilities.runs_members
            else described_in(config).metrics_endpoints,
            name=config.name,
        )

    def _connect(self, failures: int) -> EtcdClient:
        """A client that prefers the leader, and after each failure the next member."""
        from conclave.node.client.etcd_client import EtcdClient  # most clusters do not need it

        leader, nodes = self.supervisor.readiness.leadership.leader, self.supervisor.nodes
        serving = sorted(nodes.serving or nodes, key=lambda node: node.name != leader)
        first = failures % len(serving)
        endpoints = [node.direct_endpoint for node in (*serving[first:], *serving[:first])]
        return EtcdClient(endpoints, timeout_s=1.0, tls=self.client_files, token=self._own_token)

    def _service_variables(self) -> Mapping[str, str]:
        """Environment variables with which a service finds the cluster."""
        return {
            **self.taps.variables(),
            "CONCLAVE_CLUSTER": self.config.name,
            "CONCLAVE_SOCKET": str(self.paths.socket),
            **kube_variables(self.paths.data),
        }

    # The disks of the nodes.

    def log_path(self, node: str) -> str:
        """The log file of a node."""
        return str(self.paths.log(node))

    def check_power_loss(self) -> None:
        """Check that the nodes record what they have synced.

        Raises:
            BadRequest: they do not.
        """
        self.engine.check_power_loss()

    def lose_power(self, node: str) -> int | None:
        """Remove unsynced writes from the disk of a killed node; returns their size in bytes, or
        None if the node has not recorded what it synced.

        Raises:
            ClusterError: failed; the disk is unchanged.
        """
        # Imported here: LevelDB, which the supervisor needs for nothing else.
        from conclave.store.errors import StoreError
        from conclave.store.power import cut_power

        try:
            return cut_power(self.paths.database(node), SystemRandom())
        except (OSError, StoreError) as error:
            raise ClusterError(f"cannot remove unsynced writes of {node}: {error}") from error

    def disk_loss(self) -> DiskLoss:
        """Begin a command that takes disks away."""
        return DiskLoss(self.supervisor, self.paths, self.registry.identity)

    # The hooks of the supervisor.

    def _publish_faults(self, document: bytes) -> None:
        self._shared_faults.post(document)
        self.engine.publish(entry.fault for entry in self.supervisor.faults)

    async def _fork(self, name: str) -> ForkedChild:
        nodes = self.supervisor.nodes
        donor = choose_donor(self.supervisor, nodes[name])
        try:
            payload = self.registry.payload(name, any_node_serves=bool(nodes.serving), donor=donor)
        except OSError as error:
            reason = f"cannot use {error.filename}: {error.strerror}"
            raise StartFailed(f"cannot start {name}: {reason}", hint=command("doctor")) from error
        child = await self.forker.fork(name, payload)
        if self.certificates is not None:
            self.certificates.node_started(name)
        return self.engine.on_forked(child, nodes[name], self.registry.page_path(name))

    def _log_zygote(self, kind: str, pid: int | None) -> None:
        self.events.append(kind, pid=pid)

    async def _commit_probe_write(self, endpoint: str) -> float:
        """Commit a write, however long it takes; returns milliseconds.

        The write goes through the member at `endpoint`. If that cannot be reached, it goes through
        the others in turn, because a follower may still reach a leader that clients cannot.
        """
        began = time.monotonic()
        members = await asyncio.to_thread(self.load_members)
        for attempt in count():
            serving = [node.direct_endpoint for node in self.supervisor.nodes.serving]
            endpoints = [endpoint, *(other for other in serving if other != endpoint)]
            try:
                await asyncio.to_thread(members.commit_write, endpoints[attempt % len(endpoints)])
            except ClusterError:
                await asyncio.sleep(PROBE_PAUSE_S)
            else:
                break
        return (time.monotonic() - began) * 1e3
