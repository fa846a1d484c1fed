"""Simulates a power cut: removes the data that a killed member had not synced.

After a kill, everything that the process gave to the kernel still reaches the disk. So a kill alone
cannot show a missing sync. A member that may lose power therefore records the synced length of its
write-ahead log in a file beside the database. After the kill, `cut_power` truncates the log:

    1. after each synced write, `SyncRecord` notes the length of the log
    2. after kill -9, `cut_power` cuts the log to that length, or to a random greater one

Only writes that ask for a sync count. A member with a bug that answers before its sync loses data,
and the bug becomes visible.

The mark file (`store.mark`) is not synced after the start, so `cut_power` restores its content from
the start. LevelDB syncs all its other files before it depends on them.

    n1.synced    pid u64 | mark at the start | for each of the last logs: number, synced length u64
"""

import mmap
import os
import re
import threading
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any, Final

from conclave.atomic_file import replacing
from conclave.store.directory import DataDirectory
from conclave.store.leveldb import LevelDBEngine

_WORD: Final = 8
_LOGS: Final = 64
"""Number of logs recorded. LevelDB keeps two or three."""
_LENGTH_BITS: Final = 40
_LOG: Final = re.compile(r"(\d+)\.log")


class SyncRecord:
    """Records how much of each log is synced. Any thread may use it, one at a time."""

    def __init__(self, directory: DataDirectory) -> None:
        """Begin with the existing files, which `store.boot` has synced.

        Raises:
            OSError: the file cannot be written.
        """
        self._directory = directory.path
        self._lock = threading.Lock()
        self._words = _create(_path(directory), directory.mark_path.read_bytes())
        for number, log in _logs(self._directory):
            self._set_length(number, log.stat().st_size)
        self._log = -1
        """The descriptor of the log that was written last; -1 = that log is deleted."""
        self._number = self._length = 0
        self._open_newest_log()

    def synced(self) -> None:
        """Record that everything written so far is on stable storage."""
        with self._lock:
            # `lseek` has a fifth of the cost of `fstat`.
            if self._log >= 0 and (length := os.lseek(self._log, 0, os.SEEK_END)) != self._length:
                self._length = length
                self._set_length(self._number, length)
            else:  # the last write went to a new log
                self._open_newest_log()

    def close_deleted_log(self) -> None:
        """Free the space of a log that a flush has replaced. The next write may never come."""
        with self._lock:
            deleted = self._log
            if deleted < 0 or os.fstat(deleted).st_nlink:
                return
            self._log = -1
        os.close(deleted)  # takes long, so the writer must not wait for it

    def _open_newest_log(self) -> None:
        """Change to the newest log."""
        if self._log >= 0:
            os.close(self._log)
        self._number, newest = max(_logs(self._directory))
        self._log = os.open(newest, os.O_RDONLY | os.O_CLOEXEC)
        self._length = os.lseek(self._log, 0, os.SEEK_END)
        self._set_length(self._number, self._length)

    def _set_length(self, number: int, length: int) -> None:
        """Store both numbers in one word, so that a kill cannot separate them."""
        self._words[number % _LOGS] = number << _LENGTH_BITS | length


class _RecordedBatch:
    """A synced batch that is recorded when it is written."""

    __slots__ = ("_batch", "_record", "delete", "put")

    def __init__(self, batch: Any, record: SyncRecord) -> None:
        self._batch = batch
        self._record = record
        self.put, self.delete = batch.put, batch.delete

    def write(self) -> None:
        self._batch.write()
        self._record.synced()


class _RecordedDatabase:
    """A LevelDB database whose synced writes are recorded."""

    def __init__(self, database: Any, record: SyncRecord) -> None:
        self._database = database
        self._record = record

    def write_batch(self, *, sync: bool = False, **options: bool) -> Any:
        batch = self._database.write_batch(sync=sync, **options)
        return _RecordedBatch(batch, self._record) if sync else batch

    def compact_range(self, **bounds: bytes | None) -> None:
        self._database.compact_range(**bounds)
        self._record.close_deleted_log()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._database, name)


def expect_power_cuts(engine: LevelDBEngine, directory: DataDirectory) -> None:
    """Record synced writes from now on, at a few microseconds per write.

    Raises:
        OSError: the file cannot be written.
    """
    engine._db = _RecordedDatabase(engine._db, SyncRecord(directory))


def cut_power(path: Path, rng: Random) -> int | None:
    """Remove the data that was not synced when the owner of a database was killed.

    Args:
        path: the LevelDB directory. Its owner was killed by SIGKILL and has not been restarted.
        rng: decides whether a part of the unsynced data survives, and how much.

    Returns the number of bytes removed. None if the last owner has not recorded what it synced, as
    during its start. Its files then stay as they are.

    Raises:
        DirectoryHeld: the owner is still alive.
        OSError: a file cannot be changed.
    """
    directory = DataDirectory(path)
    found = _read(directory)
    with directory:
        if found is None:
            return None
        mark, synced = found
        with open(directory.mark_path, "r+b") as file:
            file.write(mark)
        return sum(_truncate_log(log, synced.get(number, 0), rng) for number, log in _logs(path))


def _truncate_log(log: Path, synced: int, rng: Random) -> int:
    length = log.stat().st_size
    certain = min(synced, length)
    survives = rng.choice((certain, rng.randint(certain, length)))
    os.truncate(log, survives)
    return length - survives


def _logs(directory: Path) -> Iterator[tuple[int, Path]]:
    for file in directory.iterdir():
        if (name := _LOG.fullmatch(file.name)) is not None:
            yield int(name[1]), file


def _path(directory: DataDirectory) -> Path:
    return directory.path.with_name(directory.path.name + ".synced")


def _create(path: Path, mark: bytes) -> "memoryview[int]":
    """Create the file and return its words for the logs."""
    with replacing(path, sync=False) as new:
        new.write(os.getpid().to_bytes(_WORD, "little") + mark + bytes(_WORD * _LOGS))
    with open(path, "r+b") as file:
        return memoryview(mmap.mmap(file.fileno(), 0))[-_WORD * _LOGS :].cast("Q")


def _read(directory: DataDirectory) -> tuple[bytes, dict[int, int]] | None:
    """The mark and the synced length of each log; None if the last owner recorded nothing."""
    try:
        content = _path(directory).read_bytes()
        owner = int(directory.lock_path.read_bytes())
    except (FileNotFoundError, ValueError):
        return None
    if owner != int.from_bytes(content[:_WORD], "little"):
        return None
    words = memoryview(content)[-_WORD * _LOGS :].cast("Q")
    lengths = {word >> _LENGTH_BITS: word & (1 << _LENGTH_BITS) - 1 for word in words if word}
    return content[_WORD : -_WORD * _LOGS], lengths
