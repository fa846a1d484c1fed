"""The cluster that a drill runs on: the running one, or a new one that is deleted afterwards.

Only one drill at a time runs on a cluster.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.lock import check_may_change
from conclave.cluster.host.reports import DRILLS, LOCK
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.external import check_may_drill
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.drill.report.archive import standalone_reports
from conclave.tools.scenario.plan.drill import ClusterPlan, Drill
from conclave.tools.scenario.run.cluster import cluster_config, own_cluster
from conclave.transport.claim import Claim, Claimed


def new_cluster(drill: Drill, nodes: int | None = None) -> ClusterConfig:
    """Return the configuration of a drill's own cluster.

    Args:
        nodes: its size, unless the drill has the key `cluster`.

    Raises:
        BadDrill: the settings under that key are invalid.
    """
    return cluster_config(
        drill.cluster or (ClusterPlan(nodes=nodes) if nodes else ClusterPlan()),
        unique_cluster_name(),
        judges_service=bool(drill.services or drill.kubernetes),
    )


@contextmanager
def open_cluster(
    cluster: ClusterClient | ClusterConfig, on_progress: Callable[[str], None]
) -> Iterator[tuple[ClusterClient, Path]]:
    """Lock a running cluster, or start a new one. Yields it with the folder for its reports.

    Raises:
        Conflict: another drill runs on the cluster.
        StartFailed: the new cluster did not start.
    """
    if isinstance(cluster, ClusterConfig):
        with own_cluster(cluster, on_progress) as client:
            yield client, standalone_reports()
    else:
        with lock_cluster(cluster) as folder:
            yield cluster, folder


@contextmanager
def lock_cluster(client: ClusterClient) -> Iterator[Path]:
    """Keep other drills off a running cluster. Yields the folder for its reports.

    Raises:
        Conflict: another drill is running.
        BadRequest: it is a connected cluster.
    """
    status = client.status()
    check_may_drill(status)
    folder = Path(status["directory"], DRILLS)
    check_may_change(folder)
    folder.mkdir(exist_ok=True, mode=0o700)
    try:
        claim = Claim(str(folder / LOCK))
    except Claimed as error:
        raise Conflict(
            f"another drill is running on cluster {client.name!r} (process {error.holder})",
            hint="wait for that drill to finish: a cluster runs one drill at a time",
        ) from error
    try:
        yield folder
    finally:
        claim.close()


def unique_cluster_name() -> str:
    """Return a cluster name that no other drill of this host uses."""
    return f"drill-{os.getpid()}"


def is_temporary(cluster: str) -> bool:
    """Return whether this process has started a cluster for its drills, and deletes it again."""
    return cluster == unique_cluster_name()
