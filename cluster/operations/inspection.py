"""Reads the records and files of operations for a command's message."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.operations.entry import Operations
from conclave.cluster.operations.members.change import Changes
from conclave.cluster.operations.stores import aside, intent
from conclave.cluster.settings.config import ClusterPaths, load


class SetAside(NamedTuple):
    """A directory with old stores."""

    place: Path
    size_bytes: int
    lacking: list[str]
    """The nodes that have no store since these were taken. They may be the only copy of writes."""


def stores_set_aside(data: Path) -> list[SetAside]:
    """Those of the cluster with this data directory."""
    paths, taken = ClusterPaths(data.absolute(), Path()), None
    with suppress(ClusterError, OSError):  # the sizes need no `cluster.json`
        taken = (stored := load(paths.config)) and aside.taken_disks(paths, stored[1])
    return [
        SetAside(place, size, sorted(taken.nodes) if taken and taken.place == place else [])
        for place, size in aside.sizes(paths).items()
    ]


def unfinished_changes(name: str) -> list[str]:
    """The membership changes that the next start of a stopped cluster completes."""
    known = describe(name)
    with suppress(ClusterError, OSError):
        changes = Changes(ClusterPaths(known.directory, known.socket.parent))
        return list(map(str, changes.by_node.values()))
    return []


def unfinished_replacement(name: str) -> str:
    """The recovery or the restore that the next start of a stopped cluster completes; "" = none."""
    committed = intent.pending(ClusterPaths(describe(name).directory, Path()))
    return committed.result["operation"] if committed and committed.result else ""


def unsaved_writes(name: str) -> str:
    """Have the changes of a cluster saved, and say what its backups still lack; "" = nothing."""
    data = describe(name).directory
    with suppress(ClusterError, OSError):
        if (stored := load(data / "cluster.json")) and stored[0].backup_every_ms:
            from conclave.cluster.operations.changes.shortfall import shortfall_of  # few need it

            Operations(ClusterClient(name)).flush_changes()
            return shortfall_of(data, stored[0].backup_to).note
    return ""
