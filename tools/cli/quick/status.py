"""The work of `conclave status`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from conclave.cluster.directories.known_clusters import ephemeral_directory
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.source import source_of
from conclave.tools.terminal.view.status_view import status_lines

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument


def status(session: Session, options: Mapping[str, Any]) -> Exit:
    """Print the status once, and return the exit code."""
    document = source_of(session, options).status()
    session.result(document, lines_of(session, document, wide=options["output"] == "wide"))
    return Exit.DONE if document["state"] == "READY" else Exit.DEGRADED


def lines_of(session: Session, document: StatusDocument, *, wide: bool) -> list[str]:
    """The status as text. The document does not tell whether the cluster is ephemeral."""
    is_ephemeral = ephemeral_directory(document["cluster"]) is not None
    return status_lines(document, session.out, wide=wide, is_ephemeral=is_ephemeral)
