"""Reads the logs and events of a cluster from its files, also while it is stopped."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

from conclave.cluster.client.client import known_clusters
from conclave.cluster.host import exit_message
from conclave.cluster.host.event import read_events
from conclave.cluster.host.places import runtime_root
from conclave.cluster.model.document import Event
from conclave.cluster.model.names import NAME
from conclave.cluster.settings.config import ClusterPaths
from conclave.tools.cli.framework.errors import absence_failure


def directory_of(name: str) -> Path:
    """The data directory of a cluster, running or not.

    Raises:
        Failure: there is no such cluster.
    """
    for cluster in known_clusters():
        if cluster.name == name:
            return cluster.directory
    ended = exit_message.read(runtime_root() / name)
    raise absence_failure(name, f"its supervisor exited: {ended}" if ended else "")


def paths_of(name: str) -> ClusterPaths:
    """The files of a cluster, running or not. Raises as `directory_of`."""
    return ClusterPaths(directory_of(name), runtime_root() / name)


def is_name(selector: str) -> bool:
    """Whether a selector is the name of a node or service. Only a supervisor resolves others."""
    from conclave.cluster.model.selector import WORDS  # few commands need it

    return bool(NAME.fullmatch(selector)) and selector not in WORDS


def moment_before(since_ms: float | None) -> datetime | None:
    """The time that is `--since` ago."""
    return None if since_ms is None else datetime.now(UTC) - timedelta(milliseconds=since_ms)


def recorded_events(name: str) -> Iterator[Event]:
    """All events of a cluster, also of earlier runs.

    Raises:
        Failure: there is no such cluster.
    """
    return read_events(directory_of(name) / "events.jsonl")
