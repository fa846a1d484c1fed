"""Finds the stored settings of a cluster, which are the defaults of its next start."""

from __future__ import annotations

from conclave.cluster.client.launch import with_absolute_directory
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.settings.config import ClusterConfig, Identity, load, paths_of, read_fallback


def stored_cluster(config: ClusterConfig) -> tuple[ClusterConfig, Identity] | None:
    """The last settings that worked, or those of a start in progress; None = a new cluster."""
    known = describe(config.name)
    if known.state == "running":
        fallback = read_fallback(path := known.directory / "cluster.json")
        return load(path, falls_back=fallback is not None and fallback.is_due)
    # Settings that an ephemeral cluster left behind when it was killed do not count.
    return None if config.ephemeral else load(paths_of(config).config)


def usual_size(name: str, directory: str, *, ephemeral: bool) -> int:
    """The number of nodes that a cluster has, or the default if it is new."""
    place = ClusterConfig(name=name, directory=directory, ephemeral=ephemeral)
    stored, _ = stored_cluster(with_absolute_directory(place)) or (place, None)
    return stored.nodes
