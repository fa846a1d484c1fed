"""Finds the snapshot in a directory or below a prefix that another tool has written.

OpenShift puts one snapshot beside an archive of manifests. Talos and k3s collect many. A file
counts by its name or by its content. Among several, only the user chooses.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import IO, Final

from conclave.cluster.backups.changes.layout import FOLDER
from conclave.cluster.backups.destination.encryption import Identity, NoKey
from conclave.cluster.backups.destination.errors import ObjectError
from conclave.cluster.backups.destination.interface import Destination, destination_at
from conclave.cluster.backups.label import BACKUP_NAME
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import quoted
from conclave.node.storage import snapshot_formats as formats
from conclave.node.storage.snapshot_copy import LISTED_MAX, may_have_snapshot

FOLDERS_MAX: Final = 100
EXAMINED_MAX: Final = 200
"""Files whose names do not tell what they are."""
NAME_HINT: Final = "name a snapshot, or the directory of --backup-to"


def opened_object(url: str) -> AbstractContextManager[IO[bytes]]:
    """As `Destination.opened`, for the URL of one file."""
    folder, _, name = url.rpartition("/")
    return destination_at(folder).opened(name)


def has_scheduled_backups(destination: Destination) -> bool:
    """Whether conclave's schedule has written to a place. Raises `OSError`."""
    return FOLDER in destination.folders("") or any(map(BACKUP_NAME.match, destination.sizes()))


def only_snapshot(destination: Destination, identity: Identity, directory: Path) -> str:
    """The path or the URL of the snapshot. `directory` is for temporary files.

    Raises:
        BadRequest: there is none, there are several, or other files may have later writes.
        OSError: the place cannot be read.
    """
    place, files = destination.location, sorted(_files_in(destination))
    found = [each for each in files if formats.is_named_like_snapshot(each)]
    if len(found) < 2:
        others = [e for e in files if e not in found and not formats.later_changes_in(e)]
        if len(others) > EXAMINED_MAX:
            text = f"{place} has {len(files)} files, which are too many to search"
            raise _choice(text, place, found or others)
        found += (e for e in others if _may_be_snapshot(destination, e, identity, directory))
        found.sort()
    if not found:
        raise BadRequest(f"there are no snapshots or scheduled backups in {place}", hint=NAME_HINT)
    if scheduled := sorted({e.rpartition("/")[0] for e in found if _is_scheduled(e)}):
        raise _choice(
            f"{place} has scheduled backups in directories of their own", place, scheduled
        )
    if later := next(filter(None, map(formats.later_changes_in, files)), None):
        text = f"{place} also has {later}, which conclave cannot add to a snapshot"
        raise _choice(text, place, found)
    if len(found) > 1:
        raise _choice(f"{place} has {len(found)} files that may be snapshots", place, found)
    return f"{place}/{found[0]}"


def _is_scheduled(path: str) -> bool:
    return bool(BACKUP_NAME.match(path.rpartition("/")[2]))


def _files_in(destination: Destination) -> Iterator[str]:
    """The relative paths of all files that are not hidden."""
    folders = [""]
    for folder in folders:
        if len(folders) > FOLDERS_MAX:
            text = f"{destination.location} has more than {FOLDERS_MAX} directories"
            raise BadRequest(text, hint=NAME_HINT)
        prefix = f"{folder}/" if folder else ""
        yield from (prefix + name for name in destination.sizes(folder) if _is_visible(name))
        folders += (prefix + name for name in destination.folders(folder) if _is_visible(name))


def _is_visible(name: str) -> bool:
    return bool(name) and name != "lost+found" and not formats.is_hidden(name)


def _may_be_snapshot(
    destination: Destination, name: str, identity: Identity, directory: Path
) -> bool:
    """A file that cannot be examined may be one."""
    with suppress(NoKey, ObjectError, PermissionError):
        try:
            with destination.opened(name) as file:
                return may_have_snapshot(file, name, directory, identity.decrypt)
        except FileNotFoundError:  # or it is the empty object that stands for a folder
            return False
    return True


def _choice(text: str, place: str, names: list[str]) -> BadRequest:
    """Most tools put the time into the name, so the last ones are shown."""
    lines = [f"{len(names) - LISTED_MAX} more, and:"] if len(names) > LISTED_MAX else []
    paths = [f"{place}/{name}" for name in names[-LISTED_MAX:]]
    data = {"cause": "\n".join([*lines, *map(quoted, paths)]), "snapshots": paths}
    return BadRequest(text, hint="name the one that you want", data=data)
