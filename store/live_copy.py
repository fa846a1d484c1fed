"""Copies the database of a running member, without pausing it and without most of its Raft log.

    open all files ──► copy the tables and write-ahead logs ──► open the copy ──► all is synced

LevelDB never changes a complete table, only appends to a write-ahead log, and deletes a file only
after it has extended the manifest. So the files that are opened while the manifest stays the same
are those that a kill could have left. An open file stays readable after its deletion.

The source is only read, and the copy shares no inode with it. Tables with nothing but entries of
the Raft log are left out, so the log of the copy has gaps. `store.donor` discards it.
"""

import errno
import os
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from conclave.atomic_file import sync_path
from conclave.failpoint import armed, failpoint
from conclave.store import record
from conclave.store.config import StoreConfig
from conclave.store.errors import Damaged
from conclave.store.leveldb import LevelDBEngine
from conclave.store.manifest import ListedTable, decode_manifest
from conclave.store.room import NoRoom, Room
from conclave.store.space import reserve_for

ATTEMPTS_MAX: Final = 100
"""A busy database changes its manifest some ten times a second. An attempt takes milliseconds."""
_SYNC_THREADS: Final = 2
_DATA_FILES: Final = (".ldb", ".log")


@contextmanager
def copied(source: Path, target: Path, config: StoreConfig, room: Room) -> Iterator[LevelDBEngine]:
    """Replace `target` by a copy, and open it. The files are synced during the block, and by its
    end. The engine stays open, unless there is an exception.

    Raises:
        Damaged: the source lacks a file, or its manifest is corrupt.
        NoRoom: the copy would use the reserve of the members.
        One of `LevelDBEngine.failures`: a file cannot be read or written.
    """
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(mode=0o700, exist_ok=True)
    with ThreadPoolExecutor(_SYNC_THREADS, "store-sync") as threads, ExitStack() as on_failure:
        syncs = [threads.submit(_sync, file) for file in _copy_files(source, target, room)]
        engine = LevelDBEngine(target, config)
        on_failure.callback(engine.close)
        yield engine
        for sync in syncs:
            sync.result()
        sync_path(target)
        sync_path(target.parent)
        on_failure.pop_all()


def _copy_files(source: Path, target: Path, room: Room) -> Iterator[BinaryIO]:
    """Yield each copied table, still open. The other files need no sync, because LevelDB replaces
    them when it opens the copy."""
    with _opened(source) as (manifest_name, content, files):
        manifest = decode_manifest(content)
        manifest.tables = [table for table in manifest.tables if not _has_only_entries(table)]
        tables = [table.name for table in manifest.tables]
        logs = [name for name in files if _log_number(name) >= manifest.first_log]
        if missing := {*tables, f"{manifest.first_log:06}.log"} - files.keys():
            raise Damaged(f"{min(missing)} is missing")
        size = sum(os.fstat(files[name].fileno()).st_size for name in (*tables, *logs))
        if (free := room.free_bytes()) < (needed := size + room.for_all(reserve_for(size))):
            raise NoRoom(free, needed)
        for name in tables:
            if armed:
                failpoint("copy.before-table")
            yield _copy(files[name], target / name)
        for name in logs:
            _copy(files[name], target / name).close()
    (target / manifest_name).write_bytes(manifest.encode())
    (target / "CURRENT").write_text(f"{manifest_name}\n")


@contextmanager
def _opened(source: Path) -> Iterator[tuple[str, bytes, dict[str, BinaryIO]]]:
    """Yield the name and content of the manifest, and the open files of the same moment."""
    for _ in range(ATTEMPTS_MAX):
        with ExitStack() as stack:
            try:
                named = (source / "CURRENT").read_text(errors="replace").strip()
                manifest = source / re.sub(r"[^\w-]", "?", named)
                size = manifest.stat().st_size
                files: dict[str, BinaryIO] = {
                    path.name: stack.enter_context(path.open("rb", buffering=0))
                    for path in source.iterdir()
                    if path.suffix in _DATA_FILES and path.stem.isdigit()
                }
                if manifest.stat().st_size != size:
                    continue
                content = manifest.read_bytes()[:size]
            except FileNotFoundError:
                continue
            yield manifest.name, content, files
            return
    raise OSError(errno.EAGAIN, "the files keep changing, or are missing", str(source))


def _has_only_entries(table: ListedTable) -> bool:
    return table.first_key.startswith(record.ENTRY) and table.last_key.startswith(record.ENTRY)


def _log_number(name: str) -> int:
    """-1 = the file is not a write-ahead log."""
    return int(name.removesuffix(".log")) if name.endswith(".log") else -1


def _copy(original: BinaryIO, path: Path) -> BinaryIO:
    """Copy the bytes that the file has now. Returns the new file."""
    with ExitStack() as on_failure:
        copy = on_failure.enter_context(path.open("xb", buffering=0))
        left = os.fstat(original.fileno()).st_size
        while left and (sent := os.sendfile(copy.fileno(), original.fileno(), None, left)):
            left -= sent
        on_failure.pop_all()
    return copy


def _sync(file: BinaryIO) -> None:
    with file:
        os.fdatasync(file.fileno())
