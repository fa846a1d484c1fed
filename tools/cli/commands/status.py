"""`conclave status`: the state of the cluster and its nodes."""

from __future__ import annotations

import sys
import time
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.hints import command, then
from conclave.tools.cli.external.options import external_options
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, encode
from conclave.tools.cli.quick import EXTERNAL
from conclave.tools.cli.quick.status import lines_of, status
from conclave.tools.settings.click_types import duration

if TYPE_CHECKING:
    from conclave.cluster.client.client import ClusterClient
    from conclave.cluster.model.document import StatusDocument


@click.command("status", cls=Command)
@click.option(
    "-w",
    "--watch",
    type=duration,
    is_flag=False,
    flag_value="1s",
    metavar="[INTERVAL]",
    help="Refresh every second, or at an interval such as 5s.",
)
@click.option(
    "-o",
    "--output",
    type=click.Choice(["table", "wide"]),
    default="table",
    help="Output format. wide adds each node's term and leader, and a table of links.",
)
@external_options
@click.pass_context
def status_command(ctx: click.Context, /, **options: Any) -> None:
    """Show the state of the cluster and its nodes.

    The exit code is 0 if the cluster is serving requests (READY), and 6 if it is unavailable. To
    also detect a degraded cluster, use `conclave health`.

    The table has these columns, among others. `-` means unknown or not applicable. A narrow
    terminal hides the less important ones; piped output has all of them.

    \b
    ROLE           Raft role, such as leader, follower or learner
    STATE          Process state; uppercase states need attention
    HEALTH         healthy, degraded or unavailable
    TERM, LEADER   The node's view of the term and the leader (-o wide)
    APPLIED        Index of the last log entry that the node applied
    LAG            Committed entries that the node has not applied yet
    HEARTBEAT AGE  Time since the last heartbeat from the leader
    RTT            Heartbeat latency and loss; for the leader, its worst link
    FSYNC p99      99th percentile of disk sync latency
    CPU, RSS       Percentage of one core, and resident memory
    DB SIZE/QUOTA  Size of the database, and its quota
    VERSION        Version of etcd that the node reports to clients
    CLIENT         Address that clients connect to
    FAULTS         Active faults and alarms
    """
    session = ctx.ensure_object(Session)
    if (watch := options["watch"]) is not None:
        if any(options[name] is not None for name in EXTERNAL):
            raise Failure(
                "--watch requires a supervisor, and --endpoints takes a single look",
                code=Exit.USAGE,
                hint=then(
                    command("connect", "NAME", endpoints="URL"),
                    command("status", c="NAME", watch=True),
                ),
            )
        watch_status(session, connect(session), watch / 1_000, wide=options["output"] == "wide")
    ctx.exit(status(session, options))


def watch_status(session: Session, client: ClusterClient, every_s: float, wide: bool) -> None:
    """Print the status until interrupted; on a terminal, always in the same place."""
    in_place = sys.stdout.isatty() and not session.json
    if in_place:
        session.redraw([])
    while True:
        show_once(session, client.status(), wide, in_place)
        time.sleep(every_s)


def show_once(session: Session, document: StatusDocument, wide: bool, in_place: bool) -> None:
    if session.json:
        session.line(encode(document))
        return
    lines = [*lines_of(session, document, wide=wide), ""]
    if in_place:
        session.redraw(lines)
    else:
        session.line("\n".join(lines))
