"""The supervisor's side of the proxy: gives out *taps*, and tells programs their endpoints.

A tap is the proxy's ports for one service, one for each member. A traced service has one, and so
does a name that a user has opened (`trace.open`). All other programs of a target share one that
records nothing. A cluster without taps has no proxy.

If the cluster has a Kubernetes control plane, a tap has one more port for the API server, and a
kubeconfig that names it. The port stays the same when the API server moves.

The ports listen at the addresses of the members (`--listen`). Those of a target listen at loopback.

A container keeps its endpoints when the cluster stops. So the ports of its tap are stored.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from itertools import count
from pathlib import Path
from typing import Any, Final, Literal, Protocol

import msgspec

from conclave.cluster.client.permission import Permission, with_endpoints
from conclave.cluster.host.ownership import inner_folder, read_own
from conclave.cluster.host.places import write_json
from conclave.cluster.host.trace_file import trace_path
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict, PortHeld
from conclave.cluster.model.hints import command, then
from conclave.cluster.model.names import NAME
from conclave.cluster.model.point import Trap
from conclave.cluster.model.state import State
from conclave.cluster.model.trace import APISERVER
from conclave.cluster.process.forker import Fork
from conclave.cluster.resources.ports import Reservation, reserve
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.settings.reach import Reach, host_and_port
from conclave.cluster.settings.tls import ClusterTls, Credentials, prepare
from conclave.cluster.settings.variables import client_variables
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.cluster.traffic.control_plane import ControlPlane
from conclave.cluster.traffic.plan import Member, Order, Plan, Tap
from conclave.cluster.traffic.proxy_process import ProxyProcess
from conclave.node.access.audience import Audience
from conclave.transport.shared_memory.document import DOCUMENT_BYTES_MAX
from conclave.transport.tls import ClientFiles

HOST: Final = "127.0.0.1"
SHARED: Final = ""
"""The name of the tap that the programs of a target share."""
STORED: Final = "taps.json"
FIRST_SOURCE: Final = IPv4Address("127.1.0.0")
SOURCES: Final = 1 << 16
PORT_ATTEMPTS: Final = 20
PLAN_BYTES_MAX: Final = DOCUMENT_BYTES_MAX // 2
"""No tap is added beyond this size of the plan, which leaves room for more members."""
STATES: Final[Mapping[State, Literal["up", "unsure"]]] = {
    State.RUNNING: "up",
    State.PAUSED: "up",
    State.STARTING: "unsure",
    State.STOPPING: "unsure",
}


class Members(Protocol):
    """What the proxy needs from the engine (`cluster.engine.own.Engine`)."""

    permission: Permission | None

    def service_endpoint(self, node: Node) -> str:
        """Where services connect to a node."""

    def danger(self) -> str:
        """Why no keys may be added to a target now; "" = they may."""

    def on_refusal(self, reason: str) -> None:
        """Called when the permission has refused a request."""


@dataclass(slots=True, kw_only=True)
class OpenTap:
    """A tap, with the ports that the supervisor holds for it."""

    for_containers: bool = False
    tls: ClientFiles | None = None
    ports: dict[str, Reservation] = field(default_factory=dict)
    """By the member's name."""
    kubeconfig: Path | None = None
    """Set if it has a port for the API server."""


class Taps:
    """The taps of one cluster. Only the supervisor's event loop uses it."""

    def __init__(
        self,
        supervisor: Supervisor,
        engine: Members,
        paths: ClusterPaths,
        faults_path: str,
        credentials: Credentials | None,
        reach: Reach,
        fork: Fork,
        audience: Audience,
    ) -> None:
        """The proxy has the cluster's certificate. For a target it has its own, and demands one
        from each client, so that other users of this machine cannot borrow the operator's."""
        self._supervisor = supervisor
        self.config = supervisor.config
        """The cluster's settings when its supervisor started."""
        self._engine = engine
        self._data = paths.for_members().data
        self._plane = ControlPlane(self._data)
        self._reach = reach
        self._member_files = credentials.client if credentials else None
        if credentials and engine.permission:
            own = ClusterTls(own=True, client_cert_auth=True)
            credentials = prepare(own, self._data, "proxy", HOST)
            audience = msgspec.structs.replace(audience, accounts=True)
        if engine.permission or reach.guests_only:
            audience = msgspec.structs.replace(audience, machines="none")
        self._credentials = credentials
        self._tls = credentials.document() if credentials else None
        self._taps: dict[str, OpenTap] = {}
        self._sources: dict[str, str] = {}
        self._numbers = count(1)
        self.trap: Trap | None = None
        order = Order(
            plan_path="",
            faults_path=faults_path,
            log_path=str(paths.for_members().supervisor_log),
            tls=credentials.server if credentials else None,
            permission=engine.permission,
            audience=audience,
        )
        self.proxy = ProxyProcess(order, self._plan, fork, supervisor.events, self._on_report)
        if engine.permission:
            self._taps[SHARED] = OpenTap(tls=self._member_files)
        self._recall()

    def __contains__(self, name: str) -> bool:
        return name in self._taps

    @property
    def names(self) -> list[str]:
        """The names of the taps that record."""
        return [name for name in self._taps if name != SHARED]

    async def begin(self) -> None:
        """Start the proxy for a target, and for the containers of an earlier run.

        Raises:
            StartFailed: it does not respond.
        """
        if self._taps:
            await self.proxy.apply()

    async def open(
        self, name: str, *, for_containers: bool = False, tls: Mapping[str, str] | None = None
    ) -> None:
        """Open a tap, unless it is open. Returns when its ports listen.

        Args:
            tls: the variables of its service, which may name its own client certificate.

        Raises:
            ClusterError: it cannot be opened.
        """
        tap = self._taps.get(name)
        if tap is None or (for_containers and not tap.for_containers):
            self._check_new(name, for_containers=for_containers)
            tap = OpenTap(for_containers=for_containers)
        tap.tls = self._identity(tls or {})
        try:
            for directory in reversed(self.path(name).parents[:2]):
                inner_folder(directory)
            self._reserve(tap)
            self._lead_to_api_server(name, tap)
            self._taps[name] = tap
            if for_containers:
                self._store()
        except OSError as error:
            raise ClusterError(f"cannot trace {name}: {error}", hint=command("doctor")) from error
        await self.proxy.apply()

    async def close(self, name: str, *, also_for_containers: bool) -> None:
        """Close a tap, after its trace is written. Its open connections go on."""
        tap = self._taps.get(name)
        if tap is None or (tap.for_containers and not also_for_containers):
            return
        del self._taps[name]
        self._sources.pop(name, None)
        await self.flush()
        for port in tap.ports.values():
            port.close()
        with suppress(OSError):
            if tap.for_containers:
                self._store()
            if tap.kubeconfig and name not in self._taps:
                tap.kubeconfig.unlink()

    async def set_trap(self, trap: Trap) -> None:
        """Replace the trap. Returns when the proxy has it.

        Raises:
            StartFailed: the proxy does not respond.
        """
        self.trap = trap
        await self.proxy.apply()

    async def flush(self) -> None:
        """Wait until the traces have all requests so far."""
        if self.proxy.started:
            with suppress(ClusterError):
                await self.proxy.apply()

    def path(self, name: str) -> Path:
        """The path of a trace."""
        return trace_path(self._data, name)

    def source_of(self, name: str) -> str:
        """The address by which members recognise the requests of a traced service. All of
        127.0.0.0/8 is loopback, and needs no set-up."""
        if name not in self._sources:
            self._sources[name] = str(FIRST_SOURCE + next(self._numbers) % SOURCES)
        return self._sources[name]

    def variables(self, name: str = SHARED, *, in_container: bool = False) -> dict[str, str]:
        """The environment variables with which a service, or any program, finds the members."""
        endpoints = list(self._endpoints(name, in_container=in_container).values())
        found = client_variables(endpoints, self._tls) | {"CONCLAVE_ENDPOINTS": ",".join(endpoints)}
        if (tap := self._taps.get(name)) and tap.kubeconfig:
            found["KUBECONFIG"] = str(tap.kubeconfig)
        return found

    def for_programs(self, status: StatusDocument) -> StatusDocument:
        """Return a status that has the proxy's endpoints, if the cluster is a target."""
        if SHARED not in self._taps:
            return status
        return with_endpoints(status, self._endpoints(SHARED), self._tls)

    def _endpoints(self, name: str, *, in_container: bool = False) -> dict[str, str]:
        """By the member's name. An endpoint has a scheme if that of the member has one."""
        found = {node.name: self._engine.service_endpoint(node) for node in self._supervisor.nodes}
        if (tap := self._taps.get(name)) is None:
            return found
        self._reserve(tap)
        host = self._reach.present_host() if in_container else HOST
        for member, own in found.items():
            scheme = "https://" if self._credentials else "http://" if "://" in own else ""
            found[member] = scheme + host_and_port(host, tap.ports[member].ports[0])
        return found

    def _check_new(self, name: str, *, for_containers: bool) -> None:
        if name in self._taps:
            raise Conflict(
                f"a trace named {name} already exists, and containers cannot reach its ports",
                hint="use another name for this trace",
            )
        if for_containers and not self._reach.addresses:
            raise Conflict(
                "cannot trace a container: this cluster is not reachable from containers",
                hint=then(command("down"), command("up", listen="containers")),
            )
        if len(msgspec.msgpack.encode(self._plan())) > PLAN_BYTES_MAX:
            raise Conflict(f"too many traced services: {len(self._taps)}")

    def _identity(self, variables: Mapping[str, str]) -> ClientFiles | None:
        """Return the files with which the proxy connects for a service."""
        files, credentials = self._member_files, self._credentials
        if not (files and credentials and files.cert) or self._engine.permission:
            return files
        from conclave.transport.tls.check import check_handshake  # most clusters have no TLS
        from conclave.transport.tls.context import BadCertificate

        if cert := variables.get("ETCDCTL_CERT"):
            files = ClientFiles(
                cacert=files.cacert, cert=cert, key=variables.get("ETCDCTL_KEY", "")
            )
        try:
            check_handshake(credentials.server, files, HOST)
        except BadCertificate as error:
            raise BadRequest(f"TLS: {error}", hint="check ETCDCTL_CERT and ETCDCTL_KEY") from error
        return files

    def _reserve(self, tap: OpenTap, earlier: Mapping[str, int] | None = None) -> None:
        """Give a tap a port for each member that has none. The kernel chooses it."""
        addresses = self._addresses(tap)
        for name in (name for name in self._supervisor.nodes.names if name not in tap.ports):
            with suppress(PortHeld, LookupError):
                tap.ports[name] = reserve(HOST, [(earlier or {})[name]], addresses)
                continue
            tap.ports[name] = _reserve_any(addresses)

    def _lead_to_api_server(self, name: str, tap: OpenTap) -> None:
        """Give a tap its port for the API server, and write its kubeconfig."""
        is_taken = name == APISERVER or APISERVER in self._supervisor.nodes.names
        if is_taken or tap.for_containers or self._engine.permission or not self._plane.exists:
            return
        if APISERVER not in tap.ports:
            tap.ports[APISERVER] = reserve(HOST, [0])
        path = self.path(name).with_name("kubeconfig")
        self._plane.write_kubeconfig(path, tap.ports[APISERVER].ports[0])
        tap.kubeconfig = path

    def _addresses(self, tap: OpenTap) -> tuple[str, ...]:
        is_private = self._engine.permission and not tap.for_containers
        return (HOST,) if is_private else self._reach.addresses or (HOST,)

    def _listed_host(self, tap: OpenTap) -> str:
        """The host that the members announce, unless only their own ports are forwarded there."""
        is_reached = self._addresses(tap) != (HOST,) and not self._reach.first_port
        return self._reach.host if tap.for_containers or is_reached else HOST

    def _plan(self) -> Plan:
        for tap in self._taps.values():
            with suppress(OSError, ClusterError):  # the next plan tries again
                self._reserve(tap)
        members = [
            Member(
                name=node.name,
                id=node.member_id,
                endpoint=self._engine.service_endpoint(node),
                state=STATES.get(node.state, "down"),
            )
            for node in self._supervisor.nodes
        ]
        if any(tap.kubeconfig for tap in self._taps.values()):
            members += filter(None, [self._plane.api_server()])
        taps = (self._planned(name, tap) for name, tap in self._taps.items())
        objection = self._engine.danger()
        return Plan(members=tuple(members), taps=tuple(taps), objection=objection, trap=self.trap)

    def _planned(self, name: str, tap: OpenTap) -> Tap:
        return Tap(
            name=name,
            ports={member: held.ports[0] for member, held in tap.ports.items()},
            addresses=self._addresses(tap),
            host=self._listed_host(tap),
            trace_path=str(self.path(name)) if name else "",
            source="" if self._engine.permission else self.source_of(name),
            tls=tap.tls,
        )

    def _on_report(self, report: Mapping[str, Any]) -> None:
        if report["event"] == "hit":
            self._supervisor.faults.hit(report["fault"])
        elif report["event"] == "held":
            facts = {name: report[name] for name in ("verb", "key", "content", "path", "time_ms")}
            self._supervisor.events.append("trap.held", report["service"], **facts)
        elif report["event"] == "refused":
            self._engine.on_refusal(report["why"])

    def _store(self) -> None:
        stored = {
            name: {member: held.ports[0] for member, held in tap.ports.items()}
            for name, tap in self._taps.items()
            if tap.for_containers
        }
        write_json(self._data / STORED, stored)

    def _recall(self) -> None:
        """Open the taps for containers of an earlier run, at the same ports if they are free."""
        with suppress(OSError, ValueError, ClusterError):
            stored = msgspec.json.decode(
                read_own(self._data / STORED), type=dict[str, dict[str, int]]
            )
            for name, ports in stored.items():
                if NAME.fullmatch(name) and self._reach.addresses:
                    tap = OpenTap(for_containers=True)
                    tap.tls = self._identity({})
                    self._reserve(tap, ports)
                    self._taps[name] = tap


def _reserve_any(addresses: tuple[str, ...]) -> Reservation:
    """Reserve a port that the kernel chooses for the first address. It may be taken at another."""
    for _ in range(PORT_ATTEMPTS - 1):
        with suppress(PortHeld):
            return reserve(HOST, [0], addresses)
    return reserve(HOST, [0], addresses)
