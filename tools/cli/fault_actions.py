"""The `--for` option of commands that inject faults, and their result.

A fault has an id. It ends after `--for`, by `conclave heal`, or with the supervisor. The end of the
command that injected it changes nothing.
"""

from __future__ import annotations

from typing import Any, cast

import click

from conclave.cluster.model.document import FaultsChanged
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.session import Session
from conclave.tools.settings.click_types import whole_duration
from conclave.tools.terminal.view.fault_view import changed_lines

for_option = click.option(
    "--for", "for_ms", type=whole_duration, help="Remove the fault after this duration."
)


def change_faults(session: Session, command: str, **params: Any) -> None:
    """Run a management command, and print the affected nodes and the faults that it injected or
    ended."""
    changed = cast(FaultsChanged, connect(session).call(command, **params))
    document = {"schema": f"conclave/{command}.v1", **changed}
    session.done(document, changed_lines(command, changed))
    if "warning" in changed:
        session.note(f"{session.err('warning:', 'yellow', 'bold')} {changed['warning']}")
