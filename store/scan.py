"""Reads ranges of a LevelDB database, without keeping its files.

An open iterator keeps every table that existed at its creation, also after a compaction has
replaced it. A slow reader would double the size of the directory. So a scan holds a snapshot, which
keeps only the records that have changed since, and opens an iterator for one chunk at a time.

Source: LevelDB db/db_impl.cc (NewInternalIterator, DeleteObsoleteFiles).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from itertools import chain, takewhile
from operator import gt, le
from typing import Any, Final, Self
from weakref import ref

from conclave.chunks import CHUNK_RECORDS, Chunk, is_full, take_chunk

_FIRST_RECORDS: Final = 16
_GROWTH: Final = 4
"""Chunks begin small, because many readers need only a few records."""
_CALLS_WITHOUT_SEEKS: Final = 64


class _Period:
    """The time between two calls of `Readers.so_far`. Each snapshot refers to its period, and each
    period to the next. So a period exists as long as a snapshot of it, or an older one, is open."""

    __slots__ = ("__weakref__", "following")
    following: _Period


class Readers:
    """The open snapshots of one database. Any thread may use it."""

    def __init__(self) -> None:
        self.period = _Period()

    def so_far(self) -> Callable[[], bool]:
        """Return a function that tells whether any snapshot from before this call is open."""
        ended = self.period
        self.period = ended.following = _Period()
        alive = ref(ended)
        return lambda: alive() is not None


class LiveRecords:
    """The records below a prefix, without it. plyvel adds and removes the prefix in C."""

    def __init__(self, database: Any, readers: Readers, prefix: bytes = b"") -> None:
        self._records = database.prefixed_db(prefix) if prefix else database
        self._readers = readers
        self._prefix = prefix
        # An attribute instead of a method: state reads are frequent, and this saves a Python frame.
        self.get: Callable[[bytes], bytes | None] = partial(
            self._records.get, verify_checksums=True
        )
        self._calls_without_seeks = 0

    def get_all(self, keys: list[bytes]) -> list[bytes | None]:
        """Find existing keys with one iterator.

        LevelDB compacts a table after a few hundred gets have passed it. Under bulk updates, it
        would merge each new table with the whole database. A seek does not count, but one for a
        missing key passes over all deleted records behind it. So after that, gets are used.
        """
        values: list[bytes | None] = []
        if self._calls_without_seeks:
            self._calls_without_seeks -= 1
        else:
            found = self._records.iterator(verify_checksums=True)
            for key in keys:
                found.seek(key)
                record = next(found, None)
                if record is None or record[0] != key:
                    self._calls_without_seeks = _CALLS_WITHOUT_SEEKS
                    break
                values.append(record[1])
        return values + list(map(self.get, keys[len(values) :]))

    def snapshot(self) -> Snapshot:
        period = self._readers.period  # first, or the snapshot could count as newer than it is
        return Snapshot(self._records.snapshot(), self._prefix, period)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return self.snapshot().scan(lo, hi, reverse=reverse)

    def chunks(self, lo: bytes, hi: bytes) -> Iterator[Chunk]:
        return self.snapshot().chunks(lo, hi)


class Snapshot:
    """The records at one instant. It is released by `close`, or with the last reference to it."""

    __slots__ = ("_period", "_prefix", "_snapshot")

    def __init__(self, snapshot: Any, prefix: bytes, period: _Period) -> None:
        self._snapshot = snapshot
        self._prefix = prefix
        self._period: _Period | None = period

    def get(self, key: bytes) -> bytes | None:
        value: bytes | None = self._snapshot.get(key, verify_checksums=True)
        return value

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return chain.from_iterable(self.chunks(lo, hi, reverse=reverse))

    def chunks(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[Chunk]:
        records_max = _FIRST_RECORDS
        while chunk := take_chunk(
            self._iterate(lo, hi, reverse=reverse, is_long=records_max > _FIRST_RECORDS),
            records_max,
        ):
            continues, last = is_full(chunk, records_max), chunk[-1][0]
            yield chunk
            if not continues:
                return
            lo, hi = (lo, last) if reverse else (last + b"\0", hi)
            records_max = min(records_max * _GROWTH, CHUNK_RECORDS)

    def close(self) -> None:
        self._snapshot.close()
        self._period = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _iterate(
        self, lo: bytes, hi: bytes, *, reverse: bool, is_long: bool
    ) -> Iterator[tuple[bytes, bytes]]:
        """Open an iterator.

        An empty range (`lo >= hi`) is answered here, because LevelDB does not accept it. plyvel
        gets no `start`, because version 1.5 skips a record there if it is the first one found in
        reverse order. It checks `stop` faster than Python. But without it, a record behind `hi`
        shows that plyvel has checked for errors, which saves a second pass over the deleted records
        of an empty range.
        """
        if hi and lo >= hi:
            return iter(())
        stop = hi if hi and (reverse or is_long) else None
        found = self._snapshot.iterator(stop=stop, reverse=reverse, verify_checksums=True)
        if not reverse:
            found.seek(lo)
        first = next(found, None)
        if first is None:
            with closing(self._snapshot.raw_iterator(verify_checksums=True)) as again:
                again.seek(self._prefix + lo)  # the same blocks, to get the same error
            return iter(())
        records = chain((first,), found, _end_error(found, first[0]))
        if reverse:  # a tuple with only a key compares the keys, in C
            return takewhile(partial(le, (lo,)), records)
        return takewhile(partial(gt, (hi,)), records) if hi and not stop else records


def _end_error(found: Any, seen: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield no records, but raise the error that may have ended the scan `found`.

    LevelDB skips a block that it cannot read, and remembers the error. plyvel checks for it when it
    has found a record, but not at the end. Without this check, a scan would miss the last blocks
    and look complete. Seeking a key that was `seen` makes plyvel check. A step back would pass over
    all deleted records again.
    """
    found.seek(seen)
    yield from ()
