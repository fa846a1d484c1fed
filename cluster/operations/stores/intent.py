"""The record of a recovery or a restore, and the steps that put its new stores in place.

    saved/.scratch-…/    new stores (n1/db …) and intent.json; deleted if their command is killed
    saved/.operation/    the same directory after `commit`, until the nodes have started
    saved/.bumped.json   the highest revision to which an operation has jumped

Each step can be repeated after an interruption, and no node may start during one.
Only the holder of `supervisor.lock` may commit, install or finish.
"""

from __future__ import annotations

import os
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from shlex import quote
from typing import Final

import msgspec

from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import is_mount_point, read_json, write_json
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.operations.stores import aside
from conclave.cluster.operations.stores.rescue import RESCUED
from conclave.cluster.operations.stores.scratch import discard
from conclave.cluster.resources import restored_stores
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import ClusterPaths, Identity
from conclave.store.directory import DataDirectory
from conclave.store.errors import DirectoryHeld

FILE: Final = "intent.json"
OLD_FILES: Final = ("db", "db.fatal", "db.synced", RESCUED)
EXIT_S: Final = 15.0
"""Time for the node of a killed supervisor to exit."""


class Intent(msgspec.Struct, frozen=True, kw_only=True):
    """The state that a cluster has after an operation."""

    old: Identity
    new: Identity
    learners: list[str]
    seed_digest: str
    result: Replaced
    uuids: dict[str, str] = {}
    """Of the new stores by node, if the IDs stay."""


def write(folder: Path, intent: Intent) -> None:
    """Record the intent beside its stores."""
    write_json(folder / FILE, {"format": 1, **msgspec.to_builtins(intent)})


def pending(paths: ClusterPaths) -> Intent | None:
    """The intent that is committed and not finished; None = there is none."""
    return _read(_committed(paths))


def commit(paths: ClusterPaths, folder: Path, voters: Collection[str] = ()) -> Intent:
    """Make the stores in a scratch directory those of the cluster.

    Args:
        voters: nodes that are known to vote now. The new stores must not undo a promotion.

    Raises:
        Conflict: their command has ended, or another one has changed the cluster.
    """
    intent, stored = _read(folder), configuration.load(paths.config)
    if (
        intent is None
        or stored is None
        or stored[1] != intent.old
        or pending(paths)
        or {*voters} & {*intent.learners}
    ):
        raise Conflict(
            "the cluster or the new stores changed in the meantime, so nothing was replaced",
            hint="run the command again",
        )
    aside.move(folder, _committed(paths))
    return intent


def install(paths: ClusterPaths, intent: Intent) -> None:
    """Take the steps on files, before a new supervisor reads `cluster.json`."""
    move_stores(paths, intent)
    record_ids(paths, intent)


def unmoved(paths: ClusterPaths, intent: Intent) -> list[str]:
    """The nodes whose new store is not in its place yet."""
    return [name for name in intent.new.names if (_committed(paths) / name / "db").exists()]


def move_stores(paths: ClusterPaths, intent: Intent) -> None:
    """Set the old stores aside, and move the new ones into their places."""
    place = paths.aside / Path(intent.result["set_aside"]).name  # the data may have been moved
    for name in unmoved(paths, intent):
        new, folder = _committed(paths) / name, paths.folder(name)
        if not aside.cluster_id_of(place):
            aside.create(place, intent.old.cluster_id)
        inner_folder(folder)
        with _without_process(folder):
            for file in OLD_FILES:
                aside.set_aside(folder / file, place / name)
            if (new / "db.mark").exists():
                aside.set_aside(folder / "db.mark", place / name)
                aside.move(new / "db.mark", folder / "db.mark")
            aside.move(new / "db", folder / "db")


def record_ids(paths: ClusterPaths, intent: Intent) -> None:
    """Record the IDs and the revision of the stores that were moved."""
    restored_stores.record(paths, {intent.new.member_id(n): u for n, u in intent.uuids.items()})
    if (revision := intent.result["bumped_to"] or 0) > highest_bump(paths):
        write_json(_bumped(paths), {"revision": revision})
    stored = configuration.load(paths.config)
    if stored is not None and stored[1] == intent.old:
        config = replace(stored[0], seed_digest=intent.seed_digest)
        configuration.save(paths.config, config, intent.new)


def finish(paths: ClusterPaths) -> None:
    """Forget an intent that is installed."""
    discard(_committed(paths))


def highest_bump(paths: ClusterPaths) -> int:
    """Clients may have seen this revision, even if no store is left that shows it."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        return int(read_json(_bumped(paths))["revision"])
    return 0


def check_movable(paths: ClusterPaths, names: tuple[str, ...]) -> None:
    """Check before a commit that `install` can move the stores.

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


def _committed(paths: ClusterPaths) -> Path:
    return paths.saved / ".operation"


def _bumped(paths: ClusterPaths) -> Path:
    return paths.saved / ".bumped.json"


def _read(folder: Path) -> Intent | None:
    try:
        return msgspec.convert(read_json(folder / FILE), Intent)
    except (FileNotFoundError, NotADirectoryError):
        return None
    except (ValueError, msgspec.ValidationError) as error:
        raise Conflict(
            f"{folder / FILE} is corrupt: {error}",
            hint=f"mv {quote(str(folder))} DIR, then repeat the recovery or the restore",
        ) from error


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
