"""The snapshots that a repair saves on this machine before it compacts the history.

    DATA/snapshots/before-compaction-20270105T120000Z-1500-1900.db[.age]    revisions 1500 to 1900

The name has the revisions, so that a revision is found without opening or decrypting a file.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple, TypedDict

from conclave.cluster.backups import lineage
from conclave.cluster.backups.destination import encryption
from conclave.cluster.backups.schedule.retention import HISTORY_BYTES_MAX, Kept, expired
from conclave.cluster.backups.snapshots import files
from conclave.cluster.backups.snapshots.newest import Newest
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.model.errors import Degraded
from conclave.cluster.model.hints import command
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.store.space import free_bytes

NAME: Final = re.compile(r"before-compaction-\d{8}T\d{6}Z(?:-(\d+)-(\d+))?\.db(?:\.age)?")
NEWEST: Final = 2
"""So many stay at any age."""
DISK_FRACTION_MAX: Final = 0.25
"""Of the space that would be free without them. The next repair needs the rest."""


class SavedHistory(TypedDict):
    """A snapshot that has the history up to a revision."""

    path: str
    revision: int


class Saved(NamedTuple):
    """One of these files."""

    path: Path
    revisions: range
    """Empty if its name does not tell."""


def save(member: Newest, directory: Path, encrypt_to: str) -> SavedHistory:
    """Save the snapshot of a member, and delete the files that have expired.

    Raises:
        ClusterError: it cannot be written, or no majority has confirmed its data.
    """
    if member.doubt:
        raise Degraded(member.doubt, hint=command("health"))

    def name_of(snapshot: SnapshotFile) -> str:
        revisions = f"{lineage.compacted(snapshot) or 1}-{snapshot.revision()}"
        suffix = encryption.SUFFIX if encrypt_to else ""
        return f"before-compaction-{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{revisions}.db{suffix}"

    with files.writing(f"a snapshot to {directory}", ""):
        make_folder(directory)
        prune(directory)
        path, summary = files.write_new(member.pieces, directory, name_of, encrypt_to)
    prune(directory)
    return {"path": str(path), "revision": summary.revision}


def prune(directory: Path) -> None:
    """Delete the files that have expired. After an error, they stay until the next call."""
    with suppress(OSError):
        stats = {each.path: each.path.stat() for each in saved_in(directory)}
        kept = [Kept(str(path), each.st_mtime, each.st_size) for path, each in stats.items()]
        space_bytes = free_bytes(directory) + sum(each.size_bytes for each in kept)
        bytes_max = min(HISTORY_BYTES_MAX, int(DISK_FRACTION_MAX * space_bytes))
        newest = {each.path for each in kept[-NEWEST:]}
        for path in expired(kept, time.time(), bytes_max) - newest:
            Path(path).unlink()


def saved_in(directory: Path) -> list[Saved]:
    """The oldest first."""
    matches = ((path, NAME.fullmatch(path.name)) for path in sorted(directory.glob("*")))
    return [
        Saved(path, range(int(found[1]), int(found[2]) + 1) if found[1] else range(0))
        for path, found in matches
        if found
    ]


def leading_to(saved: list[Saved], is_compacted: Callable[[int], bool]) -> Iterator[Saved]:
    """The files that lead without a gap to the history that a cluster still has, the newest first.

    Any other file may be from before a restore, and have other writes under the same revisions.
    """
    oldest: int | None = None
    for each in (each for each in reversed(saved) if each.revisions):
        last = each.revisions[-1]
        if oldest is None and is_compacted(last - 1) and not is_compacted(last):
            oldest = last
        if last == oldest:
            yield each
            oldest = each.revisions[0]
