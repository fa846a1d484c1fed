"""`conclave events`: events of the cluster, such as exits and elections."""

from __future__ import annotations

from collections.abc import Iterable

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import Event
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_event_type
from conclave.tools.cli.framework.session import Session, encode
from conclave.tools.cli.recorded import moment_before, recorded_events
from conclave.tools.settings.click_types import duration
from conclave.tools.terminal.view.event_view import event_line, wanted


@click.command("events", cls=Command)
@click.option("-f", "--follow", is_flag=True, help="Stream new events as they occur.")
@click.option(
    "--since", type=duration, help="Only show events newer than this duration, such as 5m."
)
@click.option(
    "--after",
    type=click.IntRange(0),
    default=0,
    metavar="SEQ",
    help="Only show events after this sequence number.",
)
@click.option(
    "--type",
    "types",
    multiple=True,
    metavar="TYPE",
    shell_complete=complete_event_type,
    help="Only show this event type, such as leader.elected or 'node.*'. Can be repeated.",
)
@click.option("-n", "--lines", type=click.IntRange(1), help="Number of recent events to show.")
@click.pass_context
def events_command(
    ctx: click.Context,
    follow: bool,
    since: float | None,
    after: int,
    types: tuple[str, ...],
    lines: int | None,
) -> None:
    """Print cluster events, oldest first. Also works when the cluster is stopped."""
    session = ctx.ensure_object(Session)
    moment = moment_before(since)
    name = chosen_name(session)
    past = [event for event in recorded_events(name) if event["seq"] > after]
    chosen = [event for event in past if wanted(event, types, moment)]
    show_events(session, chosen[-lines:] if lines else chosen)
    if follow:
        newest = past[-1]["seq"] if past else after
        coming = ClusterClient(name).events(since=newest, follow=True)
        show_events(session, (event for event in coming if wanted(event, types, moment)))


def show_events(session: Session, events: Iterable[Event]) -> None:
    """Print a line per event. The status at the start of a followed stream is for programs only."""
    paint = session.out
    for event in events:
        if session.json:
            session.line(encode(event))
        elif "seq" in event and event.get("type") != "snapshot":
            session.line(event_line(event, paint))
