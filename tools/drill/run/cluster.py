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
from conclave.tools.drill.report.archive import standalone_reports
from conclave.tools.drill.run.kubernetes import plane_of
from conclave.tools.drill.run.requirements import require_kubernetes
from conclave.tools.scenario.plan.drill import ClusterPlan, Drill
from conclave.tools.scenario.plan.validate import validate_new_cluster
from conclave.tools.scenario.run.cluster import cluster_config, own_cluster
from conclave.tools.scenario.run.kube_programs import require_programs
from conclave.transport.claim import Claim, Claimed


@contextmanager
def open_cluster(
    drill: Drill, running: ClusterClient | None, on_progress: Callable[[str], None]
) -> Iterator[tuple[ClusterClient, Path]]:
    """Provide the cluster for a drill, and the folder for its reports.

    Args:
        running: the running cluster; None = start a new one.

    Raises:
        Conflict: another drill runs on the cluster.
        BadDrill: the drill cannot work on the cluster.
        NoSuchNode: the drill needs a service of a running cluster.
        NoProgram: this machine lacks a program of Kubernetes that the drill needs.
    """
    require_kubernetes(drill.services)
    require_programs(plane_of(drill), None if drill.cluster else running)
    if drill.cluster is None and running is not None:
        with lock_cluster(running) as folder:
            yield running, folder
        return
    config = cluster_config(
        drill.cluster or ClusterPlan(),
        unique_cluster_name(),
        judges_service=bool(drill.services or drill.kubernetes),
    )
    validate_new_cluster(drill, config)
    with own_cluster(config, on_progress) as client:
        yield client, standalone_reports()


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
