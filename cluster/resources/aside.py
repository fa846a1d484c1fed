"""The data that was set aside. It stays below `removed/` until the user deletes it.

    n2-ID/db …                 a node that `remove` or `replace` took out
    recover-TIME-…/n1/db …     the stores before a recovery, with the cluster's ID in aside.json
    restore-TIME-…/n1/db …     the same for a restore
    disk-TIME-…/n1/db …        the same for `kill --lose-disk`

`conclave snapshot restore DIRECTORY` brings any of them back.
"""

from __future__ import annotations

import errno
import os
import shutil
import time
from collections.abc import Collection
from contextlib import suppress
from itertools import chain, count
from pathlib import Path
from shlex import quote
from typing import Final, NamedTuple

from conclave.atomic_file import sync_path
from conclave.cluster.directories.removal import node_files
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import is_mount_point, read_json, write_json
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.names import NODE_NAME
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.settings.config import ClusterPaths, Identity
from conclave.store.space import size_of_tree

RESCUED: Final = "rescued"
"""Has the copy of a store that was deleted under its running node."""
OLD_FILES: Final = ("db", "db.fatal", "db.synced", RESCUED)
"""The entries of a node's directory that belong to its store."""


def new_place(paths: ClusterPaths, operation: str) -> Path:
    """An unused path for the stores that an operation replaces."""
    return paths.aside / place_name(operation)


def place_name(operation: str) -> str:
    """The last part of such a path."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    return f"{operation}-{now}-{os.urandom(3).hex()}"


class TakenDisks(NamedTuple):
    """A directory with the stores that `kill --lose-disk` took from some nodes."""

    place: Path
    nodes: frozenset[str]

    def has_every_write(self, voters: Collection[str]) -> bool:
        """Whether they are a majority. The stores of the other voters may then lack writes."""
        return len(self.nodes.intersection(voters)) >= quorum_of(len(voters))


def taken_disks(paths: ClusterPaths, identity: Identity) -> TakenDisks | None:
    """The disks that are still missing: none of their nodes was repaired or removed. Further disks
    go to the same directory, so that its restore finds the newest."""
    lacking = {name for name in identity.names if not paths.database(name).exists()}
    for place in sorted(paths.aside.glob("disk-*/"), reverse=True):
        nodes = frozenset(database.parent.name for database in place.glob("*/db"))
        if nodes and nodes <= lacking and cluster_id_of(place) == identity.cluster_id:
            return TakenDisks(place, nodes)
    return None


def create(place: Path, cluster_id: int) -> None:
    """Create the directory for the stores of a cluster."""
    inner_folder(place.parent)
    inner_folder(place)
    write_json(place / "aside.json", {"cluster_id": f"{cluster_id:x}"})
    sync_path(place.parent)
    sync_path(place.parent.parent)


def restore_command(source: Path | str, cluster: str) -> Hint:
    """The restore that follows a loss of data."""
    return command("snapshot.restore", str(source)).on(cluster)


def undo_command(place: Path, cluster: str, *, disables_auth: bool) -> Hint:
    """The command that brings the data back. It sets the newer data aside in turn."""
    return command("snapshot.restore", str(place), disable_auth=disables_auth, yes=True).on(cluster)


def cluster_id_of(place: Path) -> int:
    """The cluster whose stores a directory has; 0 = unknown."""
    for name in ("aside.json", "cluster.json"):
        with suppress(OSError, ValueError, KeyError, TypeError):
            return int(read_json(place / name)["cluster_id"], 16)
    return 0


def node_folders(place: Path) -> list[Path]:
    """The directories of nodes in a directory, or else that directory itself."""
    return sorted(path for path in place.iterdir() if NODE_NAME.fullmatch(path.name)) or [place]


def has_stores(place: Path) -> bool:
    """Whether a directory is that of a node or of a cluster, or was set aside."""
    return any((each / name).is_dir() for each in node_folders(place) for name in ("db", RESCUED))


def sizes(paths: ClusterPaths) -> dict[Path, int]:
    """Each directory that was set aside, with its size in bytes."""
    places = sorted(paths.aside.glob("*/")) if os.path.exists(paths.config) else []
    return {place: size_of_tree(place) for place in places}


def retire(folder: Path, place: Path) -> None:
    """Move the directory of a removed node to `place`. A mount point stays for the node's
    successor, and only the node's files are moved."""
    if not os.path.lexists(folder):
        return
    inner_folder(place.parent)
    if is_mount_point(folder):
        for path in node_files(folder):
            set_aside(path, place)
    else:
        move(folder, _unused(place))


def set_aside(path: Path, folder: Path) -> None:
    """Move a file or a directory into `folder`, if it exists. Nothing there is overwritten."""
    if os.path.lexists(path):
        inner_folder(folder)
        sync_path(folder.parent)
        move(path, _unused(folder / path.name))


def _unused(path: Path) -> Path:
    numbered = (path.with_name(f"{path.name}.{number}") for number in count(2))
    return next(each for each in chain([path], numbered) if not os.path.lexists(each))


def move(source: Path, target: Path) -> None:
    """Rename durably, also to another disk. After an interruption, each of the two paths is either
    whole or absent, and at least one is whole."""
    try:
        os.rename(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        _move_by_copy(source, target)
    sync_path(target.parent)
    sync_path(source.parent)


def sync_tree(root: Path) -> None:
    """Make a file, or a directory with its content, survive a power cut."""
    for path in (*root.rglob("*"), root):
        sync_path(path)


def _move_by_copy(source: Path, target: Path) -> None:
    copy, old = (path.with_name(f"{path.name}.moving") for path in (target, source))
    for left in (copy, old):
        shutil.rmtree(left, ignore_errors=True)
    if source.is_dir():
        shutil.copytree(source, copy)
    else:
        shutil.copyfile(source, copy)
    sync_tree(copy)
    os.rename(copy, target)
    sync_path(target.parent)
    if source.is_dir():
        os.rename(source, old)
        shutil.rmtree(old, ignore_errors=True)
    else:
        source.unlink()


def check_movable(paths: ClusterPaths, names: tuple[str, ...]) -> None:
    """Check that the stores of these nodes can be moved.

    Raises:
        Conflict: it could not.
    """
    for folder in (paths.aside, *map(paths.folder, names)):
        if is_mount_point(folder / "db"):
            raise Conflict(
                f"{folder / 'db'} is a mount point, so it cannot be set aside",
                hint=f"mount that disk at {folder} instead, with its files in the directory db",
            )
        if os.path.lexists(folder) and not (folder.is_dir() and os.access(folder, os.W_OK)):
            raise Conflict(
                f"{folder} is not a writable directory",
                hint=f"make it writable, or move it away: mv {quote(str(folder))} DIR",
            )
