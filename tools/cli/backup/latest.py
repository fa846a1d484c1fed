"""The word `latest` in place of a snapshot's path."""

from __future__ import annotations

import os

import click

from conclave.cluster.model.backup import LATEST
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.session import Session
from conclave.tools.settings.click_types import PathType
from conclave.tools.terminal.view.table import printable


class SnapshotPath(PathType):
    """A path, or `latest`."""

    def convert(
        self,
        value: str | os.PathLike[str],
        param: click.Parameter | None,
        ctx: click.Context | None,
    ) -> str | bytes | os.PathLike[str]:
        """Check a path as click does."""
        return value if _means_latest(value) else super().convert(value, param, ctx)


def chosen_file(session: Session, file: str) -> tuple[str, list[str]]:
    """The path that an argument stands for, and the warnings about that choice.

    Raises:
        BadRequest: the cluster has no backup.
    """
    if not _means_latest(file):
        return file, []
    from conclave.cluster.operations.backups.catalogue import age_text, latest

    snapshot, warnings = latest(chosen_name(session))
    session.note(printable(f"latest is {snapshot['path']}; {age_text(snapshot)}"))
    return snapshot["path"], warnings


def _means_latest(file: object) -> bool:
    return file == LATEST and not os.path.lexists(LATEST)
