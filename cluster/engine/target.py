"""Controls the members of an etcd that others run.

    supervisor ─┬─ attendant of a, b, c      commands that kill, start and pause the member
                └─ observer of a, b, c       status pages and reports, from etcd's answers

The rest of the supervisor treats the members like its own nodes: states, selectors, events, drills.
It adds and removes no members, and leaves all of them running.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import Final

import msgspec

from conclave.cluster.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.engine.guard import check_hit
from conclave.cluster.engine.member_network import MemberNetworks, isolated
from conclave.cluster.engine.observer import Observed, Observer
from conclave.cluster.engine.own import Engine, Fork
from conclave.cluster.errors import BadRequest, Conflict, StartFailed
from conclave.cluster.faults.fault import InjectedFault, PauseFault
from conclave.cluster.process.attendant import Outside, OutsideOrder
from conclave.cluster.process.outside_child import OutsideChild
from conclave.cluster.process.shell import LOCAL
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.resources.node_config import NodeResources
from conclave.cluster.resources.ports import Reservation
from conclave.cluster.state import State
from conclave.cluster.supervisor.table import Node, Table
from conclave.cluster.tls import Credentials
from conclave.node.client.connection import tls_context
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.faults.schema import CLIENTS, LinkFault
from conclave.transport.tls import ClientFiles, ServerFiles

PASSWORD: Final = "CONCLAVE_TARGET_PASSWORD"  # noqa: S105 (the name of a variable)
"""The password of the etcd user. It is in no file of the cluster."""
NO_SERVER: Final = ServerFiles(cert_file="", key_file="")
NEVER_S: Final = 253_370_764_800.0
"""The year 9999: the expiry of certificates is the business of their owners."""
SILENCE_S: Final = 3.0
FIXED: Final = "the members of this etcd are not conclave's, and stay as they are"
REFUSED: Final[Mapping[str, str]] = MappingProxyType(
    {
        **dict.fromkeys(("add", "promote", "remove", "replace", "save", "restore"), FIXED),
        "slow": "there is no command for it",
        "failpoint": "a real etcd has no failpoints",
        "link": "a member can only be cut off from all others: partition",
    }
)


class TargetMember(msgspec.Struct, frozen=True, kw_only=True):
    """A member that others run."""

    name: str
    id: int
    endpoint: str
    process: Outside
    network: Outside | None = None
    """Its connection to the other members, as something that can be paused; None = it cannot."""


class TargetCluster(msgspec.Struct, frozen=True, kw_only=True):
    """An etcd that others run, and what may be done to it."""

    cluster_id: int
    members: tuple[TargetMember, ...]
    tls: ClientFiles | None = None
    user: str = ""
    """Its password is in the environment variable PASSWORD."""
    quorum_loss: bool = False
    """Whether faults may take the quorum."""


class TargetEngine(Engine):
    """The engine of one target."""

    refused = REFUSED
    leader_leaves_last = False

    def __init__(
        self, config: ClusterConfig, paths: ClusterPaths, _: Reservation, tls: ClientFiles | None
    ) -> None:
        """Read the members from the configuration."""
        self._cluster = msgspec.json.decode(config.target, type=TargetCluster)
        self._members = {member.name: member for member in self._cluster.members}
        self._tls = None if tls is None else tls_context(tls)
        self._paths = paths
        self._networks = MemberNetworks(self._network)
        self._served = asyncio.Event()
        self._served.set()
        self._observing: set[asyncio.Task[None]] = set()

    def draw(self, names: tuple[str, ...]) -> Identity:
        """The IDs of the live cluster."""
        rows = tuple((member.name, member.id) for member in self._cluster.members)
        return Identity(self._cluster.cluster_id, rows)

    def process_config(
        self,
        config: ClusterConfig,
        identity: Identity,
        paths: ClusterPaths,
        shared: dict[str, NodeResources],
        name: str,
        **_: object,
    ) -> OutsideOrder:
        """What the attendant of a member needs."""
        process, log = self._members[name].process, str(paths.log(name))
        return OutsideOrder(name, process, str(paths.data), environment(), log)

    def _network(self, name: str) -> OutsideOrder | None:
        """What the attendant of a member's network needs."""
        network, paths = self._members[name].network, self._paths
        if network is None:
            return None
        log = str(paths.log(name))
        return OutsideOrder(f"{name}-network", network, str(paths.data), environment(), log)

    def token(self) -> str:
        """The token of the etcd user, if the target file names one."""
        if not self._cluster.user:
            return ""
        endpoints = [member.endpoint for member in self._cluster.members]
        try:
            with EtcdClient(endpoints, tls=self._cluster.tls) as client:
                client.log_in(self._cluster.user, os.environ.get(PASSWORD, ""))
                return client.token
        except ClientError as error:
            text = f"the etcd user {self._cluster.user!r} cannot log in: {error}"
            raise StartFailed(text, hint="etcdctl --user NAME auth status") from error

    def login(self) -> tuple[str, str] | None:
        """That of the target file. A member forgets simple tokens when it restarts."""
        user = self._cluster.user
        return (user, os.environ.get(PASSWORD, "")) if user else None

    def client_url(self, name: str) -> str:
        """The member's own address."""
        return self._members[name].endpoint

    def check_hit(self, nodes: Table, hit: Collection[str]) -> None:
        """Others may need the cluster."""
        now_ns, quorum_loss = time.monotonic_ns(), self._cluster.quorum_loss
        check_hit(nodes, hit, self._networks.cut, now_ns, quorum_loss=quorum_loss)

    def check_supported(self, fault: InjectedFault) -> None:
        """Pauses, and cut links between members."""
        cut = isinstance(fault, LinkFault) and CLIENTS not in (fault.sender, fault.to)
        if not (cut or isinstance(fault, PauseFault)):
            raise BadRequest("the target has no command for this fault")

    def publish(self, faults: Iterable[InjectedFault]) -> None:
        """Cut the members off that reach no other, and restore the others."""
        links = {(fault.sender, fault.to) for fault in faults if isinstance(fault, LinkFault)}
        self._networks.change(isolated({name: m.id for name, m in self._members.items()}, links))

    async def settled(self) -> None:
        """Wait until the networks are cut and restored."""
        await self._networks.settled()

    def check_power_loss(self) -> None:
        """Not possible."""
        raise BadRequest("there is no command for a power loss")

    def peer_url(self, name: str) -> str:
        """There are no new nodes."""
        raise Conflict(FIXED)

    def service_endpoint(self, node: Node) -> str:
        """The member itself."""
        return node.endpoint

    def on_forked(self, child: ForkedChild, node: Node, page_path: str) -> ForkedChild:
        """Nothing to add: it is the attendant, not the member."""
        return child

    def on_spawned(self, node: Node, page_path: str) -> None:
        """Observe a member, which writes neither reports nor a status page."""
        attendant = node.attendant
        if attendant is None:
            return
        if self._members[node.name].process.shell != LOCAL:
            node.program = None  # the process ID is that of another machine
        observed = Observed(
            pid=attendant.pid,
            incarnation=node.starts,
            endpoint=node.endpoint,
            page_path=page_path,
            leaving=lambda: node.state is State.STOPPING,
            clients_served=self._served,
            silence_s=SILENCE_S,
        )
        task = asyncio.create_task(
            _observe(Observer(observed, attendant.tell, self._tls), attendant)
        )
        self._observing.add(task)
        task.add_done_callback(self._observing.discard)

    async def work(self, fork: Fork, faults_path: str) -> None:
        """Control the networks of the members. At the end, all are restored."""
        self._networks.fork = fork
        try:
            await asyncio.Event().wait()
        finally:
            await self._networks.leave()

    def close(self) -> None:
        """Nothing to release."""


def environment() -> dict[str, str]:
    """The environment variables for the commands of the target file."""
    return {name: text for name, text in os.environ.items() if name != PASSWORD}


async def _observe(observer: Observer, attendant: OutsideChild) -> None:
    """Observe a member until its process has ended, or is left alone."""
    asking = asyncio.create_task(observer.run())
    try:
        await attendant.ended()
    finally:
        asking.cancel()
        with suppress(asyncio.CancelledError):
            await asking


def credentials_of(target: str) -> Credentials | None:
    """The certificate files for the clients of a target; None = no TLS."""
    files = msgspec.json.decode(target, type=TargetCluster).tls
    return None if files is None else Credentials(NO_SERVER, files, NEVER_S)
