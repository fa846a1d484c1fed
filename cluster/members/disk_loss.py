"""Takes the stores away from killed nodes, for `kill --lose-disk`. Nothing is deleted."""

from __future__ import annotations

from collections.abc import Iterable

from conclave.cluster.model.document import LostDisks
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.hints import command, then
from conclave.cluster.resources import aside
from conclave.cluster.settings.config import ClusterPaths, Identity
from conclave.cluster.supervisor.supervisor import Supervisor


class DiskLoss:
    """The disks of one command. They share a directory with those that are still missing."""

    def __init__(self, supervisor: Supervisor, paths: ClusterPaths, identity: Identity) -> None:
        self._supervisor = supervisor
        self._paths = paths
        self._identity = identity
        earlier = aside.taken_disks(paths, identity)
        self._place = earlier.place if earlier else aside.new_place(paths, "disk")
        self._lost: list[str] = []

    def check(self, nodes: Iterable[str]) -> None:
        """Check that the stores can be moved, before a node is killed for it.

        Raises:
            BadRequest, Conflict: they cannot.
        """
        if not self._supervisor.config.capabilities.runs_members:
            raise BadRequest("conclave does not manage the data of an external etcd")
        if self._supervisor.stores_in_use:
            raise Conflict("another command is using the stores", hint=command("status"))
        aside.check_movable(self._paths, tuple(nodes))

    def lose(self, node: str) -> bool:
        """Set the store of a node without a process aside; False = it has none.

        Raises:
            ClusterError: it cannot be moved.
        """
        self.check([node])
        if not self._has_store(node):
            return False
        try:
            aside.create(self._place, self._identity.cluster_id)
            for file in (*aside.OLD_FILES, "db.mark"):
                aside.set_aside(self._paths.folder(node) / file, self._place / node)
        except OSError as error:
            text = f"cannot move the data of {node} to {self._place}: {error.strerror}"
            raise ClusterError(text, hint=command("doctor")) from error
        self._lost.append(node)
        self._supervisor.nodes[node].store_fault = "a command has set it aside"
        self._supervisor.events.append("node.disk_lost", node, set_aside=str(self._place))
        return True

    def result(self) -> LostDisks | None:
        """Where the data is, and how the cluster is repaired; None = no store was moved."""
        if not self._lost:
            return None
        nodes = self._supervisor.nodes
        voters = [node.name for node in nodes if not node.learner]
        taken = aside.taken_disks(self._paths, self._identity)
        if not nodes.lacks_quorum or sum(map(self._has_store, voters)) >= nodes.quorum_needed:
            lacking = (node.name for node in nodes if not self._has_store(node.name))
            repair = command("replace", *lacking)
            if nodes.lacks_quorum:
                down = (name for name in voters if not nodes[name].live and self._has_store(name))
                repair = then(command("start", *down), repair)
        elif taken and taken.has_every_write(voters):
            repair = command("snapshot.restore", str(taken.place))
        else:
            repair = command("recover")
        text = str(repair.on(self._supervisor.config.name))
        return {"nodes": sorted(self._lost), "set_aside": str(self._place), "next": text}

    def _has_store(self, node: str) -> bool:
        return self._paths.database(node).exists()
