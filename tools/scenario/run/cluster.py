"""Starts a temporary cluster for a drill or a search, from the file's key `cluster`.

The settings under that key are the options of `conclave up`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager, suppress
from typing import cast

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.launch import launch
from conclave.cluster.model.document import Progress
from conclave.cluster.model.errors import BadRequest, ClusterError, NotRunning
from conclave.cluster.model.hints import Command, Hint
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.own_program import conclave_command
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import ClusterPlan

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
        # The options in the message: `--election-timeout` is the key `election-timeout`.
        named = [it for it in re.findall(r"--(\w[\w-]*)", error.message) if it in plan.settings]
        key = f"cluster.settings.{named[0]}" if named else "cluster"
        raise BadDrill(f"cluster: {error.message}", hint=error.advice, data={"key": key}) from error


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
    except ClusterError as error:
        error.advice = after_deletion(error.advice, config.name)
        raise
    finally:
        with suppress(NotRunning):
            client.down(wipe=True)


def after_deletion(hint: Hint, cluster: str | None = None) -> Hint:
    """Return what is left of a hint when its temporary cluster is gone. Pure.

    A command without a cluster would reach the user's own one. A hint that begins with such a
    command is dropped. After prose, which still helps, the command gets the placeholder `NAME`.
    """

    def is_lost(part: Command | str) -> bool:
        if isinstance(part, str) or part.method == "doctor":
            return False
        return part.lacks_cluster or (cluster is not None and part.cluster == cluster)

    if hint and is_lost(hint.parts[0]):
        return Hint()

    def without_cluster(each: Command) -> Command:
        if each.method == "doctor":  # it checks the machine too
            return each._replace(cluster=None)
        return each._replace(cluster="NAME") if is_lost(each) else each

    return hint.replacing(without_cluster)
