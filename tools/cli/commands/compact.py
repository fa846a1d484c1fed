"""`conclave compact`: discard the old revisions of all keys."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.member_changes import root_login, root_option
from conclave.tools.settings.click_types import whole_duration


@click.command("compact", cls=Command)
@click.argument("revision", type=click.IntRange(min=1), required=False)
@click.option(
    "--timeout",
    "timeout_ms",
    type=whole_duration,
    default="2m",
    show_default=True,
    help="Maximum time to wait for the compaction.",
)
@root_option
@pass_session
def compact_command(
    session: Session, revision: int | None, timeout_ms: int, user: str | None
) -> None:
    """Discard the history of all keys before REVISION, by default the latest revision.

    Current values are kept. Reads and watches of earlier revisions fail afterwards. To free the
    disk space, run `conclave defrag followers leader` next.
    """
    done = connect(session).compact_to(revision, timeout_ms=timeout_ms, login=root_login(user))
    document = {"schema": "conclave/compact.v1", "revision": done}
    session.done(document, [f"compacted revision {done}"])
