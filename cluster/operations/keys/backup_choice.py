"""Chooses the scheduled backup for a restore of keys."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.operations.backups import catalogue
from conclave.cluster.operations.keys.request import Request
from conclave.cluster.operations.keys.sources import Compacted


def latest(status: StatusDocument | None) -> tuple[str, list[str]]:
    """The path for `latest`, and the warnings about that choice.

    Raises:
        BadRequest: there is no such backup.
    """
    if status is None:
        raise BadRequest(
            "'latest' requires a cluster, because --endpoints have no scheduled backups",
            hint="name the file; conclave snapshot ls DIR lists the backups in a directory",
        )
    found = catalogue.latest(status["cluster"], Path(status["directory"]))
    return found.snapshot["path"], found.warnings


def explain(error: Compacted, request: Request, status: StatusDocument | None) -> None:
    """Name the backup that has a compacted revision, or else the last one before it."""
    error.hint = f"{request.command(snapshot='FILE', until=0)}  # a snapshot that has the revision"
    if status is None:
        return
    name, data, revision = status["cluster"], Path(status["directory"]), error.revision
    if found := catalogue.with_revision(name, revision, data):
        error.message += f", but the backup of {found['time']} has it"
        error.data["snapshot"] = found["path"]
        error.hint = request.command(snapshot=found["path"], until=0)
        return
    with suppress(ClusterError):
        backups = catalogue.listing(name, data=data)["snapshots"]
        error.message += ", and no scheduled backup has it"
        usable = (each for each in backups if each["keys"] and not each["kept"])
        if earlier := [each for each in usable if each["revision"] < revision]:
            found = earlier[-1]
            error.message += f"; the backup of {found['time']} has revision {found['revision']}"
            error.hint = request.command(snapshot=found["path"], revision=0, until=0)
