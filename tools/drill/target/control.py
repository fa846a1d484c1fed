"""Takes control of a target (an etcd that others run) for a drill: starts a supervisor for its
members. That supervisor ends with this process."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import Permission
from conclave.cluster.engine.external.description import Secrets
from conclave.cluster.engine.target import TargetCluster, TargetMember
from conclave.cluster.process.attendant import Outside
from conclave.cluster.settings.config import ANY_PORTS
from conclave.tools.drill.report.archive import standalone_reports
from conclave.tools.drill.run.cluster import lock_cluster, unique_cluster_name
from conclave.tools.drill.target.commands import commands_of, shell_of, start_timeout_s
from conclave.tools.drill.target.file import Target
from conclave.tools.drill.target.machines import machines_of
from conclave.tools.drill.target.preset import OF_PROCESS
from conclave.tools.drill.target.room import allowance_bytes
from conclave.tools.drill.target.survey import LiveMember, client_files, login_of
from conclave.tools.drill.target.trial import Trial
from conclave.tools.scenario.run.cluster import own_cluster

COMMAND_MS: Final = 120_000
"""Time limit of a step, besides the time in which a member may start."""


@contextmanager
def controlled(
    target: Target,
    members: Sequence[LiveMember],
    trials: Sequence[Trial],
    permission: Permission,
    on_progress: Callable[[str], None],
) -> Iterator[tuple[ClusterClient, Path]]:
    """Provide the supervisor of a target, and the folder for reports.

    Args:
        members: what `survey` has found.
        trials: the harmless tests of the commands. The supervisor gets only those that passed.
        permission: what the user has agreed to.

    Raises:
        StartFailed: the members could not be controlled.
        Unsafe: another drill runs there.
    """
    login, allowance = login_of(target), allowance_bytes(members)
    cluster = TargetCluster(
        cluster_id=members[0].cluster,
        members=tuple(
            _member(target, member, trial, allowance)
            for member, trial in zip(members, trials, strict=True)
        ),
        tls=client_files(target),
        user=login[0] if login else "",
        permission=permission,
    )
    config = replace(cluster.config(unique_cluster_name()), ephemeral=True, port_base=ANY_PORTS)
    start_s = max(member.process.start_timeout_s for member in cluster.members)
    password = login[1] if login else ""
    with (
        Secrets(password=password, machines=machines_of(target, trials, password)).passed(),
        own_cluster(config, on_progress, COMMAND_MS + round(1e3 * start_s)) as client,
        lock_cluster(client),  # a drill of the dashboard or of another terminal was not agreed to
    ):
        yield client, standalone_reports()


def _member(target: Target, member: LiveMember, trial: Trial, allowance: int) -> TargetMember:
    written, shell = commands_of(target, member.name), shell_of(target.members[member.name])
    commands = {action: written[action] for action in trial.actions}
    process = Outside(
        shell=shell,
        check=written["check"],
        start_timeout_s=start_timeout_s(target, member.name),
        reason=trial.obstacle,
        **{action: commands.get(action, "") for action in OF_PROCESS},
    )
    cut, restore = commands.get("cut"), commands.get("restore")
    return TargetMember(
        name=member.name,
        id=member.id,
        endpoint=member.endpoint,
        learner=member.learner,
        database_bytes_max=member.database_bytes + allowance,
        process=process,
        network=Outside(shell=shell, check=":", pause=cut, resume=restore)
        if cut and restore
        else None,
    )
