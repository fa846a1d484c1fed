"""The record of a replacement of all stores, and the steps that put the new ones in place.

    saved/.scratch-…/    new stores (n1/db …) and intent.json; deleted if their command is killed
    saved/.operation/    the same directory after `commit`, until the nodes have started
    saved/.bumped.json   the highest revision that an operation has seen, or has jumped to

Each step can be repeated after an interruption, and no node may start during one.
Only the holder of `supervisor.lock` may commit, install or finish.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from shlex import quote
from typing import Final

import msgspec

from conclave.atomic_file import sync_path
from conclave.cluster.directories.old_forms import restore_without_intent
from conclave.cluster.directories.space import check_room
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import is_mount_point, read_json, write_json
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.cluster.model.hints import again, separated
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.resources import aside, restored_stores
from conclave.cluster.resources.aside import OLD_FILES, check_movable
from conclave.cluster.resources.scratch import discard
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import ClusterPaths, Identity
from conclave.cluster.stores.contents import revisions
from conclave.cluster.stores.contents.last_restore import note_restore
from conclave.cluster.times import record_file
from conclave.store.directory import DataDirectory
from conclave.store.errors import DirectoryHeld
from conclave.store.space import reserve_for, size_of_tree

FILE: Final = "intent.json"
EXIT_S: Final = 15.0
"""Time for the node of a killed supervisor to exit."""


class Intent(msgspec.Struct, frozen=True, kw_only=True):
    """The state that a cluster has after an operation."""

    old: Identity
    new: Identity
    learners: list[str] = []
    seed_digest: str
    result: Replaced | None = None
    """Of a recovery or a restore, which set the old stores aside. None = they are deleted: a saved
    state rolls them back, and a first start has none."""
    uuids: dict[str, str] = {}
    """Of the new stores by node, if older stores have the same IDs and must not return."""
    state: str = ""
    """The name of a saved state."""
    changed_at: int = 0
    """The log index of the last membership change in the new stores."""
    highest_revision: int = 0
    """The highest revision of the old and the new stores; 0 = unknown."""


def write(folder: Path, intent: Intent) -> None:
    """Record the intent beside its stores."""
    write_json(folder / FILE, {"format": 1, **msgspec.to_builtins(intent)})


def read(folder: Path) -> Intent | None:
    """The intent beside some stores; None = there is none."""
    try:
        return msgspec.convert(read_json(folder / FILE), Intent)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except (ValueError, msgspec.ValidationError) as error:
        raise Conflict(
            f"{folder / FILE} is corrupt: {error}",
            hint=f"mv {quote(str(folder))} DIR, then repeat the recovery or the restore",
        ) from error


def pending(paths: ClusterPaths) -> Intent | None:
    """The intent that is committed and not finished; None = there is none."""
    return read(committed(paths))


def commit(paths: ClusterPaths, folder: Path, voters: Collection[str] = ()) -> Intent:
    """Make the stores in a scratch directory those of the cluster.

    Args:
        voters: nodes that are known to vote now. The new stores must not undo a promotion.

    Raises:
        Conflict: their command has ended, or another one has changed the cluster. Or the stores
            could not be moved.
    """
    intent, stored = read(folder), configuration.load(paths.config)
    if (
        intent is None
        or stored is None
        or stored[1] != (Identity(intent.old.cluster_id, ()) if stored[0].target else intent.old)
        or pending(paths)
        or {*voters} & {*intent.learners}
    ):
        raise Conflict(
            "the cluster or the new stores changed in the meantime, so nothing was replaced",
            hint=again(),
        )
    check_movable(paths, intent.new.names)
    _check_room(paths, folder, intent)
    sync_path(paths.data)  # `saved` may be new
    aside.move(folder, committed(paths))
    return intent


def resume(paths: ClusterPaths) -> None:
    """Take the remaining steps on files, before a new supervisor reads `cluster.json`. An intent
    with a result stays, until the nodes have started and its command can report that."""
    if (intent := pending(paths)) is not None:
        move_stores(paths, intent)
        for folder in filter(Path.is_dir, map(paths.folder, intent.new.names)):
            sync_path(folder)  # the last process may have ended between a rename and its sync
        record_ids(paths, intent)
        if intent.result is None:
            finish(paths)


def lacks_only_files(paths: ClusterPaths) -> bool:
    """Whether a replacement is unfinished that `resume` completes without a start."""
    intent = pending(paths)
    return restore_without_intent(paths.saved).exists() if intent is None else intent.result is None


def unmoved(paths: ClusterPaths, intent: Intent) -> list[str]:
    """The nodes whose new store is not in its place yet."""
    new = committed(paths)
    return [
        name
        for name in intent.new.names
        if (new / name / "db").exists() or (new / name / "db.mark").exists()
    ]


def tell_of_old(error: ClusterError, paths: ClusterPaths, result: Replaced) -> None:
    """Add the place of the old data to an error after the commit, and the way back."""
    place = _place_of_old(paths, result)
    error.data = {**error.data, "set_aside": str(place), "undo": result["undo"]}
    if place.exists():
        error.message += f"; the old data is in {place}"
    else:
        error.message += f"; the old data is unchanged, and will be set aside in {place}"
    if result["undo"]:
        error.advice = separated("; ", error.advice, f"to go back: {result['undo']}")


def move_stores(paths: ClusterPaths, intent: Intent) -> None:
    """Move the old stores away, and the new ones into their places."""
    place = _place_of_old(paths, intent.result) if intent.result else None
    (paths.data / record_file.NAME).unlink(missing_ok=True)  # it describes the old history
    for name in unmoved(paths, intent):
        new, folder = committed(paths) / name, paths.folder(name)
        if place and not aside.cluster_id_of(place):
            aside.create(place, intent.old.cluster_id)
        is_new = not folder.exists()
        inner_folder(folder)
        if is_new:
            sync_path(folder.parent)
        DataDirectory(new / "db").make_private()  # a command builds with its caller's umask
        files = [file for file in ("db.mark", "db") if (new / file).exists()]
        with _without_process(folder):
            for file in dict.fromkeys((*OLD_FILES, *files) if "db" in files else files):
                _clear(folder / file, place / name if place else None)
            for file in files:
                aside.move(new / file, folder / file)


def record_ids(paths: ClusterPaths, intent: Intent) -> None:
    """Record the IDs and the revision of the stores that were moved."""
    restored_stores.record(paths, {intent.new.member_id(n): u for n, u in intent.uuids.items()})
    record_revision(paths, intent)
    if intent.result or intent.state:
        note_restore(paths.data, intent.result["source"] if intent.result else "")
    stored = configuration.load(paths.config)
    if stored is not None and stored[1] == intent.old:
        wanted = replace(stored[0], seed_digest=intent.seed_digest), intent.new
        if wanted != stored:
            configuration.save(paths.config, *wanted)


def record_revision(paths: ClusterPaths, intent: Intent) -> None:
    """Record the highest revision of the old and the new stores."""
    stored = configuration.load(paths.config)
    bumped_to = (intent.result and intent.result["bumped_to"]) or 0
    is_lasting = stored is not None and not stored[0].ephemeral
    revisions.record(paths, max(intent.highest_revision, bumped_to), is_lasting=is_lasting)


def finish(paths: ClusterPaths) -> None:
    """Forget an intent that is installed."""
    discard(committed(paths))


def _check_room(paths: ClusterPaths, folder: Path, intent: Intent) -> None:
    """A store is copied to and from a node's own disk. After the commit, there is no way back."""
    names = [name for name in intent.new.names if is_mount_point(paths.folder(name))]
    old_bytes = {name: size_of_tree(paths.database(name)) for name in names}
    for name in names:
        new_bytes = size_of_tree(folder / name)
        if (growth := new_bytes - old_bytes[name]) > 0:
            check_room(f"the store of {name}", paths.folder(name), growth, reserve_for(new_bytes))
    if names and intent.result:
        check_room("the old stores", paths.data, sum(old_bytes.values()))


def _place_of_old(paths: ClusterPaths, result: Replaced) -> Path:
    return paths.aside / Path(result["set_aside"]).name  # the data may have been moved


def _clear(path: Path, place: Path | None) -> None:
    """Set a file or a directory aside, or else delete it."""
    if place is not None:
        aside.set_aside(path, place)
    elif path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def committed(paths: ClusterPaths) -> Path:
    """The directory of the new stores after `commit`."""
    return paths.saved / ".operation"


@contextmanager
def _without_process(folder: Path) -> Iterator[None]:
    """Hold the lock of a node's store."""
    directory, deadline = DataDirectory(folder / "db"), time.monotonic() + EXIT_S
    while True:
        try:
            directory.acquire()
            break
        except DirectoryHeld as error:
            if time.monotonic() > deadline:
                raise Conflict(str(error), hint="end that process, and try again") from error
            time.sleep(0.01)
    try:
        yield
    finally:
        directory.release()
