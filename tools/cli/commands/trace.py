"""`conclave trace`: the requests of services, merged by time with the cluster's faults."""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import partial
from math import inf

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import command
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_trace
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.recorded import directory_of
from conclave.tools.cli.trace_source import HOW_TO_TRACE, find_traces, traces_on_disk
from conclave.tools.settings.click_types import duration

LINES_BEFORE_FOLLOWING = 100


@click.command("trace", cls=Command)
@click.argument("services", metavar="[SERVICE]...", nargs=-1, shell_complete=complete_trace)
@click.option("-f", "--follow", is_flag=True, help="Stream new requests.")
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(0),
    help=f"Number of recent lines to show.  [default: all; {LINES_BEFORE_FOLLOWING} with -f]",
)
@click.option(
    "--since", type=duration, help="Show only requests newer than this duration, such as 5m."
)
@click.option("--close", is_flag=True, help="Close the endpoints of `conclave env --trace`.")
@pass_session
def trace_command(
    session: Session,
    services: tuple[str, ...],
    follow: bool,
    lines: int | None,
    since: float | None,
    close: bool,
) -> None:
    """Print the requests that services send to etcd and Kubernetes, even if the cluster is stopped.

    By default, all traces are shown. Faults, exits and elections appear between the requests.
    Repeated keep-alives are collapsed into one line. With --json, each record is one object, and
    nothing is collapsed.

    To record a program's requests, pass --trace to `service add`, `run`, `env` or `kube up`.
    """
    from conclave.tools.cli.trace_output import TraceOutput  # it loads a client of etcd

    client = connect(session)
    if close:
        close_traces(session, client, services)
        return
    directory = directory_of(client.name)
    paths = find_traces(session, client, directory, services)
    if not paths and not follow:
        raise Failure(
            f"cluster {client.name!r} has no traced services", code=Exit.CONFLICT, hint=HOW_TO_TRACE
        )
    if not paths:
        session.note(f"note: waiting for a traced service: {HOW_TO_TRACE.on(client.name)}")
    if follow and lines is None and since is None:
        lines = LINES_BEFORE_FOLLOWING
    with TraceOutput(session, client, directory, paths) as output:
        output.print_past(-inf if since is None else time.time() * 1e3 - since, lines)
        if follow:
            output.follow(dict if services else partial(traces_on_disk, directory))


def close_traces(session: Session, client: ClusterClient, names: Sequence[str]) -> None:
    """Close the taps of programs and containers that conclave does not start.

    Raises:
        ClusterError, Failure: a name has no such tap.
    """
    if not names:
        raise click.UsageError("--close requires the NAME from `conclave env --trace NAME`")
    found = client.traces(names)
    if found["untraced"]:
        raise Failure(f"{found['untraced'][0]} has no open endpoints", code=Exit.CONFLICT)
    for name in found["paths"]:
        try:
            client.trace_close(name)
        except Conflict as error:
            raise Failure(
                f"{name} is a service, so its endpoints stay open while it exists",
                code=Exit.CONFLICT,
                hint=command("service.rm", "NAME"),
            ) from error
    closed = list(found["paths"])
    lines = [f"closed the endpoints of {name}; its trace is kept" for name in closed]
    session.done({"schema": "conclave/trace-close.v1", "closed": closed}, lines)
