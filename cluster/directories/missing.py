"""Keeps a new, empty cluster from taking the place of one whose data is missing.

The directory of `up --data` may be on a volume that is not mounted yet. Scripts also delete it, and
name it again to get a new cluster. Two records in the default data directory tell these apart:

    elsewhere.json   the directory, and the mount point of its file system
    elsewhere.link   a hard link to its lock file, if both are on one file system. While the link
                     count is above 1, the directory exists under some name

The first record also keeps a start from serving the copy that a move has left behind.
"""

from __future__ import annotations

import filecmp
import os
from collections.abc import Mapping
from contextlib import suppress
from glob import glob
from itertools import chain, count
from pathlib import Path

from conclave.cluster.directories.known_clusters import (
    custom_directory,
    location_record,
    recorded_directory,
)
from conclave.cluster.directories.old_forms import looks_deleted
from conclave.cluster.directories.removal import remove_location_file
from conclave.cluster.host.ownership import make_folder, private_folder
from conclave.cluster.host.places import (
    backups_location_file,
    data_root,
    is_mount_point,
    location_file,
    read_json,
    spare_location_file,
    write_json,
)
from conclave.cluster.model.errors import Conflict, StartFailed
from conclave.cluster.model.hints import Hint, again, command, separated, then


def record_location(name: str, directory: Path) -> None:
    """Record where a cluster is served from, so that a later start takes the same data.

    Raises:
        StartFailed: that is impossible, and a later start would take other data.
    """
    file, spare = location_file(name), spare_location_file(name)
    if os.path.realpath(directory) == os.path.realpath(file.parent):
        remove_location_file(name)
        return
    document = {"directory": str(directory), "mount": mount_point(directory), "is_last": True}
    try:
        make_folder(file.parent)
        write_json(file, document)
    except OSError:
        if os.path.exists(file.with_name("cluster.json")) or recorded_directory(name):
            _write_spare(name, document, file)
        return
    with suppress(OSError):  # it is another user's
        spare.unlink(missing_ok=True)
    file.with_suffix(".link").unlink(missing_ok=True)
    with suppress(OSError):  # another file system
        os.link(directory / "supervisor.lock", file.with_suffix(".link"))


def _write_spare(name: str, document: Mapping[str, object], file: Path) -> None:
    if str(recorded_directory(name)) == document["directory"] and location_record(name) == file:
        return
    spare = spare_location_file(name)
    try:
        private_folder(spare.parent)
        write_json(spare, document)
    except OSError as error:
        raise StartFailed(
            f"cannot record the new data directory of {name!r} in {file.parent} or {spare.parent}: "
            f"{error.strerror}; a later `conclave up` would serve outdated data",
            hint=Hint(
                "make one of them writable, or use a new name: ",
                command("up", data=str(document["directory"])).on(unused_name()),
            ),
        ) from error


def older_copy(name: str) -> Path | None:
    """The default directory, if a move has left the cluster's data there."""
    usual = data_root() / name
    return usual if recorded_directory(name) and os.path.exists(usual / "cluster.json") else None


def missing_directory(name: str) -> Path | None:
    """The recorded directory of a cluster, if the cluster is not in it."""
    return None if custom_directory(name) else recorded_directory(name)


def absent_clusters() -> dict[str, Path]:
    """The missing directories that may still exist, by the names of their clusters."""
    names = sorted(file.parent.name for file in data_root().glob("*/elsewhere.json"))
    found = {name: directory for name in names if (directory := missing_directory(name))}
    return {name: each for name, each in found.items() if not was_deleted(name, each)}


def check_location(name: str, named: Path | None) -> None:
    """Check that a start does not leave missing data behind. `named` is the value of `--data`.

    Raises:
        Conflict, StartFailed: it would.
    """
    directory = missing_directory(name)
    if directory is None or (named and os.path.realpath(named) != os.path.realpath(directory)):
        return
    check_no_stores(directory)
    restore = then("mount or restore that directory", again())
    if older := older_copy(name):
        is_deleted = was_deleted(name, directory)
        first = Hint("to delete that too: ", command("rm", name)) if is_deleted else restore
        go_on = command("up", data=str(older)).on(name)
        raise Conflict(
            f"cluster {name!r} was last served from {directory}, where its data "
            f"{'was deleted' if is_deleted else 'is missing'}; {older} has an older copy",
            hint=Hint(first, "; to go on with the older copy: ", go_on),
            data={"directory": str(directory)},
        )
    if not (named and was_deleted(name, directory)):
        moved = Hint("if it has moved: ", command("up", data="DIR"))
        lost = Hint("if it is lost for good: ", command("rm", name))
        if os.path.exists(backups_location_file(name)):
            lost = then(lost, command("up", from_snapshot="FILE"))
        raise Conflict(
            f"the data of cluster {name!r} is missing from {directory}",
            hint=separated("; ", restore, moved, lost).on(name),
            data={"directory": str(directory)},
        )


def check_no_stores(directory: Path) -> None:
    """Check that no nodes have run in a directory without `cluster.json`.

    Raises:
        StartFailed: some have.
    """
    if glob("n[0-9]*/db", root_dir=directory):
        raise StartFailed(
            f"{directory / 'cluster.json'} is missing, but the nodes have data",
            hint=hint_without_settings(directory),
        )


def hint_without_settings(directory: Path) -> Hint:
    """The hint for a data directory whose `cluster.json` cannot be used."""
    engine = "etcd" if glob("n[0-9]*/db/member", root_dir=directory) else None
    copy = then(command("up", engine=engine), command("snapshot.restore", str(directory)))
    return Hint(
        "restore the file, or copy the data to a new cluster, and add options such as --tls: ",
        copy.on(unused_name()),
    )


def unused_name() -> str:
    """A name for a new cluster, for a hint."""
    names = chain(["copy"], (f"copy{number}" for number in count(2)))
    return next(name for name in names if not os.path.lexists(data_root() / name))


def location_warnings(name: str, named: Path) -> list[str]:
    """Warn if a start with this value of `--data` takes the place of another cluster."""
    last = recorded_directory(name) or data_root() / name
    try:
        owner = read_json(named / "cluster.json")["config"]["name"]
    except (OSError, ValueError, KeyError, TypeError):
        if missing := absent_clusters().get(name):
            text = f"{name} is a new, empty cluster, and its data is missing from {missing}"
            return [f"{text}; if that data is in DIR: {_restart_in('DIR', name)}"]
        text = f"{name} is a new, empty cluster; to return to the previous one"
        return [f"{text}: {_restart_in(str(last), name)}"] if custom_directory(name) else []
    if owner != name:
        return [f"{named} had the data of cluster {owner!r}, and now belongs to {name!r}"]
    text = (
        f"{named} is an older copy of the data in {last}, so it uses revisions again; "
        "restart the clients that watch"
    )
    return [text] if _is_behind(named, last) else []


def _restart_in(directory: str, name: str) -> Hint:
    return then(command("down"), command("up", data=directory)).on(name)


def _is_behind(copy: Path, last: Path) -> bool:
    """Whether a cluster has run in `last` since it was copied. Each run adds events."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        ids = {str(read_json(each / "cluster.json")["cluster_id"]) for each in (copy, last)}
        ours, theirs = copy / "events.jsonl", last / "events.jsonl"
        return len(ids) == 1 and not filecmp.cmp(ours, theirs, shallow=False)
    return False


def was_deleted(name: str, directory: Path) -> bool:
    """Whether the directory's file system is there, and the directory has not been moved."""
    file = location_record(name)
    with suppress(OSError):
        if file.with_suffix(".link").stat().st_nlink > 1:
            return False
    if mount := read_json(file).get("mount"):
        return bool(mount == mount_point(directory))
    return looks_deleted(directory)


def mount_point(path: Path) -> str:
    """The mount point of the file system that a path is on, or would be created on."""
    real = Path(os.path.realpath(path))
    return str(next(each for each in (real, *real.parents) if is_mount_point(each)))
