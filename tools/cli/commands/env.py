"""`conclave env`: environment variables for etcdctl and scripts."""

from __future__ import annotations

import os

import click

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.settings.variables import (
    CLUSTER_VARIABLES,
    TLS_VARIABLES,
    cluster_variables,
    elsewhere_variables,
)
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.tls_options import warn_about_byte_order_marks
from conclave.tools.cli.shell_variables import (
    VariablesCommand,
    export_line,
    shell_option,
    unset_line,
    unset_option,
)
from conclave.transport.tcp_socket import ANY_ADDRESS

PLACES = ("host", "container", "network")
"""Values of `--for`: this machine, a container on it, or another machine."""
NOWHERE = {"ETCDCTL_ENDPOINTS": "127.0.0.1:0", "CONCLAVE_SOCKET": "/dev/null/no-cluster"}
"""The variables that are printed after a failure. Nothing can listen at these addresses. Without
endpoints, etcdctl would use port 2379 of this machine."""


@click.command(
    "env",
    cls=VariablesCommand,
    nowhere=NOWHERE,
    short_help="Print environment variables for etcdctl and scripts.",
)
@shell_option
@unset_option
@click.option(
    "--for",
    "place",
    type=click.Choice(PLACES),
    default=PLACES[0],
    show_default=True,
    help="Where the program runs that gets the variables.",
)
@pass_session
def env_command(session: Session, shell: str, unset: bool, place: str) -> None:
    """Print environment variables of the cluster, for eval "$(conclave env)"."""
    if unset:
        names = [*CLUSTER_VARIABLES, *TLS_VARIABLES]
        lines = [unset_line(name, shell) for name in names]
        session.source({"schema": "conclave/env.v1", "unset": names}, lines)
        return
    status = connect(session).status()
    warn_about_byte_order_marks(session, status)
    if place == "host":
        variables = cluster_variables(status)
    else:
        variables = elsewhere_variables(
            status, _engine_host(status) if place == "container" else ""
        )
    reach = status.get("reach")
    if place == "network" and reach and reach["open_to"] == "containers":
        session.note("note: other machines are refused; for them: conclave up --listen ADDRESS")
    lines = [export_line(*pair, shell) for pair in variables.items()]
    # TLS variables of another cluster would keep etcdctl from connecting to this one.
    left = [name for name in TLS_VARIABLES if name in os.environ and name not in variables]
    lines += [unset_line(name, shell) for name in left]
    session.source({"schema": "conclave/env.v1", "variables": variables}, lines)


def _engine_host(status: StatusDocument) -> str:
    """The host name by which containers reach this machine; "" = use the advertised address."""
    reach = status.get("reach")
    if not reach or reach.get("advertise") or set(reach["listen"]).isdisjoint(ANY_ADDRESS):
        return ""
    import asyncio

    from conclave.cluster.services.container import name_of_this_machine

    return asyncio.run(name_of_this_machine(os.environ))
