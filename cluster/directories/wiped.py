"""Sets a whole cluster aside, for a wipe that has guessed its cluster.

    DATA/wiped-TIME-…/cluster.json, n1/db …     a data directory, which `up --data` starts

If DATA is not the default directory of the cluster, that one has a symbolic link to the place.

The files get hard links in the place, or copies if they are on another disk. One rename, of
`cluster.json`, then commits. Before it, the cluster is whole. After it, the place is whole, and the
rest is an interrupted deletion (`removal`). So two clusters never start on the same files.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from conclave.atomic_file import sync_path
from conclave.cluster.directories.known_clusters import (
    WIPED,
    describe,
    expect_down,
    holder,
    known_clusters,
)
from conclave.cluster.directories.lock import check_may_change
from conclave.cluster.directories.removal import (
    deletable_paths,
    holds_cluster,
    is_half_wiped,
    without_supervisor,
)
from conclave.cluster.host.ownership import make_folder, open_new
from conclave.cluster.host.places import data_root
from conclave.cluster.host.reports import keep_reports
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint, command
from conclave.store.space import free_bytes, reserve_for

PLACE: Final = re.compile(r"wiped-\d{8}T\d{6}Z-[0-9a-f]{6}")
NOT_KEPT: Final = ("cluster.json", WIPED, "supervisor.lock", "sockets")


def new_place(name: str, directory: Path, *, ephemeral: bool) -> Path:
    """An unused path on the disk of the data. A temporary directory would not keep it. Raises
    like `check_may_change`, before the cluster is stopped for it."""
    check_may_change(directory)
    parent = data_root() / name if ephemeral else directory
    if PLACE.fullmatch(parent.name):  # the cluster was brought back
        parent = parent.parent
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    return parent / f"wiped-{now}-{os.urandom(3).hex()}"


def set_aside(name: str, place: Path) -> None:
    """Move a stopped cluster to `place`, if it has data. `remove` then deletes the rest.

    Raises:
        Held: the cluster runs.
        ClusterError: the place cannot be written. The cluster is whole.
    """
    directory = expect_down(name).directory
    with without_supervisor(directory):
        if holds_cluster(directory) and not is_half_wiped(directory):
            with _filled(name, directory, place):
                keep_reports(directory)
                (directory / "cluster.json").stat()  # without it, the mark would be a deletion
                os.close(open_new(directory / WIPED))
                sync_path(directory)
                os.rename(directory / "cluster.json", place / "cluster.json")
                sync_path(place)
                sync_path(directory)


def copy_aside(name: str, directory: Path, place: Path) -> None:
    """Copy an ephemeral cluster to `place`. Its supervisor runs, and its nodes must not.

    Raises:
        ClusterError: the place cannot be written.
    """
    with _filled(name, directory, place, may_link=False):
        _duplicate(directory / "cluster.json", place / "cluster.new", may_link=False)
        os.rename(place / "cluster.new", place / "cluster.json")
        sync_path(place)


def is_whole(place: Path) -> bool:
    """Whether a place has a cluster. A killed command may leave one that has none."""
    return os.path.exists(place / "cluster.json")


def return_command(name: str, place: Path) -> Hint:
    """The command that starts the cluster again, with its data and settings. If a newer cluster
    has the name, the command restores the data into that one."""
    known = describe(name)
    if known.state == "running" or is_whole(known.directory):
        return command("snapshot.restore", str(place)).on(name)
    return command("up", data=str(place)).on(name)


def places(name: str = "*") -> dict[Path, str]:
    """The places that no cluster uses, each with the name of the cluster that was wiped."""
    used = {os.path.realpath(known.directory) for known in known_clusters()}
    found = {}
    for record in _records(name):
        place = record.readlink() if record.is_symlink() else record
        is_used = os.path.realpath(place) in used or holder(place / "supervisor.lock")
        if place.name == record.name and os.path.isdir(place) and not is_used:
            found[place] = record.parent.name
    return found


def delete(name: str) -> None:
    """Delete what wipes have set aside of a cluster.

    Raises:
        OSError: a file cannot be deleted.
    """
    for place in places(name):
        (place / "cluster.json").unlink(missing_ok=True)  # no cluster starts on the remains
        sync_path(place)
        shutil.rmtree(place)
        with suppress(OSError):  # not empty
            place.parent.rmdir()
    for record in _records(name):
        if not os.path.exists(record):
            record.unlink()
    with suppress(OSError):
        (data_root() / name).rmdir()


def _records(name: str) -> list[Path]:
    found = (path for folder in data_root().glob(f"{name}/") for path in folder.glob("wiped-*"))
    return sorted(path for path in found if PLACE.fullmatch(path.name))


@contextmanager
def _filled(name: str, directory: Path, place: Path, *, may_link: bool = True) -> Iterator[None]:
    """Fill a place with all but `cluster.json`. It is deleted unless the block adds that file."""
    record = data_root() / name / place.name
    try:
        make_folder(place)
        with suppress(OSError):  # it is the place itself, or the home directory is read-only
            make_folder(record.parent)
            record.symlink_to(place)
            sync_path(record.parent)
        for path in deletable_paths(directory):
            if path.name not in NOT_KEPT:
                target = place / path.relative_to(directory)
                make_folder(target.parent)
                _duplicate(path.resolve() if path.is_dir() else path, target, may_link=may_link)
                sync_path(target.parent)
        sync_path(place)
        sync_path(place.parent)
        yield
    except OSError as error:
        raise ClusterError(
            f"cannot set the data of cluster {name!r} aside in {place.parent}: {error.strerror}",
            hint=Hint(
                f"free space or repair the disk; or, if you mean {name} and no longer need its "
                "data: ",
                command("down", wipe=True).on(name),
            ),
        ) from error
    finally:
        if not is_whole(place):
            shutil.rmtree(place, ignore_errors=True)
            with suppress(OSError):
                record.unlink()


def _duplicate(source: Path, target: Path, *, may_link: bool) -> None:
    """Link or copy a file or a directory durably. Sockets and pipes are left out."""
    if source.is_symlink():
        target.symlink_to(source.readlink())
    elif source.is_dir():
        make_folder(target)
        for path in source.iterdir():
            _duplicate(path, target / path.name, may_link=may_link)
        sync_path(target)
    elif source.is_file():
        if not (may_link and _link(source, target)):
            _check_space(source, target.parent)
            shutil.copy(source, target)
        sync_path(target)


def _link(source: Path, target: Path) -> bool:
    """False = the paths are on two file systems, or on one without hard links."""
    try:
        os.link(source, target)
    except OSError:
        return False
    return True


def _check_space(source: Path, folder: Path) -> None:
    """A copy must not fill a disk on which other clusters run."""
    size = source.stat().st_size
    if free_bytes(folder) < size + reserve_for(size):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
