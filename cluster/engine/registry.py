"""Allocates and releases the resources of each node: client port, status page, data directory, and
its entry in cluster.json.

The files are written in an order that keeps the cluster usable if the supervisor is killed between
two writes. A port without a node is a spare one. The next supervisor finds a member without a node
by the record of its change (`cluster.members.changes.change`).
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import msgspec

from conclave.cluster.engine.own import Engine, OwnEngine
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.model.document import ReachDocument
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.names import NODES_MAX, node_number
from conclave.cluster.resources import aside, restored_stores
from conclave.cluster.resources.node_config import NodeResources
from conclave.cluster.resources.ports import Reservation, remember
from conclave.cluster.resources.served_nodes import ServedNodes
from conclave.cluster.resources.shared_memory import SharedMemory
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity, open_to
from conclave.cluster.settings.reach import LOCAL, Reach
from conclave.cluster.supervisor.table import Node
from conclave.node.config import NodeConfig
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
        self.started_with: dict[str, ClusterConfig] = {}
        """The settings of each node's latest process."""
        self._on_trial: dict[str, ClusterConfig] = {}
        self._identity = identity
        self._paths = paths
        self._reservation = reservation
        self._served = record
        self._tls = tls
        self._own_token = own_token
        self._engine = engine or OwnEngine()
        self._reach = reach
        self._stores_are_equal = False
        self._shared_memory = SharedMemory()
        self.faults_path = self._shared_memory.create("cluster", "faults", create_document)
        """The shared document with the faults, which the supervisor writes and all nodes read."""
        self._resources = {name: self._allocate_resources(name) for name, _ in identity.members}

    def rows(self) -> list[Node]:
        """A row of the process table for each node."""
        return [self._make_row(name, member_id) for name, member_id in self._identity.members]

    def free_name(self) -> str:
        """The name for a new node.

        Raises:
            Conflict: the cluster has the maximum number of nodes.
        """
        if len(self._identity.members) >= NODES_MAX:
            raise Conflict(f"a cluster can have at most {NODES_MAX} nodes")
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
        if name not in self._resources:  # else an earlier attempt has failed to write
            self._resources[name] = self._allocate_resources(name)
        self._served.forget(name)
        self._save_identity(self._identity.add(name, member_id))
        return self._make_row(name, member_id, learner=True)

    def member_id(self, name: str) -> int:
        """The ID that cluster.json has for a name; 0 = none."""
        return dict(self._identity.members).get(name, 0)

    def remove(self, name: str) -> None:
        """Remove a node whose process has ended. Its data directory is moved, not deleted.

        Raises:
            OSError: the disk has failed. The call can be repeated.
        """
        # The files first, because the next node of this name would find them.
        aside.retire(self._paths.folder(name), self._paths.removed(name, self.member_id(name)))
        self._save_identity(self._identity.remove(name))
        del self._resources[name]
        self._shared_memory.drop(name)
        self._served.forget(name)

    @property
    def identity(self) -> Identity:
        """The current IDs. A membership change or a recovery changes them."""
        return self._identity

    def adopt(self, identity: Identity, seed_digest: str) -> None:
        """Use the values that a recovery or a restore has written to cluster.json."""
        self._identity = identity
        self.config = replace(self.config, seed_digest=seed_digest)

    def save_settings(self, config: ClusterConfig) -> None:
        """Remember other settings. Each node gets them at its next start.

        Raises:
            OSError: the disk has failed, and nothing has changed.
        """
        config = config.resized(len(self._identity.members))  # etcdctl may have removed one
        configuration.save(self._paths.config, config, self._identity)
        self.config = config
        self._engine.use(config)

    @contextmanager
    def trying(self, name: str, config: ClusterConfig) -> Iterator[None]:
        """A node that starts in the block gets settings that are not remembered."""
        self._on_trial[name] = config
        try:
            yield
        finally:
            del self._on_trial[name]

    @contextmanager
    def equal_stores(self) -> Iterator[None]:
        """Nodes that start in the block have copies of one state, and need not compare them."""
        self._stores_are_equal = True
        try:
            yield
        finally:
            self._stores_are_equal = False

    def settings_of(self, name: str) -> ClusterConfig:
        """Those of a node's next process."""
        return self._on_trial.get(name, self.config)

    def payload(self, name: str, *, any_node_serves: bool, donor: Node | None = None) -> bytes:
        """The encoded `NodeConfig` for a node's process. Creates the node's directory. At its first
        start, the node copies the files of the `donor`."""
        inner_folder(self._paths.database(name).parent)
        config = self.started_with[name] = self.settings_of(name)
        paths = self._paths.for_members()
        process_config = self._engine.process_config(
            config,
            self._identity,
            paths,
            self._resources,
            name,
            faults_path=self.faults_path,
            bootstrap=not self._served.has_served(name),
            own_token=self._own_token,
            campaign_first=name == self.config.first_leader and not any_node_serves,
            tls=self._tls,
        )
        if isinstance(process_config, NodeConfig):
            process_config = msgspec.structs.replace(
                process_config,
                state_compared=self._stores_are_equal,
                donor_id=donor.member_id if donor else 0,
                donor_directory=str(paths.database(donor.name)) if donor else "",
                store_uuid=restored_stores.expected_uuid(self._paths, process_config.member_id),
            )
        return msgspec.msgpack.encode(process_config)

    def reach_document(self) -> ReachDocument | None:
        """The addresses for clients in containers or on other machines; None = there are none."""
        if not self._reach.host:
            return None
        scheme = "" if self._tls is None else "https://"
        return {
            "listen": list(self._reach.addresses or [self.config.host]),
            "advertise": self.config.advertise,
            "endpoints": [
                scheme + endpoint
                for name, _ in self._identity.members
                if (endpoint := self._reach.endpoint(node_number(name), self._resources[name].port))
            ],
            "open_to": open_to(self.config),
        }

    def page_path(self, name: str) -> str:
        """The path of a node's status page."""
        return self._resources[name].page_path

    def close(self) -> None:
        """Release the shared memory."""
        self._shared_memory.close()

    def _save_identity(self, identity: Identity) -> None:
        """Write a changed member list to cluster.json with the matching settings, and adopt it."""
        config = self.config.resized(len(identity.members))
        configuration.save(self._paths.config, config, identity)
        self.config, self._identity = config, identity

    def _allocate_resources(self, name: str) -> NodeResources:
        """Return the node's reserved port and a new status page."""
        port = self._reservation.ports[node_number(name) - 1]
        return NodeResources(
            port, self._shared_memory.create(name, "page", create_page), self._reach
        )

    def _make_row(self, name: str, member_id: int, *, learner: bool = False) -> Node:
        resources, runs_members = self._resources[name], self.config.capabilities.runs_members
        scheme = "" if self._tls is None else "https://"
        return Node(
            name=name,
            member_id=member_id,
            endpoint=self._engine.client_url(name)
            or f"{scheme}{self.config.host}:{resources.port}",
            page=StatusPageReader(resources.page_path),
            database=self._paths.database(name) if runs_members else None,
            learner=learner,
            outside=not runs_members,
        )
