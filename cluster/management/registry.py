"""The nodes of a cluster, and the resources of each.

A node has an ID, a client port, shared memory, a directory, and an entry in the files that outlive
the supervisor. They are created and released here. The order of writes keeps the cluster usable if
the supervisor is killed between two of them: a port without a node is a spare one, and a member
without a node is shown by `etcdctl member list` as unstarted.
"""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import msgspec

from conclave.cluster.engine.own import Engine, OwnEngine
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.model.document import ReachDocument
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.names import node_number
from conclave.cluster.resources.node_config import NodeResources
from conclave.cluster.resources.ports import Reservation, remember
from conclave.cluster.resources.served_nodes import ServedNodes
from conclave.cluster.resources.shared_memory import SharedMemory
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import (
    NODES_MAX,
    ClusterConfig,
    ClusterPaths,
    Identity,
    open_to,
)
from conclave.cluster.settings.reach import LOCAL, Reach
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.status_page import StatusPageReader, create_page
from conclave.transport.shared_memory.document import create_document
from conclave.transport.tls import ServerFiles


class NodeRegistry:
    """The nodes of one cluster. Only the supervisor's event loop uses it."""

    def __init__(
        self,
        config: ClusterConfig,
        identity: Identity,
        paths: ClusterPaths,
        reservation: Reservation,
        record: ServedNodes,
        tls: ServerFiles | None = None,
        own_token: str = "",
        engine: Engine | None = None,
        reach: Reach = LOCAL,
    ) -> None:
        """Create the shared memory of all nodes.

        Args:
            reach: where clients reach the nodes.
            tls: certificate files of the nodes.
            own_token: token by which nodes recognise the supervisor.

        Raises:
            StartFailed: there is not enough memory.
        """
        self.config = config
        self._identity = identity
        self._paths = paths
        self._reservation = reservation
        self._record = record
        self._tls = tls
        self._own_token = own_token
        self._engine = engine or OwnEngine()
        self._reach = reach
        self.restoring = False
        """Nodes that start now have copies of a saved state."""
        self._pages = SharedMemory()
        self.faults_path = self._pages.create("cluster", "faults", create_document)
        """The shared document with the faults, which the supervisor writes and all nodes read."""
        self._shared = {name: self._share(name) for name, _ in identity.members}

    def rows(self) -> list[Node]:
        """A row of the process table for each node."""
        return [self._row(name, member_id) for name, member_id in self._identity.members]

    def free_name(self) -> str:
        """The name for a new node.

        Raises:
            Conflict: the cluster has the maximum number of nodes.
        """
        if len(self._identity.members) >= NODES_MAX:
            raise Conflict(f"a cluster has at most {NODES_MAX} nodes")
        return self._identity.free_name()

    def prepare(self, name: str) -> None:
        """Reserve the port of a new node. Its number determines the port.

        Raises:
            Conflict: no port is free.
        """
        while len(self._reservation.ports) < node_number(name):
            self._reservation.extend(self.config.port_base)
        remember(self._paths.ports, self._reservation.ports)

    def peer_url(self, name: str) -> str:
        """The peer URL of a new member.

        Raises:
            Conflict: no port is free.
        """
        return self._engine.peer_url(name)

    def add(self, name: str, member_id: int) -> Node:
        """Add a node for a member that the cluster already has. It can then be started.

        Raises:
            StartFailed: there is not enough memory.
        """
        self._shared[name] = self._share(name)
        self._record.forget(name)
        self._keep(self._identity.add(name, member_id))
        return self._row(name, member_id, learner=True)

    def remove(self, node: Node) -> None:
        """Remove a node whose process has ended. Its files are kept aside."""
        # The files first, because the next node of this name would find them.
        kept = self._paths.removed(node.name, node.member_id)
        kept.parent.mkdir(exist_ok=True, mode=0o700)
        if kept.exists():  # a supervisor that was killed here let the node start again
            kept = Path(tempfile.mkdtemp(prefix=f"{kept.name}-", dir=kept.parent))
        with suppress(FileNotFoundError):
            os.replace(self._paths.database(node.name).parent, kept)
        self._keep(self._identity.remove(node.name))
        self._record.forget(node.name)
        del self._shared[node.name]
        self._pages.drop(node.name)

    def payload(self, name: str, *, any_node_serves: bool) -> bytes:
        """The encoded configuration of a node's process. Its directory exists afterwards."""
        inner_folder(self._paths.database(name).parent)
        process_config = self._engine.process_config(
            self.config,
            self._identity,
            self._paths.for_members(),
            self._shared,
            name,
            faults_path=self.faults_path,
            bootstrap=not self._record.has_served(name),
            own_token=self._own_token,
            campaign_first=name == self.config.first_leader and not any_node_serves,
            tls=self._tls,
        )
        if self.restoring:
            process_config = msgspec.structs.replace(process_config, state_compared=True)
        return msgspec.msgpack.encode(process_config)

    def reach_document(self) -> ReachDocument | None:
        """Where clients elsewhere connect; None = there are none."""
        if not self._reach.host:
            return None
        scheme = "" if self._tls is None else "https://"
        return {
            "listen": list(self._reach.addresses or [self.config.host]),
            "advertise": self.config.advertise,
            "endpoints": [
                scheme + endpoint
                for name, _ in self._identity.members
                if (endpoint := self._reach.endpoint(node_number(name), self._shared[name].port))
            ],
            "open_to": open_to(self.config),
        }

    def page_path(self, name: str) -> str:
        """The path of a node's status page."""
        return self._shared[name].page_path

    def close(self) -> None:
        """Release the shared memory."""
        self._pages.close()

    def _keep(self, identity: Identity) -> None:
        self._identity = identity
        size, first = len(identity.members), self.config.first_leader
        first = first if node_number(first) <= size else "n1"
        self.config = replace(self.config, nodes=size, first_leader=first)
        configuration.save(self._paths.config, self.config, identity)

    def _share(self, name: str) -> NodeResources:
        port = self._reservation.ports[node_number(name) - 1]
        return NodeResources(port, self._pages.create(name, "page", create_page), self._reach)

    def _row(self, name: str, member_id: int, *, learner: bool = False) -> Node:
        shared = self._shared[name]
        scheme = "" if self._tls is None else "https://"
        return Node(
            name=name,
            member_id=member_id,
            endpoint=self._engine.client_url(name) or f"{scheme}{self.config.host}:{shared.port}",
            page=StatusPageReader(shared.page_path),
            learner=learner,
            outside=bool(self.config.target),
        )
