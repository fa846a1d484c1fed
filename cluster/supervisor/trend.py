"""Recent figures of the cluster: one sample per second, for 15 minutes.

Views store nothing themselves, so all of them show the same history. Samples are stored as JSON
lines, about half a kilobyte each for three nodes.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable

from conclave.cluster.model.document import NodeDocument, Sample, SampledNode, StatusDocument
from conclave.cluster.supervisor.table import Table
from conclave.node.metrics.status_page import Window

EVERY_S = 1.0
KEPT = 900


class Trend:
    """The samples, oldest first."""

    def __init__(self) -> None:
        self._lines: deque[tuple[float, bytes]] = deque(maxlen=KEPT)
        self._windows: dict[tuple[str, int], Window] = {}

    def add(self, status: StatusDocument, nodes: Table) -> None:
        """Add a sample. The nodes' pages supply the round trips since the previous one."""
        windows = {
            (node.name, peer): window
            for node in nodes
            for peer, window in node.page.windows().items()
        }
        links = {}
        for (name, peer), window in windows.items():
            measured = window.since(self._windows.get((name, peer)))
            other = nodes.name_of(peer)
            if measured is not None and other is not None:
                links[f"{name}:{other}"] = (round(measured[0], 3), round(measured[1], 3))
        self._windows = windows
        line = json.dumps(sample_of(status, links), separators=(",", ":")).encode() + b"\n"
        self._lines.append((status["uptime_ms"], line))

    def since(self, t_ms: float) -> bytes:
        """Samples taken after a moment."""
        return b"".join(line for taken_ms, line in self._lines if taken_ms > t_ms)


def sample_of(status: StatusDocument, links: dict[str, tuple[float, float]]) -> Sample:
    """The part of a status that charts need."""
    return {
        "t_ms": status["uptime_ms"],
        "state": status["state"],
        "leader": status["leader"],
        "term": status["term"],
        "commit": status["commit"],
        "nodes": _nodes(status["nodes"]),
        "links": links,
    }


def _nodes(nodes: Iterable[NodeDocument]) -> dict[str, SampledNode]:
    return {
        node["name"]: {
            "state": node["state"],
            "role": node["role"],
            "applied": node["applied"],
            "write_p50_ms": node["write_p50_ms"],
            "write_p99_ms": node["write_p99_ms"],
            "fsync_p99_ms": node["fsync_p99_ms"],
            "cpu_percent": node["cpu_percent"],
            "rss_bytes": node["rss_bytes"],
        }
        for node in nodes
    }
