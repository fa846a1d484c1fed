"""Recent figures of the cluster: one sample per second, for 15 minutes.

Views store nothing themselves, so all of them show the same history. Samples are stored as JSON
lines, about half a kilobyte each for three nodes.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable

from conclave.cluster.model.document import NodeDocument, Sample, SampledNode, StatusDocument

EVERY_S = 1.0
KEPT = 900


class Trend:
    """The samples, oldest first."""

    def __init__(self) -> None:
        self._lines: deque[tuple[float, bytes]] = deque(maxlen=KEPT)

    def add(self, status: StatusDocument) -> None:
        """Add a sample."""
        line = json.dumps(sample_of(status), separators=(",", ":")).encode() + b"\n"
        self._lines.append((status["uptime_ms"], line))

    def since(self, t_ms: float) -> bytes:
        """Samples taken after a moment."""
        return b"".join(line for taken_ms, line in self._lines if taken_ms > t_ms)


def sample_of(status: StatusDocument) -> Sample:
    """The part of a status that charts need."""
    return {
        "t_ms": status["uptime_ms"],
        "state": status["state"],
        "leader": status["leader"],
        "term": status["term"],
        "commit": status["commit"],
        "nodes": _nodes(status["nodes"]),
        "links": _links(status),
    }


def _links(status: StatusDocument) -> dict[str, tuple[float, float]]:
    """The measured links between nodes."""
    names = {node["name"] for node in status["nodes"]}
    links = {}
    for link in status["links"]:
        p50_ms, p99_ms = link["p50_ms"], link["p99_ms"]
        if link["to"] in names and p50_ms is not None and p99_ms is not None:
            links[f"{link['from']}:{link['to']}"] = (p50_ms, p99_ms)
    return links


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
