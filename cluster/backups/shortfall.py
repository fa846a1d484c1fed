"""Tells whether a cluster has had writes that its backups lack.

The backups themselves cannot show that their end is missing. DATA/unsaved.json exists while the
supervisor's last attempt to save all changes has failed. `remember` keeps the facts beside the
remembered directory, where they survive a wipe.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.backups.changes.bookmark import read_bookmark
from conclave.cluster.backups.record import (
    read_record,
    remember,
    remembered,
    writer_id,
)
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import parse_json, write_json
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.settings.config import load
from conclave.cluster.stores.contents.revisions import last_seen

NAME: Final = "unsaved.json"
EMPTY: Final = 1
"""The revision of a cluster without writes."""


class Shortfall(NamedTuple):
    """What is known beside the backups. Read it before they are listed."""

    note: str | None
    """The supervisor's explanation, if the backups do not have `revision`."""
    revision: int
    """One that the cluster has or may have reached, and that the backups should have by now."""
    writer: str
    """The `Label.writer` that these facts are about."""

    def lack(self, saved_revision: int) -> str | None:
        """What the writer's backups lack if they end at a revision; None = no write."""
        if saved_revision >= self.revision:
            return None
        reached = f"the cluster had reached revision {self.revision}"
        return self.note or f"{reached}, but its backups end at {saved_revision}"


def known_shortfall(cluster: str, data: Path, location: str) -> Shortfall:
    """What the backups in a location should have. After a wipe, the facts are those of the wiped
    cluster, until the new one has writes of its own to save there."""
    # Writes within the lag of a running schedule are not due yet.
    is_saving = describe(cluster).state == "running" and scheduled_location(data) == location
    own = own_shortfall(data, location, 0 if is_saving else last_seen(data))
    if own.revision <= EMPTY or read_record(data).directory != location:
        with suppress(ValueError, KeyError, TypeError):
            earlier = msgspec.convert(remembered(cluster)["shortfalls"][location], Shortfall)
            if earlier.writer != own.writer:
                return earlier
    return own


def own_shortfall(data: Path, location: str, reached: int = 0) -> Shortfall:
    """The facts in a data directory. `reached` is a further revision that is due."""
    note, saved = None, saved_revision(data, location)
    with suppress(OSError, ValueError, KeyError, TypeError):
        stored = parse_json(read_own(data / NAME))
        noted = int(stored["revision"]) if "revision" in stored else saved + 1
        if stored["directory"] == location and noted > saved:
            note, reached = str(stored["text"]), max(reached, noted)
    return Shortfall(note, max(reached, saved), writer_id(data, read_record(data)))


def saved_revision(data: Path, location: str) -> int:
    """The last revision that was saved, by the records in a data directory; 0 = none."""
    record, bookmark = read_record(data).about(location), read_bookmark(data, location, None)
    if record.newest is None:
        return 0
    is_continued = bookmark is not None and bookmark.recording == record.recording
    return max(record.newest["revision"], bookmark.revision if bookmark and is_continued else 0)


def scheduled_location(data: Path) -> str | None:
    """The destination of a cluster's schedule; None = it has none, or no readable settings."""
    with suppress(ClusterError, OSError):
        if (stored := load(data / "cluster.json")) and stored[0].backup_every_ms:
            return stored[0].backup_to.rstrip("/")
    return None


def note_unsaved(data: Path, location: str, text: str | None, reached: int = 0) -> None:
    """Write the supervisor's note, or with None delete it. The disk may be full.

    Args:
        reached: the last revision that the members have reported. If it is saved, their reports
            may be old, so the note is about the next one.
    """
    with suppress(OSError):
        if text:
            revision = max(reached, saved_revision(data, location) + 1)
            write_json(data / NAME, {"directory": location, "text": text, "revision": revision})
        else:
            (data / NAME).unlink()


def remember_shortfall(cluster: str, data: Path, reached: int = 0) -> None:
    """Keep how far a cluster that stops has come, in case its data directory is deleted."""
    if location := read_record(data).directory:
        own = own_shortfall(data, location, max(reached, last_seen(data)))
        if own.revision > EMPTY:
            others = remembered(cluster).get("shortfalls")
            shortfalls = others if isinstance(others, dict) else {}
            remember(cluster, shortfalls=shortfalls | {location: list(own)})
