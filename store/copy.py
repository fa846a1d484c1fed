"""Copies the files of a member for a saved state or for another founder, and restores them.

    to save:     copy_member (while the member is suspended or stopped), then settle
    to restore:  link_member (another copy, which then takes the member's place)
    to found:    clone_founder

A copy of a suspended member has the files that a kill at that moment would have left, and the
store can start from these. `settle` moves its write-ahead log into tables. LevelDB begins a new log
and a new manifest when it opens a database, and never changes a table. So many copies can share the
files of a settled one. Each has its own mark file (`store.mark`), which is changed in place.
"""

import errno
import os
import shutil
from contextlib import closing
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from conclave import progress
from conclave.atomic_file import sync_path
from conclave.store.commit import figures_of
from conclave.store.config import OFFLINE
from conclave.store.directory import DataDirectory
from conclave.store.mark import Mark
from conclave.store.record import META, Head, Meta, encode_meta

_OWN: Final = frozenset({"LOCK", "LOG", "LOG.old"})
"""LevelDB's files without data."""
_TABLE: Final = ".ldb"


def copy_member(source: Path, target: Path) -> None:
    """Copy database and mark of a member that does not run, or is suspended. Nothing is synced.

    Tables are only hard-linked, so that a large member is not suspended for long. `settle` replaces
    the links by copies.

    Raises:
        OSError: a file cannot be read or written.
    """
    target.mkdir(parents=True)
    for path in source.iterdir():
        linked = path.suffix == _TABLE and _link(path, target / path.name)
        if path.name not in _OWN and not linked:
            shutil.copyfile(path, target / path.name)
    shutil.copyfile(DataDirectory(source).mark_path, DataDirectory(target).mark_path)


def settle(copy: Path) -> None:
    """Write the log of a copy into tables, remove files that are not needed, and sync all.

    Raises:
        OSError: the copy cannot be used.
    """
    from conclave.store.leveldb import LevelDBEngine, describe_failure

    for table in copy.glob(f"*{_TABLE}"):
        # The member may still write a table that was begun before the copy. LevelDB would use the
        # number, and so the file, for a new one.
        separate = table.with_suffix(".new")
        shutil.copyfile(table, separate)
        os.replace(separate, table)
    try:
        LevelDBEngine(copy, OFFLINE).close()
    except LevelDBEngine.failures as error:
        raise OSError(errno.EIO, describe_failure(error), str(copy)) from error
    for path in (*copy.iterdir(), DataDirectory(copy).mark_path, copy, copy.parent):
        sync_path(path)


def link_member(settled: Path, target: Path, *, sync: bool = True) -> None:
    """Make another copy of a settled one, which shares the files of the database.

    Args:
        sync: let the copy survive a power cut.

    Raises:
        OSError: a file cannot be read or written.
    """
    target.mkdir(parents=True)
    for path in settled.iterdir():
        if path.name not in _OWN and not _link(path, target / path.name):
            shutil.copyfile(path, target / path.name)
            if sync:
                sync_path(target / path.name)
    mark = DataDirectory(target).mark_path
    shutil.copyfile(DataDirectory(settled).mark_path, mark)
    for path in (mark, target, target.parent) if sync else ():
        sync_path(path)


def renew_mark(database: Path, meta: Meta, head: Head) -> None:
    """Replace the mark of a closed copy that has got this identity and head, and sync it."""
    path = DataDirectory(database).mark_path
    with closing(Mark.create(path, meta.uuid, meta.member_id)) as mark:
        mark.update(figures_of(meta, head))
        mark.sync()


def clone_founder(source: Path, target: Path, cluster_id: int, member_id: int) -> None:
    """Copy a closed store that has never run, for another founding member, and sync it.

    The members share no files, so that damage to one does not reach the others.

    Raises:
        One of `LevelDBEngine.failures`: a file cannot be read or written.
    """
    from conclave.store.leveldb import LevelDBEngine

    target.mkdir(parents=True)
    files = [path for path in source.iterdir() if path.name not in _OWN]
    for done, path in enumerate(files, 1):
        shutil.copyfile(path, target / path.name)
        sync_path(target / path.name)
        progress.report(f"copying the data for {target.parent.name}", done, len(files))
    uuid = os.urandom(16)
    with closing(LevelDBEngine(target, OFFLINE)) as engine:
        engine.write([(META, encode_meta(Meta(uuid, cluster_id, member_id)))])
    with (
        closing(Mark(DataDirectory(source).mark_path)) as original,
        closing(Mark.create(DataDirectory(target).mark_path, uuid, member_id)) as mark,
    ):
        mark.update(replace(original.figures, uuid=uuid, member_id=member_id))
        mark.sync()


def _link(path: Path, target: Path) -> bool:
    """Create a hard link. Returns False if the file system cannot."""
    try:
        os.link(path, target)
    except OSError:
        return False
    return True
