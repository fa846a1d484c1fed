"""Reads the records and files of operations for a command's message."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import (
    describe,
    guards_writes,
    is_ephemeral,
    stored_capabilities,
)
from conclave.cluster.directories.removal import is_half_wiped
from conclave.cluster.members.changes.change import Changes
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.resources import aside
from conclave.cluster.settings.config import ClusterPaths, load
from conclave.cluster.stores import intent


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


def unsaved_writes(name: str) -> str | None:
    """Have the changes of a cluster saved, and say what its backups still lack; None = nothing."""
    from conclave.cluster.backups import shortfall

    data = describe(name).directory
    if not (location := shortfall.scheduled_location(data)) or _has_saved_all(name):
        return None
    return shortfall.own_shortfall(data, location).note


def prepare_wipe(name: str, *, allow_data_loss: bool) -> None:
    """Check that the backups of a cluster have its writes, and keep how far it has come. A
    supervisor does both again when it is told to wipe, unless it hangs.

    Raises:
        Conflict: they lack some.
    """
    from conclave.cluster.backups import shortfall, wipe

    data = (known := describe(name)).directory
    is_guarded = guards_writes(known) and not allow_data_loss
    location = shortfall.scheduled_location(data) if is_guarded else None
    is_running = known.state == "running"
    has_stores = stored_capabilities(known).runs_members and not is_running
    stored = wipe.stored_revision(data) if has_stores else None
    if not (is_ephemeral(known) or is_half_wiped(data)):
        shortfall.remember_shortfall(name, data, stored or 0)
    if location and not is_running:
        wipe.check_stopped(name, data, location, stored)
    elif location and not _has_saved_all(name):
        wipe.check_running(name, data, location)


def _has_saved_all(name: str) -> bool:
    with suppress(ClusterError):
        return bool(ClusterClient(name).call("snapshot.flush")["saved"])
    return False
