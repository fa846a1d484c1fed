"""The engine `etcd`: runs real etcds, instead of conclave's own nodes, under the supervisor.

- Each etcd is forked by the zygote, like a node. Its pid, exit code and signals are etcd's own.
- One *relay* process carries the members' connections, checks clients and applies link faults.
- For each member, an *observer* in the supervisor polls etcd's API. It writes the status page and
  the reports that conclave's own nodes write themselves.

So the rest of the supervisor treats the etcds like its own nodes: states, selectors, events,
drills.
"""

from __future__ import annotations

import asyncio
import json
import os
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

import msgspec

from conclave.cluster.engine.binary import find_etcd, flags_of
from conclave.cluster.engine.child_main import MemberOrder, RelayOrder
from conclave.cluster.engine.command import (
    MemberAddress,
    check_timeouts,
    chosen_flags,
    command_line,
)
from conclave.cluster.engine.comparer import Comparer
from conclave.cluster.engine.etcd_crash import CRASH_LINES, store_fault
from conclave.cluster.engine.etcd_log import join_refusal, store_in
from conclave.cluster.engine.etcd_version import release_in_log, stored_version
from conclave.cluster.engine.observer import Observed, Observer
from conclave.cluster.engine.own import Engine, Fork
from conclave.cluster.faults.fault import CpuFault, InjectedFault, PauseFault
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.members.rules.may_start import may_start
from conclave.cluster.members.rules.member import Member
from conclave.cluster.members.rules.releases import check_change
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, Conflict, StartFailed
from conclave.cluster.model.hints import command, either, then
from conclave.cluster.model.names import node_number
from conclave.cluster.model.state import State
from conclave.cluster.observe.login import Login
from conclave.cluster.observe.tls import Tls
from conclave.cluster.process.child import REPORT_BYTES_MAX, readable, wait_exit
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.resources.node_config import NodeResources, advertised_urls
from conclave.cluster.resources.ports import Reservation, choose_peer_ports, remember, reserve
from conclave.cluster.resources.shared_memory import SharedMemory
from conclave.cluster.settings.audience import client_audience, owner_audience
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.settings.engine_defaults import chosen_limits
from conclave.cluster.settings.reach import host_and_port, present_addresses
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.cluster.traffic.relay import Route, encode_routes
from conclave.node.client.connection import Address
from conclave.node.faults.schema import CLIENTS, ClockFault, DiskFault, LinkFault, PointFault
from conclave.node.options.founding_id import cluster_id, member_id
from conclave.transport.impaired_stream import tcp_part
from conclave.transport.shared_memory.document import DocumentWriter, create_document
from conclave.transport.tls import ClientFiles, ServerFiles

HINT: Final = (
    "use the conclave engine; the etcd engine supports kill, pause, partition, link and "
    "`conclave slow --cpu`"
)
CLIENT_LINKS_HINT: Final = then(command("down"), command("up", engine="etcd", client_links=True))
ANY_PORT: Final = 0
"""The kernel chooses one."""
RELAY: Final = "relay"
RELAY_PAUSE_S: Final = 0.1
"""Time between the end of a relay and the start of the next."""


class EtcdEngine(Engine):
    """The engine of one cluster."""

    leader_leaves_last = True
    peers_use_tcp = True

    def __init__(
        self,
        config: ClusterConfig,
        paths: ClusterPaths,
        clients: Reservation,
        tls: ClientFiles | None,
    ) -> None:
        """Find the program, and ports for the members.

        Raises:
            StartFailed: there is no etcd.
            BadRequest: etcd does not support a flag that was chosen.
            Conflict: there are no free ports, or the data is of another release.
        """
        self._etcd = find_etcd(config.etcd_path)
        if stored := max((stored_version(paths.database(e)) for e in config.names), default=()):
            last = (release_in_log(paths.log(name)) for name in config.names)
            check_change("the nodes", self._etcd.release.text, stored, last)
        flags = flags_of(self._etcd.path) if chosen_limits(config) else frozenset[str]()
        chosen_flags(config, flags)
        self._programs = {config.etcd_path: (self._etcd, flags)}
        """The program and its flags, for each `etcd_path` that was checked."""
        self._paths = paths
        self._token = f"conclave-{config.name}"
        self._peers = choose_peer_ports(paths.peer_ports, clients)
        self._client_links = config.relays_clients
        self._second_ports: dict[str, Reservation] = {}
        """A second port of the relay for each member, by name. It is the supervisor's if clients
        use the relay. Otherwise etcd listens at the first port, and the second is for services."""
        self._clients_served = asyncio.Event()
        """Set once clients can connect to running members."""
        if not self._client_links:
            self._clients_served.set()
        self._tls_files = tls
        self._tls = None if tls is None else Tls(tls)
        self._pages = SharedMemory()
        self._routes_path = self._pages.create(RELAY, "routes", create_document)
        self._routes = DocumentWriter(self._routes_path)
        self._planned_routes: list[Route] = []
        self._leader_reads_ns: dict[int, int] = {}
        self._pids: dict[int, int] = {}
        """The last process of each member that was started, by ID."""
        self._observers: dict[int, Observer] = {}
        """Observers of running members, by ID."""
        self._releases: dict[str, str] = {}
        """Of each node's latest process, by name. They differ during an upgrade."""
        self._refusals: dict[str, str] = {}
        """Why the next process of a node must not run etcd, by name."""
        self._observing: set[asyncio.Task[None]] = set()

    def comparer(self, supervisor: Supervisor) -> Comparer:
        return Comparer(supervisor, self._tls, Login())

    def draw(self, names: tuple[str, ...]) -> Identity:
        """The IDs that the members will compute themselves."""
        members = tuple((name, member_id([self.peer_url(name)], self._token)) for name in names)
        return Identity(cluster_id([member for _, member in members]), members)

    def check_settings(self, config: ClusterConfig) -> None:
        known = self._programs.get(config.etcd_path)
        etcd = self._etcd if known and known[0] == self._etcd else find_etcd(config.etcd_path)
        flags = flags_of(etcd.path)
        chosen_flags(config, flags)
        check_timeouts(config)
        self._programs[config.etcd_path] = etcd, flags

    def release_with(self, config: ClusterConfig) -> str:
        return self._programs[config.etcd_path][0].release.text

    def use(self, config: ClusterConfig) -> None:
        self._etcd = self._programs[config.etcd_path][0]

    def for_programs(self, status: StatusDocument) -> StatusDocument:
        """Add the program, so that a restore uses the same release."""
        return {**status, "etcd": self._etcd.path, "etcd_version": self._etcd.release.text}

    def process_config(
        self,
        config: ClusterConfig,
        identity: Identity,
        paths: ClusterPaths,
        shared: dict[str, NodeResources],
        name: str,
        *,
        faults_path: str,
        bootstrap: bool,
        own_token: str,
        campaign_first: bool,
        tls: ServerFiles | None,
    ) -> MemberOrder:
        """The command line. etcd elects the first leader itself."""
        scheme = "http" if tls is None else "https"
        # The relay takes the file for a sign that the member listens.
        (paths.run_directory / _client_socket(name)).unlink(missing_ok=True)
        self._plan_routes(config, identity, shared, scheme)
        port = shared[name].port
        # etcd does not start with an address that is gone, such as that of a bridge.
        addresses = present_addresses(shared[name].reach.addresses) or (config.host,)
        listeners = [f"{scheme}://{host_and_port(each, port)}" for each in addresses]
        if self._client_links:
            listeners = [f"{'unix' if tls is None else 'unixs'}://{_client_socket(name)}"]
        place = MemberAddress(
            name=name,
            data=str(paths.database(name)),
            client_url=",".join(advertised_urls(name, shared[name], scheme))
            or f"{scheme}://{config.host}:{port}",
            client_listener=",".join(listeners),
            peer_url=self.peer_url(name),
            peer_socket=_peer_socket(name),
        )
        etcd, flags = self._programs[config.etcd_path]
        self._releases[name] = etcd.release.text
        arguments = command_line(
            etcd.path,
            config,
            place,
            {member: self.peer_url(member) for member, _ in identity.members},
            token=self._token,
            joins=identity.changed,
            tls=tls,
            known=flags,
        )
        if bootstrap:
            refusal = join_refusal(paths.database(name), identity.member_id(name))
        else:
            # Here, and not in the gate: the restart policy and `up` start a process too.
            store = store_in(paths.database(name), identity.cluster_id, identity.member_id(name))
            error = may_start(Member(name=name, inspection=Inspection(store=store)))
            refusal = error.message if error else ""
        self._refusals[name] = refusal
        return MemberOrder(name, arguments, str(paths.run_directory), str(paths.log(name)), refusal)

    def check_supported(self, fault: InjectedFault) -> None:
        """Faults that can be injected from outside are supported."""
        match fault:
            case LinkFault(answer=str(), source=source):
                if not source:
                    raise BadRequest(
                        "with --engine etcd, --answer works only on the links of a traced service",
                        hint=then(
                            command("service.add", "NAME", trace=True), command("link", "NAME-all")
                        ),
                    )
            case LinkFault(impairment=wrong) if self._is_relayed(fault):
                if tcp_part(wrong) != wrong:
                    raise BadRequest(
                        "--engine etcd does not support --dup, --reorder, --corrupt, or --count "
                        "without --answer: its links use TCP",
                        hint="use another link fault: block, delay, jitter, loss or rate",
                    )
            case CpuFault() | PauseFault():
                return
            case _:
                raise BadRequest(
                    f"--engine etcd does not support this fault: {reason_of(fault)}",
                    hint=CLIENT_LINKS_HINT if isinstance(fault, LinkFault) else HINT,
                )

    def _is_relayed(self, link: LinkFault) -> bool:
        """Whether the connections of a link lead through the relay."""
        return self._client_links or link.service != 0 or CLIENTS not in (link.sender, link.to)

    def check_power_loss(self) -> None:
        """Not supported: etcd does not record what it has synced."""
        raise BadRequest(
            "--engine etcd does not support --power-loss: etcd does not record what it has synced",
            hint=HINT,
        )

    def inspect(self, node: Node, config: ClusterConfig, identity: Identity) -> Inspection:
        program, defect = self._programs[config.etcd_path][0].path, None
        if not os.access(program, os.X_OK):
            text = f"{node.name} could not start: its program {program} is missing"
            hint = either("put it back", command("up", rolling=True, etcd="PATH"))
            defect = Conflict(text, hint=hint)
        store = store_in(self._paths.database(node.name), identity.cluster_id, node.member_id)
        return Inspection(store=store, defect=defect)

    def store_fault(self, node: Node) -> str:
        return store_fault(last_lines(self._paths.log(node.name), CRASH_LINES))

    def peer_url(self, name: str) -> str:
        """The relay's port for a member. It never changes."""
        number = node_number(name)
        while len(self._peers.ports) < number:
            self._peers.extend(self._peers.ports[0])
            remember(self._paths.peer_ports, self._peers.ports)
        return f"http://{self._peers.host}:{self._peers.ports[number - 1]}"

    def service_endpoint(self, node: Node) -> str:
        """The relay's port."""
        return node.endpoint if self._client_links else self._second_endpoint(node)

    def on_forked(self, child: ForkedChild, node: Node, page_path: str) -> ForkedChild:
        """Start an observer, whose reports replace those that etcd does not write."""
        reader, writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        os.close(child.report)
        node.version = self._releases[node.name]
        if refusal := self._refusals.pop(node.name, ""):
            _write_report(writer, "quarantined", reason=refusal)
        if self._client_links:
            node.hidden_endpoint = self._second_endpoint(node)
        pid = self._pids[node.member_id] = child.forked.pid or 0
        self._post_routes()
        observed = Observed(
            pid=pid,
            incarnation=node.starts,
            endpoint=node.direct_endpoint,
            page_path=page_path,
            leaving=lambda: node.state is State.STOPPING,
            clients_served=self._clients_served,
            relay=Address.parse(self.service_endpoint(node)),
            nodes=self._pids,
            leader_reads_ns=self._leader_reads_ns,
        )
        observer = Observer(observed, partial(_write_report, writer), self._tls)
        self._observers[node.member_id] = observer
        task = asyncio.create_task(self._observe(node.member_id, observer, writer))
        self._observing.add(task)
        task.add_done_callback(self._observing.discard)
        return replace(child, report=reader)

    async def _observe(self, member: int, observer: Observer, report: int) -> None:
        """Observe a member until its process has ended."""
        asking = asyncio.create_task(observer.run())
        ended = asyncio.create_task(wait_exit(observer.pid))
        try:
            await asyncio.wait({asking, ended}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if self._observers.get(member) is observer:
                del self._observers[member]
            ended.cancel()
            asking.cancel()
            with suppress(asyncio.CancelledError):
                await asking
            os.close(report)

    async def work(self, fork: Fork, faults_path: str) -> None:
        """Keep a relay running."""
        runtime, log_path = str(self._paths.run_directory), str(self._paths.supervisor_log)
        order = RelayOrder(self._routes_path, faults_path, runtime, log_path, self._tls_files)
        while True:
            try:
                child = await fork(RELAY, msgspec.msgpack.encode(order))
            except StartFailed:
                await asyncio.sleep(RELAY_PAUSE_S)
                continue
            try:
                await self._read_hits(child.report)
                await asyncio.sleep(RELAY_PAUSE_S)
            finally:
                os.close(child.lifeline)
                os.close(child.report)

    async def _read_hits(self, report: int) -> None:
        """Read how often each fault has acted, until the relay ends. The relay's first line, which
        is empty of faults, shows that it listens."""
        rest = b""
        while True:
            await readable(report)
            content = os.read(report, REPORT_BYTES_MAX)
            if not content:
                return
            *lines, rest = (rest + content).split(b"\n")
            if lines:
                self._clients_served.set()
            for member, fault, met in (row for line in lines for row in json.loads(line)):
                if member in self._observers:
                    self._observers[member].take_hits(fault, met)

    def close(self) -> None:
        """Release ports and memory."""
        self._routes.close()
        self._pages.close()
        self._peers.close()
        for port in self._second_ports.values():
            port.close()

    def _second_port(self, name: str) -> int:
        """Return a member's second client port. It changes with each run of the cluster."""
        if name not in self._second_ports:
            self._second_ports[name] = reserve(self._peers.host, [ANY_PORT])
        return self._second_ports[name].ports[0]

    def _second_endpoint(self, node: Node) -> str:
        start, colon, _ = node.endpoint.rpartition(":")
        return f"{start}{colon}{self._second_port(node.name)}"

    def _plan_routes(
        self,
        config: ClusterConfig,
        identity: Identity,
        shared: dict[str, NodeResources],
        scheme: str,
    ) -> None:
        host, owner, audience = self._peers.host, owner_audience(), client_audience(config)
        routes = []
        for name, member in identity.members:
            log_path = str(self._paths.for_members().log(name))
            route = partial(Route, host=host, member=member, audience=owner, log_path=log_path)
            port, second = shared[name].port, self._second_port(name)
            peer_port = self._peers.ports[node_number(name) - 1]
            routes.append(route(port=peer_port, callers="peers", to=_peer_socket(name)))
            if not self._client_links:
                routes.append(route(port=second, callers="clients", to=port, audience=audience))
                continue
            routes += [
                route(
                    host=address,
                    port=port,
                    callers="clients",
                    to=_client_socket(name),
                    audience=audience,
                    hidden_endpoint=f"{scheme}://{host_and_port(host, second)}",
                    page_origins=config.page_origins(),
                )
                for address in shared[name].reach.addresses or (host,)
            ]
            # This port opens last, so clients can connect once the supervisor can.
            routes.append(route(port=second, callers="supervisor", to=_client_socket(name)))
        self._planned_routes = routes
        self._post_routes()

    def _post_routes(self) -> None:
        routes = [
            msgspec.structs.replace(route, pid=self._pids.get(route.member, 0))
            for route in self._planned_routes
        ]
        self._routes.post(encode_routes(routes))


def reason_of(fault: InjectedFault) -> str:
    """Why a real etcd does not support a fault."""
    match fault:
        case LinkFault():
            return "clients other than services connect to etcd directly"
        case DiskFault():
            return "etcd uses the machine's disk directly"
        case ClockFault():
            return "etcd uses the machine's clock directly"
        case PointFault():
            return "conclave cannot set failpoints in etcd"
        case _:
            return "conclave cannot inject it into an etcd process"


def _write_report(pipe: int, event: str, **facts: object) -> None:
    """Write a report. If the pipe is full the report is lost, and the supervisor uses the page."""
    with suppress(BlockingIOError, BrokenPipeError):
        os.write(pipe, json.dumps({"event": event, **facts}).encode() + b"\n")


def _peer_socket(name: str) -> str:
    return f"{name}:1"


def _client_socket(name: str) -> str:
    return f"{name}:2"
