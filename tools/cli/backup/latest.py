"""The word `latest` in place of a snapshot's path."""

from __future__ import annotations

from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.session import Session
from conclave.tools.settings.click_types import means_latest
from conclave.tools.terminal.view.table import printable


def chosen_file(session: Session, file: str) -> tuple[str, list[str]]:
    """The path that an argument stands for, and the warnings about that choice.

    Raises:
        BadRequest: the cluster has no backup.
    """
    if not means_latest(file):
        return file, []
    from conclave.cluster.operations.backups.catalogue import age_text, latest

    snapshot, warnings = latest(chosen_name(session))
    session.note(printable(f"latest is {snapshot['path']}; {age_text(snapshot)}"))
    return snapshot["path"], warnings
