"""Tells whether a cluster has had writes that its backups lack, from its data directory.

The backups themselves cannot show that their end is missing. DATA/unsaved.json exists while the
supervisor's last attempt to save all changes has failed.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import parse_json, write_json
from conclave.cluster.operations.changes.bookmark import read_bookmark

NAME: Final = "unsaved.json"


class Shortfall(NamedTuple):
    """What is known beside the backups. Read it before they are listed."""

    note: str
    """The supervisor's; "" = it has none."""
    revision: int
    """One that the cluster has reached, and that the backups should have by now."""

    def warning(self, revision: int) -> str:
        """For the newest state in the cluster's backups; "" = it lacks no write."""
        if self.note or revision >= self.revision:
            return self.note
        return (
            f"the cluster had reached revision {self.revision}, but its backups end at {revision}"
        )


def shortfall_of(data: Path, location: str, reached: int = 0) -> Shortfall:
    """`reached` is a further revision that the backups should have."""
    note, bookmark = "", read_bookmark(data, location, None)
    with suppress(OSError, ValueError, KeyError, TypeError):
        stored = parse_json(read_own(data / NAME))
        note = str(stored["text"]) if stored["directory"] == location else ""
    return Shortfall(note, max(reached, bookmark.revision if bookmark else 0))


def note_unsaved(data: Path, location: str, text: str) -> None:
    """Write the supervisor's note, or with "" delete it. The disk may be full."""
    with suppress(OSError):
        if text:
            write_json(data / NAME, {"directory": location, "text": text})
        else:
            (data / NAME).unlink()
