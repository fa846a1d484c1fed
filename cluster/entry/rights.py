"""Tries the destination of a cluster's scheduled backups before its start, as the caller."""

from __future__ import annotations

from typing import TYPE_CHECKING

from conclave.cluster.client.launch import with_absolute_directory
from conclave.cluster.directories.known_clusters import describe

if TYPE_CHECKING:
    from conclave.cluster.settings.config import ClusterConfig


def try_backups(config: ClusterConfig, *, reconnects: bool = False) -> list[str]:
    """As `check_rights`, for the settings of a launch. A running cluster gets a new schedule from
    `reconfigure`, which tries it, unless its supervisor `reconnects`."""
    if not config.backup_every_ms:
        return []
    from conclave.cluster.backups.rights import check_rights  # few clusters need it
    from conclave.cluster.settings.config import load, paths_of

    config = with_absolute_directory(config)
    stored, _ = load(paths_of(config).config) or (None, None)
    is_running = describe(config.name).state == "running"
    if is_running and config.begins_backups(stored) and not reconnects:
        return []
    return check_rights(config, stored, is_running=is_running)
