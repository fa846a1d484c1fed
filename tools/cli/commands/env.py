"""`conclave env`: environment variables for etcdctl and scripts."""

from __future__ import annotations

import os

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.hints import command
from conclave.cluster.settings.variables import (
    CLUSTER_VARIABLES,
    NO_CLUSTER,
    TLS_VARIABLES,
    client_variables,
    cluster_variables,
    elsewhere_variables,
)
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.completion import complete_trace
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.tls_options import warn_about_byte_order_marks
from conclave.tools.cli.own_tap import ENDPOINTS, TRACED, through_own_tap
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


@click.command(
    "env",
    cls=VariablesCommand,
    nowhere=NO_CLUSTER,
)
@shell_option
@unset_option
@click.option(
    "--for",
    "place",
    type=click.Choice(PLACES),
    default=PLACES[0],
    show_default=True,
    help="Where the client runs: on this host, in a container, or on another machine.",
)
@click.option(
    "--trace",
    metavar="NAME",
    shell_complete=complete_trace,
    help="Print endpoints that record requests for `conclave trace NAME`.",
)
@pass_session
def env_command(session: Session, shell: str, unset: bool, place: str, trace: str | None) -> None:
    """Print the cluster's environment variables. Use as: eval "$(conclave env)"

    ETCDCTL_ENDPOINTS has the client endpoints. CONCLAVE_SOCKET has the path of the management
    socket, which serves the status, the health and the commands over HTTP.

    Endpoints opened by --trace stay open until you run `conclave trace NAME --close`. Endpoints for
    this host also close when the cluster stops.
    """
    if trace is not None and place == "network":
        raise click.UsageError("--trace supports only programs and containers on this machine")
    # A shell may still have the endpoints of an earlier --trace.
    stale = {ENDPOINTS} & {*os.environ} if not {"CONCLAVE_SERVICE", TRACED} & {*os.environ} else ()
    if unset:
        names = [*CLUSTER_VARIABLES, *TLS_VARIABLES, *stale]
        lines = [unset_line(name, shell) for name in names]
        session.source({"schema": "conclave/env.v1", "unset": names}, lines)
        return
    client = connect(session)
    status = client.status()
    warn_about_byte_order_marks(session, status)
    if place == "host":
        variables = cluster_variables(through_own_tap(status))
    else:
        variables = elsewhere_variables(
            status, _engine_host(status) if place == "container" else ""
        )
    if trace is not None:
        variables |= _tap_variables(client, status, trace, containers=place == "container")
    elif stale and place == "host":
        variables[ENDPOINTS] = variables["ETCDCTL_ENDPOINTS"]
    reach = status["reach"]
    if place == "network" and reach and reach["open_to"] == "containers":
        allow = command("up", listen="ADDRESS").on(client.name)
        session.note(
            f"note: the cluster refuses connections from other machines; to allow them: {allow}"
        )
    lines = [export_line(*pair, shell) for pair in variables.items()]
    # TLS variables of another cluster would keep etcdctl from connecting to this one.
    left = [name for name in TLS_VARIABLES if name in os.environ and name not in variables]
    lines += [unset_line(name, shell) for name in left]
    session.source({"schema": "conclave/env.v1", "variables": variables}, lines)


def _tap_variables(
    client: ClusterClient, status: StatusDocument, name: str, *, containers: bool
) -> dict[str, str]:
    """Open a tap, unless it is open, and return its variables."""
    variables: dict[str, str] = client.trace_open(name, containers=containers)["variables"]
    if containers and (host := _engine_host(status)):
        scheme = "https://" if status["tls"] else ""
        ports = (each.rpartition(":")[2] for each in variables[ENDPOINTS].split(","))
        endpoints = [f"{scheme}{host}:{port}" for port in ports]
        variables |= client_variables(endpoints, None) | {ENDPOINTS: ",".join(endpoints)}
    return variables


def _engine_host(status: StatusDocument) -> str:
    """The host name by which containers reach this machine; "" = use the advertised address."""
    reach = status["reach"]
    if not reach or reach["advertise"] or set(reach["listen"]).isdisjoint(ANY_ADDRESS):
        return ""
    import asyncio

    from conclave.cluster.services.container import name_of_this_machine

    return asyncio.run(name_of_this_machine(os.environ))
