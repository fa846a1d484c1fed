"""`conclave version`: versions of conclave, the etcd API and Python."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.version import version_document, version_lines


@click.command("version", cls=Command)
@pass_session
def version_command(session: Session) -> None:
    """Print the versions of conclave, the etcd API and Python."""
    session.result(version_document(), version_lines())
