"""The interface `Engine`, and the engine for conclave's own nodes.

An *engine* adapts the supervisor to the program that the nodes run: conclave's own, a real etcd
(`cluster.engine.etcd`), or an external etcd (`cluster.engine.external`).

For every engine, the supervisor forks processes, sends signals, and reads what nodes report. An
engine defines the rest: member IDs, configuration of the processes, peer addresses, and additional
processes.
"""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import TYPE_CHECKING, Protocol, TypeAlias

import msgspec

from conclave.cluster.faults.fault import InjectedFault
from conclave.cluster.members.rules.inspection import Inspection, Store
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.resources.node_config import NodeResources, node_config
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.supervisor.table import Node, Table
from conclave.node.release import ETCD_VERSION
from conclave.transport.tls import ServerFiles

if TYPE_CHECKING:
    from conclave.cluster.client.permission import Permission
    from conclave.cluster.engine.comparer import Comparer
    from conclave.cluster.engine.external.tracker import Tracker
    from conclave.cluster.supervisor.health_monitor import RemoteView
    from conclave.cluster.supervisor.supervisor import Supervisor

TOKEN_BYTES = 32
Fork: TypeAlias = Callable[[str, bytes], Awaitable[ForkedChild]]
"""Fork a process of that name and send it a payload.

Raises:
    StartFailed: the zygote failed.
"""


class Engine(Protocol):
    """The differences between engines. Each cluster has its own instance.

    Methods with a body are for engines that derive from this class and have nothing to add.
    """

    permission: Permission | None = None
    """What may be done to a cluster that others run; None = the cluster is conclave's."""
    peers_use_tcp: bool = False
    """Links between nodes are TCP connections, like those of clients."""
    leader_leaves_last: bool
    """Stop the leader last when all nodes stop. Otherwise it would try to transfer leadership to
    nodes that also stop."""

    @property
    def view(self) -> RemoteView | None:
        """The verdicts on a connected cluster; None = the supervisor runs the members."""
        return None

    def tracker(self, supervisor: Supervisor) -> Tracker | None:
        """Create the part that fills a supervisor's table from `view`; None = there is no view."""
        return None

    def comparer(self, supervisor: Supervisor) -> Comparer | None:
        """Create the part that compares the members; None = the supervisor does not do that."""
        return None

    def draw(self, names: tuple[str, ...]) -> Identity:
        """Choose the cluster ID and the member IDs of a new cluster."""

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
    ) -> msgspec.Struct:
        """The configuration of a node's process; see
        `cluster.resources.node_config.node_config`."""

    def check_settings(self, config: ClusterConfig) -> None:
        """Check that members with these settings can run beside the present ones. It may block.

        Raises:
            ClusterError: they cannot.
        """
        return

    def release_with(self, config: ClusterConfig) -> str:
        """The release of etcd that checked settings would run; "" = they do not choose one."""
        return ""

    def use(self, config: ClusterConfig) -> None:
        """Called when checked settings have become those of the cluster."""
        return

    def token(self) -> str:
        """The token with which the supervisor calls the members; "" = they know none.

        Raises:
            StartFailed: the members refuse the user.
        """
        return ""

    def login(self) -> tuple[str, str] | None:
        """The etcd user for the load of drills, and the password; None = the token is enough."""
        return None

    async def await_login(self, method: str) -> None:
        """Wait until the supervisor has the token that a command needs."""
        return

    def can_repair(self, name: str) -> str:
        """Why `start` and `replace` cannot act on a member; "" = they can."""
        return ""

    def inspect(self, node: Node, config: ClusterConfig, identity: Identity) -> Inspection:
        """The store and the program of a node that the supervisor runs. It may block."""
        is_there = node.database is not None and node.database.exists()
        store = Store(directory=str(node.database), has_log=is_there, has_database=is_there)
        return Inspection(store=store)

    def store_fault(self, node: Node) -> str:
        """`Node.store_fault` after a failed start. conclave's nodes report that themselves."""
        return ""

    def client_url(self, name: str) -> str:
        """Where clients connect to a node; "" = at the port that the supervisor has reserved."""
        return ""

    def check_hit(self, nodes: Table, hit: Collection[str]) -> None:
        """Check that nodes may be stopped, killed, paused or cut off at the same time.

        Raises:
            Unsafe: others need the cluster, and it is not well or would lose its quorum.
        """
        return

    def on_hit(self, node: Node) -> None:
        """Called after the command that stops, kills or pauses a member that others run."""
        return

    def for_programs(self, status: StatusDocument) -> StatusDocument:
        """Add to the status that the supervisor hands out."""
        return status

    def danger(self) -> str:
        """Why no keys may be added to an external cluster; "" = they may."""
        return ""

    def on_refusal(self, reason: str) -> None:
        """Called when `permission` has refused a request of a program."""
        return

    def publish(self, faults: Iterable[InjectedFault]) -> None:
        """Called with all active faults after each change, for members that do not read them."""
        return

    async def settled(self) -> None:
        """Wait until the faults that were published last are in force.

        Raises:
            ClusterError: one of them is not.
        """
        return

    def check_supported(self, fault: InjectedFault) -> None:
        """Check a fault before it is injected.

        Raises:
            BadRequest: the engine does not support it.
        """

    def check_power_loss(self) -> None:
        """Check that a power loss can be simulated.

        Raises:
            BadRequest: it cannot.
        """

    def peer_url(self, name: str) -> str:
        """The peer URL of a new node.

        Raises:
            Conflict: no port is free.
        """

    def service_endpoint(self, node: Node) -> str:
        """Where services connect to a node, or the proxy does for them."""

    def on_forked(self, child: ForkedChild, node: Node, page_path: str) -> ForkedChild:
        """Called after a node's fork, to add what the node does not do itself."""

    def on_spawned(self, node: Node, page_path: str) -> None:
        """Called for each new process of a member that others run."""
        return

    async def work(self, fork: Fork, faults_path: str) -> None:
        """Run additional processes until cancelled. `faults_path` is the shared document with the
        faults."""

    def close(self) -> None:
        """Release all resources, after the nodes have ended."""


class OwnEngine(Engine):
    """conclave's own nodes."""

    leader_leaves_last = False
    process_config = staticmethod(node_config)

    def draw(self, names: tuple[str, ...]) -> Identity:
        """Random IDs."""
        return Identity.draw(names)

    def token(self) -> str:
        """A new one for each run. It is stored nowhere."""
        return secrets.token_urlsafe(TOKEN_BYTES)

    def check_supported(self, fault: InjectedFault) -> None:
        """All faults are supported."""

    def check_power_loss(self) -> None:
        """Supported: nodes record what they have synced."""

    def peer_url(self, name: str) -> str:
        """A socket in the runtime directory."""
        return f"unix://{name}"

    def service_endpoint(self, node: Node) -> str:
        """The node itself."""
        return node.endpoint

    def on_forked(self, child: ForkedChild, node: Node, page_path: str) -> ForkedChild:
        """The node reports everything else itself."""
        node.version = ETCD_VERSION
        return child

    async def work(self, fork: Fork, faults_path: str) -> None:
        """No additional processes."""

    def close(self) -> None:
        """Nothing to release."""
