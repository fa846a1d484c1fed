"""Takes the stores away from killed nodes, for `kill --lose-disk`. Nothing is deleted."""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote

from conclave.cluster.model.document import LostDisks
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.recovery import command_for
from conclave.cluster.operations import aside, intent
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor


class DiskLoss:
    """The disks of one command. They share a directory, which a restore accepts."""

    def __init__(self, supervisor: Supervisor, paths: ClusterPaths, cluster_id: int) -> None:
        self._supervisor = supervisor
        self._paths = paths
        self._cluster_id = cluster_id
        self._place = aside.new_place(paths, "disk")
        self._lost: list[str] = []

    def check(self, nodes: Iterable[str]) -> None:
        """Check that the stores can be moved, before a node is killed for it.

        Raises:
            BadRequest, Conflict: they cannot.
        """
        if self._supervisor.config.target:
            raise BadRequest("conclave does not manage the data of an external etcd")
        if self._supervisor.stores_in_use:
            raise Conflict("another command is using the stores", hint=self._command("status"))
        intent.check_movable(self._paths, tuple(nodes))

    def lose(self, node: str) -> bool:
        """Set the store of a node without a process aside; False = it has none.

        Raises:
            ClusterError: it cannot be moved.
        """
        self.check([node])
        if not self._has_store(node):
            return False
        try:
            aside.create(self._place, self._cluster_id)
            for file in (*intent.OLD_FILES, "db.mark"):
                aside.set_aside(self._paths.folder(node) / file, self._place / node)
        except OSError as error:
            text = f"cannot move the data of {node} to {self._place}: {error.strerror}"
            raise ClusterError(text, hint=self._command("doctor")) from error
        self._lost.append(node)
        self._supervisor.events.append("node.disk_lost", node, set_aside=str(self._place))
        return True

    def result(self) -> LostDisks | None:
        """Where the data is, and how the cluster is repaired; None = no store was moved."""
        if not self._lost:
            return None
        nodes = self._supervisor.nodes
        kept = [node for node in nodes if self._has_store(node.name)]
        if not nodes.lacks_quorum or sum(not each.learner for each in kept) >= nodes.quorum_needed:
            words = " ".join(["replace", *(n.name for n in nodes if not self._has_store(n.name))])
        elif sum(n.name in self._lost and not n.learner for n in nodes) < nodes.quorum_needed:
            words = "recover"
        else:  # a majority has every acknowledged write, and the survivors may not
            words = f"snapshot restore {quote(str(self._place))} --bump-revision"
        place = str(self._place)
        return {"nodes": sorted(self._lost), "set_aside": place, "next": self._command(words)}

    def _has_store(self, node: str) -> bool:
        return self._paths.database(node).exists()

    def _command(self, words: str) -> str:
        return command_for(self._supervisor.config.name, words)
