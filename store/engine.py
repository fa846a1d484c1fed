"""The interface of an ordered map of bytes on disk.

Keys sort as unsigned bytes, and ranges are half-open. An engine offers reads, atomic synced writes
and consistent snapshots. There are no unsynced writes: a later synced write would not cover them if
LevelDB has changed to a new log file in between.

`store.leveldb` implements it on disk, and `tests.support.memory.engine` in memory.
`tests/store/test_engine.py` tests both.

Threads: one thread writes, any thread reads. Call `close` after all of them have finished.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol, Self

from conclave.chunks import Chunk

Operation = tuple[bytes, bytes | None]
"""Key (not empty) and new value. None deletes the key, which does not have to exist."""
Ranges = Sequence[tuple[bytes, bytes]]


class Reader(Protocol):
    """Read access to sorted records."""

    def get(self, key: bytes, /) -> bytes | None:
        """The value of `key`, or None."""

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Records with `lo <= key < hi` in key order, or in reverse order.

        The iterator shows the records as of the call to `scan`, even if they change meanwhile. An
        empty `hi` means "to the end". Like a snapshot, an unfinished scan uses disk space.
        """


class ChunkReader(Reader, Protocol):
    """Read access for work on many records."""

    def get_all(self, keys: list[bytes]) -> list[bytes | None]:
        """`get` of each key. Better for the database, if nearly all of them exist."""

    def chunks(self, lo: bytes, hi: bytes) -> Iterator[Chunk]:
        """The records of `scan`, in chunks. Faster than cutting a scan."""


class EngineSnapshot(Reader, Protocol):
    """The engine's content at one instant. Until it is closed, the records that are deleted or
    overwritten afterwards keep their disk space."""

    def close(self) -> None:
        """Release the snapshot. It cannot be read afterwards."""

    def __enter__(self) -> Self: ...

    def __exit__(self, *_: object) -> None: ...


class Engine(Reader, Protocol):
    """Read and write access to the records."""

    @property
    def failures(self) -> tuple[type[Exception], ...]:
        """Exceptions of reads and writes that are caused by the disk, not by the caller."""

    def prefixed(self, prefix: bytes) -> ChunkReader:
        """The records whose keys begin with `prefix`, without the prefix. As fast as the engine
        itself.

        No record has the bare prefix as its key, because keys are not empty here either.
        """

    def write(self, operations: Iterable[Operation]) -> None:
        """Apply all operations in order and atomically. Returns when they are on stable storage.

        After an exception in `failures`, the content of the disk is unknown. The caller must end
        the process, without a retry or a read.
        """

    def load(self, batches: Iterable[Sequence[Operation]], prefix: bytes = b"") -> None:
        """Write batches below a prefix. They are durable only after the call. When a batch is
        requested, all but the last one are readable.

        Records in key order are fastest. An empty batch separates two such *runs*.
        """

    def snapshot(self) -> EngineSnapshot:
        """A reader that does not see later writes."""

    def size_on_disk(self) -> int:
        """Bytes of all files, including deleted records."""

    def size_of(self, lo: bytes, hi: bytes) -> int:
        """Approximate bytes in files of the records in `[lo, hi)`, including deleted ones.

        Recent writes are not included, see `unsettled_bytes`. Takes a microsecond.
        """

    def unsettled_bytes(self) -> int:
        """Bytes of recent writes that `size_of` does not cover yet."""

    def compact(self, lo: bytes, hi: bytes) -> None:
        """Free the space of deleted records in `[lo, hi)`. Blocks the caller, but not other
        threads.

        Raises:
            NoRoom: the disk is too low to begin or to continue.
        """

    def rewrite(self, lo: bytes, hi: bytes, clean: Ranges = (), *, thorough: bool = True) -> None:
        """Free the space of all deleted or overwritten records in `[lo, hi)`. The disk has that
        space when the call returns.

        Blocks the caller, but not other threads. Any thread may call it, one at a time. `lo` and
        `hi` are not empty.

        Args:
            clean: ascending ranges without such records, which the engine may skip.
            thorough: False = unless the disk is low, it may also skip parts with few of them.

        Raises:
            NoRoom: as `compact`.
            StillRead: a snapshot or a scan from before the call has not ended in time.
        """

    def close(self) -> None:
        """Release files and memory. Idempotent."""
