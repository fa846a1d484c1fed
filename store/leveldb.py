"""Implements `store.engine` on LevelDB. The only module that imports its Python binding.

The binding is plyvel, or its fork plyvel-next, which has wheels for newer Pythons and more
machines. Both have the same interface and file format. `setup.cfg` says where each is installed.
Wheels contain LevelDB. A plyvel that is built from source uses the system's.

Options, and the reason for each:

- `paranoid_checks`: without it, LevelDB skips a damaged block of the write-ahead log, and its
  records are missing from the middle of the log.
- `verify_checksums` on every read: without it, a flipped bit in a table is returned as good data.
- `sync=True` on every write but those of `load`. A batch is only written when it is complete.
- No compression: files are mapped into memory, and each read verifies the block that it uses.
  A LevelDB without Snappy can therefore read every store.

Beyond LevelDB's own behaviour:

- Every table is opened at the start. LevelDB opens a table when it needs it, and treats a deleted
  one as if it did not contain the key. An open file stays readable.
- The directory is synced after LevelDB has created a file. LevelDB does this only for a manifest,
  so a power cut could lose a whole write-ahead log.
- `rewrite` writes beside the writer thread, which LevelDB allows. It deletes two keys that no other
  code uses.
- A requested compaction checks the disk space first. After one has failed, LevelDB fails every
  write until the database is opened again.

Threads: LevelDB allows reads beside the one writing thread, and plyvel releases the GIL in gets,
writes and compactions. Calling `close` while another thread is in a call is a use after free, so
join the writer first. A process with an open database must not fork: LevelDB's background thread
does not exist in the child, which would hang at its first flush.
"""

import errno
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

from conclave.failpoint import armed, failpoint
from conclave.store.background import Background, final_time
from conclave.store.config import StoreConfig
from conclave.store.engine import Operation, Ranges, Reader
from conclave.store.errors import StillRead
from conclave.store.garbage import worth_rewriting
from conclave.store.room import NoRoom, Room
from conclave.store.scan import LiveRecords, Readers, Snapshot
from conclave.store.space import reserve_for
from conclave.store.tables import Table, parse_tables, parts_of, step_bytes, unused_keys

try:
    import plyvel_next as plyvel
except ModuleNotFoundError:
    import plyvel

DAMAGE: Final[tuple[type[Exception], ...]] = (plyvel.CorruptionError,)
"""Exceptions for damaged data."""
REFUSED: Final[tuple[type[Exception], ...]] = (plyvel.IOError,)
"""Exceptions if the system refuses a read or write, for example without free descriptors. They say
nothing about the data."""
_SLOWDOWN_TABLES: Final = 8
"""Number of tables on level 0 from which writes are slowed down here. From this number on, LevelDB
delays each write by a millisecond, whatever its size. At twelve it blocks writes until a compaction
has ended."""
_SLOWDOWN_BYTES_PER_SECOND: Final = 32 << 20
"""Write rate at `_SLOWDOWN_TABLES` tables. Each further table halves it."""
_SLOWDOWN_WRITE_BYTES: Final = 4 << 10
"""Smaller writes are not slowed down here: LevelDB's own millisecond is longer than their pause."""
_PAUSE_SECONDS_MAX: Final = 0.25
_POLL_SECONDS: Final = 0.01
_FLUSH_SECONDS_MAX: Final = 120.0
"""After a failed flush, the log stays."""
_COMPACT_WAIT_SECONDS: Final = 1.0
_REWRITE_WAIT_SECONDS: Final = 10.0
"""Longest waits for older snapshots and scans, for which LevelDB would keep deleted records."""
_DELETE_TRIES: Final = 3
_NO_KEY: Final = b"\xff"
_RECORD_OVERHEAD_BYTES: Final = 16
"""A table also has a record's sequence number, its lengths, and its part of index and filter."""
_COUNT_SECONDS_MAX: Final = 20.0


def describe_failure(error: BaseException) -> str:
    """LevelDB's message, which plyvel passes as bytes."""
    words = [
        word.decode(errors="replace") if isinstance(word, bytes) else str(word)
        for word in error.args
    ]
    return " ".join(words)


def pause_after(size: int, tables: int) -> float:
    """Seconds to wait after a write of `size` bytes with `tables` tables on level 0.

    On a busy machine, large values can arrive faster than LevelDB compacts them. LevelDB would then
    block all writes for seconds, and a leader with a blocked disk is replaced. This spreads
    the wait over the writes that cause it.
    """
    if tables < _SLOWDOWN_TABLES:
        return 0.0
    return min(
        size / _SLOWDOWN_BYTES_PER_SECOND * 2 ** (tables - _SLOWDOWN_TABLES), _PAUSE_SECONDS_MAX
    )


class LevelDBEngine:
    """An open database. Every write is atomic and synced."""

    failures: tuple[type[Exception], ...] = (plyvel.Error, OSError)

    def __init__(self, path: Path, config: StoreConfig, *, create: bool = False) -> None:
        """Open the database in `path`, or create it there.

        Raises:
            plyvel.Error: the data is damaged, files are missing, or this process holds the lock
                already.
        """
        self._path = path
        self._config = config
        self.room = Room(path)
        self._readers = Readers()
        self._background = Background(path, lowers_priority=config.serves_clients)
        self._db: Any = plyvel.DB(
            os.fspath(path),
            create_if_missing=create,
            error_if_exists=create,
            paranoid_checks=True,
            write_buffer_size=config.write_buffer_bytes,
            max_open_files=config.files_open_max,
            lru_cache_size=config.block_cache_bytes,
            block_size=config.block_bytes,
            max_file_size=config.table_bytes,
            bloom_filter_bits=config.bloom_bits_per_key,
            compression=None,
        )
        self._directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        self._directory_synced_ns = 0
        self.before_write: Callable[[], None] | None = None
        """Called before each write: an injected fault waits there, or raises LevelDB's error."""
        self._next_write_at = 0.0
        """Earliest time of the next write."""
        self._sizes: dict[str, int] = {}
        """Last known size of the files by suffix."""
        try:
            self._sync_directory_if_changed()
            self._open_tables()
            self._background.start()
        except BaseException:
            self.close()
            raise
        self._records = LiveRecords(self._db, self._readers)
        self.get = self._records.get

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return self._records.scan(lo, hi, reverse=reverse)

    def prefixed(self, prefix: bytes) -> LiveRecords:
        return LiveRecords(self._db, self._readers, prefix)

    def write(self, operations: Iterable[Operation]) -> None:
        self._commit(*self._batch_of(operations))

    def load(self, batches: Iterable[Sequence[Operation]], prefix: bytes = b"") -> None:
        """LevelDB writes a batch without the GIL, while Python computes the next one.

        Each run gets tables of its own, because LevelDB compacts only tables that overlap. Tables
        are synced, so the write-ahead logs need not be.
        """
        target, flush = self._db.prefixed_db(prefix), self._flush
        with ThreadPoolExecutor(1, "store-loader") as thread:
            written = thread.submit(flush)
            for operations in batches:
                batch, size = self._batch_of(operations, target.write_batch())
                written.result()
                written = thread.submit(partial(self._commit, batch, size) if operations else flush)
            written.result()
        flush()
        self.write(())  # only a write reports a failed flush

    def _batch_of(self, operations: Iterable[Operation], batch: Any = None) -> tuple[Any, int]:
        """A batch of LevelDB, by default a new and synced one, and the bytes of its values."""
        batch, size = batch or self._db.write_batch(sync=True), 0
        put, delete = batch.put, batch.delete
        for key, value in operations:
            if value is None:
                delete(key)
            else:
                put(key, value)
                size += len(value)
        return batch, size

    def _commit(self, batch: Any, size: int) -> None:
        if (before_write := self.before_write) is not None:  # the fault may end on another thread
            before_write()
        if armed:
            failpoint("store.before-sync")
        if self._next_write_at:
            time.sleep(max(0.0, self._next_write_at - time.monotonic()))
        batch.write()
        self._sync_directory_if_changed()
        self._next_write_at = 0.0
        if size >= _SLOWDOWN_WRITE_BYTES:
            tables = int(self._db.get_property(b"leveldb.num-files-at-level0"))
            if pause := pause_after(size, tables):
                self._next_write_at = time.monotonic() + pause
        if armed:
            failpoint("store.after-sync")

    def snapshot(self) -> Snapshot:
        return self._records.snapshot()

    def size_on_disk(self) -> int:
        return self._bytes_of_files("")

    def size_of(self, lo: bytes, hi: bytes) -> int:
        return int(self._db.approximate_size(lo, hi))

    def unsettled_bytes(self) -> int:
        """Size of the write-ahead logs, whose records are in no table yet."""
        return self._bytes_of_files(".log")

    def compact(self, lo: bytes, hi: bytes) -> None:
        self._compact(lo, hi, _KeptRecords(self, self._await_readers(_COMPACT_WAIT_SECONDS)))

    def rewrite(self, lo: bytes, hi: bytes, clean: Ranges = (), *, thorough: bool = True) -> None:
        """Merge all tables of the range, including the lowest level."""
        if armed:
            failpoint("defragmentation.before-rewrite")
        is_still_read = self._await_readers(_REWRITE_WAIT_SECONDS)
        bounds = [lo, *chain.from_iterable(clean), hi]
        ranges: Ranges = list(zip(bounds[::2], bounds[1::2], strict=True))
        if not thorough and not self._room_is_low():
            ranges = self._with_garbage(ranges)
        kept = _KeptRecords(self, is_still_read)
        for start, stop in ranges:
            self._merge_all(start, stop, kept)
        self._delete_replaced_files()
        if is_still_read and self._with_garbage(ranges):
            raise StillRead
        if armed:
            failpoint("defragmentation.after-rewrite")

    def close(self) -> None:
        if not self._db.closed:
            self._background.close()
            self._db.close()
            os.close(self._directory)

    def _merge_all(self, lo: bytes, hi: bytes, kept: "_KeptRecords") -> None:
        """Replace each table that overlaps a range.

        LevelDB merges tables only downwards, where one overlaps another. So it leaves tables of the
        lowest level alone, although they may have records that a snapshot needed. The deletion of
        an unused key within such a table sinks down to it, and makes LevelDB merge it.
        """
        if self._room_is_low():  # even the flush needs some
            self._check_room(kept)
        self._flush()
        old = {table.number for table in self._tables()}
        self._compact(lo, hi, kept)
        if keys := unused_keys([each for each in self._tables() if each.number in old], lo, hi):
            deletions, _ = self._batch_of((key, None) for key in keys)
            deletions.write()
            self._compact(keys[0], keys[-1], kept)

    def _await_readers(self, seconds: float) -> bool:
        """Wait for the snapshots and scans that are open. Returns True if one has not ended."""
        return not _wait_while(self._readers.so_far(), seconds)

    def _with_garbage(self, ranges: Ranges) -> Ranges:
        self._flush()
        tables = self._tables()
        parts = [part for each in ranges for part in parts_of(tables, *each)]
        return worth_rewriting(self, parts, self._config.block_bytes)

    def _delete_replaced_files(self) -> None:
        """LevelDB deletes files only at the end of a compaction or a flush. It misses those that a
        read uses at that moment."""
        with self._background.holding_nothing():
            for _ in range(_DELETE_TRIES):
                if self._bytes_of_files(".ldb") <= sum(each.size_bytes for each in self._tables()):
                    return
                self._flush()

    def _flush(self) -> None:
        """Write the records in memory to a table."""
        self._compact_range(_NO_KEY, _NO_KEY)

    def _compact(self, lo: bytes, hi: bytes, kept: "_KeptRecords") -> None:
        """On a low disk, compact part by part, and check the space before each."""
        if not self._room_is_low():
            self._compact_range(lo, hi)
            return
        with self._background.holding_nothing():
            for start, stop in parts_of(self._tables(), lo, hi):
                self._check_room(kept)
                self._compact_range(start, stop)

    def _compact_range(self, lo: bytes, hi: bytes) -> None:
        self._await_flush()
        self._db.compact_range(start=lo, stop=hi or None)

    def _room_is_low(self) -> bool:
        """Whether the disk lacks room for two more copies. Readers and `Background` may hold the
        replaced tables of two levels."""
        size = self.size_on_disk()
        return self.room.free_bytes() < self.room.for_all(2 * size + reserve_for(size))

    def _check_room(self, kept: "_KeptRecords") -> None:
        """Each member needs room for one step, and for the writes meanwhile. That covers its
        reserve, because LevelDB runs no other compaction at the same time."""
        self._delete_replaced_files()
        config, tables = self._config, self._tables()
        step = step_bytes(tables, self.unsettled_bytes(), config.table_bytes, kept.size_up_to)
        needed = self.room.for_all(step + min(reserve_for(step), config.write_buffer_bytes))
        if (free := self.room.free_bytes()) < needed:
            raise NoRoom(free, needed)

    def _await_flush(self) -> None:
        """Wait while LevelDB turns a full write buffer into a table, and then deletes its log.

        A compaction would wait for this at the head of LevelDB's queue of writes. After a long
        change, that blocks the Raft log for seconds, and a leader is replaced.
        """
        with suppress(OSError):  # for example, no descriptor is free
            full = sorted(self._path.glob("[0-9]*.log"), key=lambda log: (len(log.name), log))[:-1]
            _wait_while(lambda: any(map(Path.exists, full)), _FLUSH_SECONDS_MAX)

    def _open_tables(self) -> None:
        """Open the existing tables. LevelDB opens new tables itself when it checks them.

        Seeking to a key opens, on each level, the table that covers it.

        Raises:
            plyvel.Error: a table cannot be opened.
        """
        with closing(self._db.raw_iterator(verify_checksums=True)) as position:
            for table in self._tables():
                for key in table.ends():
                    position.seek(key)

    def _tables(self) -> list[Table]:
        return parse_tables(self._db.get_property(b"leveldb.sstables") or b"")

    def _bytes_of_files(self, suffix: str) -> int:
        """Total size of the files. If no file descriptor is free, the last known value."""
        total = 0
        try:
            with os.scandir(self._path) as files:
                for file in files:
                    if not file.name.endswith(suffix):
                        continue
                    try:
                        total += file.stat().st_size
                    except FileNotFoundError:  # a compaction just removed it
                        continue
        except OSError as error:
            if error.errno not in (errno.EMFILE, errno.ENFILE):
                raise
            return self._sizes.get(suffix, 0)
        self._sizes[suffix] = total
        return total

    def _sync_directory_if_changed(self) -> None:
        """Sync the directory after LevelDB has created a file, so that a new log can be found after
        a power cut. This happens before its content is acknowledged.

        A change of the directory's modification time shows a new file.
        """
        changed_ns = os.fstat(self._directory).st_mtime_ns
        if changed_ns == self._directory_synced_ns:
            return
        os.fsync(self._directory)
        self._directory_synced_ns = final_time(changed_ns)


class _KeptRecords:
    """Measures the records that a compaction keeps. It reads only as many as it has to, and each of
    them once."""

    def __init__(self, reader: Reader, is_still_read: bool) -> None:
        """`is_still_read`: an old snapshot is open, so any number of deleted records may stay."""
        self._reader = reader
        self._size = sys.maxsize if is_still_read else 0
        self._next: bytes | None = b""
        """The key at which counting continues; None = all are counted."""
        self._deadline = time.monotonic() + _COUNT_SECONDS_MAX

    def size_up_to(self, bytes_max: int) -> int:
        """Their size in tables, or `bytes_max` if that is less or counting takes too long."""
        if self._next is not None:
            for key, value in self._reader.scan(self._next, b""):
                if self._size >= bytes_max or time.monotonic() > self._deadline:
                    self._next = key
                    return bytes_max
                self._size += len(key) + len(value) + _RECORD_OVERHEAD_BYTES
            self._next = None
        return min(self._size, bytes_max)


def _wait_while(condition: Callable[[], bool], seconds: float) -> bool:
    """Returns False if the condition still holds after this time."""
    deadline = time.monotonic() + seconds
    while condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_SECONDS)
    return True
