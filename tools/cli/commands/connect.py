"""`conclave connect`: give an external etcd a name, and observe it."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.external.options import FILE, external_options
from conclave.tools.cli.framework.chosen_cluster import DEFAULT, checked_name
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_cluster
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.cluster_options.backups import backup_options
from conclave.tools.settings.cluster_options.metrics import metrics_option
from conclave.tools.settings.cluster_options.repair import repair_option


@click.command(
    "connect", cls=Command, params=[*backup_options(), metrics_option(), repair_option()]
)
@click.argument("name", shell_complete=complete_cluster)
@external_options
@click.option("--target", type=FILE, help="Target file, instead of --endpoints.")
@click.option(
    "--allow-maintenance/--no-allow-maintenance",
    default=None,
    help="Permit writes of keys, compact, defrag, alarm disarm, transfer and, with --target, "
    "restart --rolling.",
)
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Accept the cluster's present data and members, after its revision went back or members "
    "were forced out.",
)
@pass_session
def connect_command(session: Session, /, name: str, **options: Any) -> None:
    """Give an external etcd the name NAME, and start a supervisor that observes it.

    Commands such as status, health and snapshot save then work with `-c NAME`. The supervisor
    writes nothing to the cluster. `down` and `rm` only disconnect.

    Without --endpoints and --target, a known NAME keeps its settings, and a new one uses
    ETCDCTL_ENDPOINTS. The password is never stored. Scheduled backups continue until
    --backup-every 0. If the cluster was restored with a new cluster ID, this command accepts it.
    """
    from conclave.tools.cli.external.connection import Connection, connected_lines

    if checked_name(name) == DEFAULT:
        raise Failure(
            f"an external etcd cannot be named {DEFAULT}",
            code=Exit.USAGE,
            cause="commands without -c would act on it",
            hint="use another name",
        )
    session.chosen = name
    connection = Connection(name)
    connection.open(options)
    status, warnings = connection.client.status(), connection.warnings
    document = {"schema": "conclave/connect.v1", "cluster": name, "warnings": warnings}
    session.done({**document, "status": status}, connected_lines(session, status))
    session.warn(warnings)
