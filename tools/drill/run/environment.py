"""Collects the environment of a run, and the nodes' log lines around its faults."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, Literal

from conclave.cluster.model.document import StatusDocument
from conclave.tools.drill.report.document import ClusterBefore, Injection
from conclave.tools.terminal.view.log_view import LogLine, Tail
from conclave.tools.version import version_document

AROUND_MS: Final = (200.0, 2_000.0)
"""Milliseconds before and after a fault."""
LINES_MAX: Final = 200
"""For each node."""


class Logs:
    """Follows the log files of all nodes, from now on."""

    def __init__(self, paths: Mapping[str, str]) -> None:
        self._tails = {node: Tail(node, Path(path), from_end=True) for node, path in paths.items()}

    def around(
        self, injections: Iterable[Injection], began_at_ms: float
    ) -> dict[str, tuple[str, ...]]:
        """Return the lines written around faults, by node.

        Args:
            began_at_ms: when the load began, in milliseconds since the epoch.
        """
        faults = [began_at_ms + each.at_ms for each in injections if each.harmful]
        lines_of = {
            node: tuple(line.text for line in tail.poll() if _near(line, faults))[:LINES_MAX]
            for node, tail in self._tails.items()
        }
        return {node: lines for node, lines in lines_of.items() if lines}


def _near(line: LogLine, faults: Iterable[float]) -> bool:
    at_ms = line.moment.timestamp() * 1e3
    return any(-AROUND_MS[0] <= at_ms - fault <= AROUND_MS[1] for fault in faults)


def environment(status: StatusDocument | None) -> dict[str, Any]:
    """Return versions, processors, load and the settings of the cluster."""
    facts: dict[str, Any] = dict(version_document())
    del facts["schema"]
    facts["processors"] = os.cpu_count()
    facts["load"] = round(os.getloadavg()[0], 2)
    if status is not None:
        if "etcd_version" in status:
            facts["etcd"] = status["etcd_version"]
        facts |= {f"--{name}": value for name, value in status["settings"].items()}
    return facts


def cluster_before(status: StatusDocument) -> ClusterBefore:
    """Return what a replay needs to know about the start of a run."""
    members = {node["name"]: node["id"] for node in status["nodes"]}
    return ClusterBefore(members=members, leader=status["leader"], term=status["term"])


def engine_of(status: StatusDocument) -> Literal["conclave", "etcd"]:
    """Return the engine of the nodes."""
    return "etcd" if status["engine"] == "etcd" else "conclave"


def leader_loss_of(status: StatusDocument) -> Literal["fast", "etcd"]:
    """Return how the members replace a dead leader."""
    return "fast" if status["settings"]["leader-loss"] == "fast" else "etcd"
