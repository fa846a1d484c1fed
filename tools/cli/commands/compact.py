"""`conclave compact`: discard the old revisions of all keys."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.member_changes import connect_as, root_option
from conclave.tools.settings.click_types import whole_duration
from conclave.tools.terminal.progress_bar import WorkBar


@click.command("compact", cls=Command)
@click.argument("revision", type=click.IntRange(min=1), required=False)
@click.option(
    "--timeout",
    "timeout_ms",
    type=whole_duration,
    help="Maximum time to wait for the compaction.  [default: 2m without progress]",
)
@root_option
@pass_session
def compact_command(
    session: Session, revision: int | None, timeout_ms: int | None, user: str | None
) -> None:
    """Discard the history of all keys before REVISION, by default the latest revision.

    Current values are kept. Reads and watches of earlier revisions fail afterwards. To free the
    disk space, run `conclave defrag all` next.
    """
    client = connect_as(session, user, writes=True)
    with WorkBar("compacting", shown=session.draws):
        done = client.compact(revision, timeout_ms=timeout_ms)["revision"]
    document = {"schema": "conclave/compact.v1", "revision": done}
    session.done(document, [f"compacted revision {done}"])
