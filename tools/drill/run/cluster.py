"""The cluster that a drill runs on: the running one, or a new one that is deleted afterwards.

Only one drill at a time runs on a cluster. The settings of a new cluster are the options of
`conclave up`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import cast

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.launch import launch
from conclave.cluster.host.reports import DRILLS, LOCK
from conclave.cluster.model.document import Progress
from conclave.cluster.model.errors import BadRequest, Conflict, NotRunning
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.drill import ClusterPlan, Drill
from conclave.tools.drill.plan.validate import validate_new_cluster
from conclave.tools.drill.report.archive import standalone_reports
from conclave.tools.drill.run.kubernetes import plane_of, require_programs
from conclave.tools.drill.run.requirements import require_kubernetes
from conclave.tools.own_program import conclave_command
from conclave.transport.claim import Claim, Claimed

CALL_MS = 30_000
LAUNCH_S = 120.0
"""Ends a launch that hangs."""


def cluster_config(plan: ClusterPlan, name: str, *, judges_service: bool = False) -> ClusterConfig:
    """Return the configuration of the cluster that a drill asks for.

    Args:
        judges_service: the cluster loses its leaders as a real etcd does, unless the plan says
            otherwise. The services' users then lose what they would lose in production.

    Raises:
        BadDrill: `conclave up` does not have an option, or refuses its value.
    """
    # Imported here, because only the command `up` knows how its options are written.
    from conclave.tools.settings.cluster_options.config import config_from

    arguments = ["--nodes", str(plan.nodes), "--ephemeral", "--ports", "auto"]
    usual = {"leader-loss": "etcd"} if judges_service else {}
    if usual and "election-timeout" in plan.settings:
        usual["heartbeat-interval"] = "50ms"  # else a short timeout of the plan would be refused
    for option, value in {**usual, **plan.settings}.items():
        flags = {"true": [f"--{option}"], "false": [f"--no-{option}"]}
        arguments += flags.get(value, [f"--{option}", value])
    try:
        return config_from(name, arguments)
    except BadRequest as error:
        named = [it for it in re.findall(r"--(\w[\w-]*)", error.message) if it in plan.settings]
        key = f"cluster.settings.{named[0]}" if named else "cluster"
        raise BadDrill(f"cluster: {error.message}", hint=error.hint, data={"key": key}) from error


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
def own_cluster(
    config: ClusterConfig, on_progress: Callable[[str], None], timeout_ms: int | None = None
) -> Iterator[ClusterClient]:
    """Start a cluster, and delete it at the end. Its supervisor also ends with this process.

    Args:
        timeout_ms: time limit of each command.
    """
    client = ClusterClient(config.name, timeout_ms=timeout_ms)
    try:
        steps = launch(config, idle_s=LAUNCH_S, owner=os.getpid(), conclave=conclave_command())
        # Close the generator here, so that an interrupted launch is undone at once.
        with closing(cast("Generator[Progress]", steps)):
            for progress in steps:
                if progress["phase"] == "ready":
                    on_progress(f"{config.nodes} nodes up in {progress['ms'] / 1e3:.2f} s")
        yield client
    finally:
        with suppress(NotRunning):
            client.down(wipe=True)


@contextmanager
def lock_cluster(client: ClusterClient) -> Iterator[Path]:
    """Keep other drills off a running cluster. Yields the folder for its reports.

    Raises:
        Conflict: another drill is running.
    """
    folder = Path(client.status()["directory"], DRILLS)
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
