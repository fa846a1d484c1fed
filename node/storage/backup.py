"""Converts the applied state into a snapshot file that etcd's own tools can restore.

Converting a large state takes seconds. It runs in steps of a few hundred records, from an engine
snapshot that later writes do not change. The *head* of a bbolt file, its two meta pages, is known
only after all other pages. So a first pass converts everything before a byte is sent.

A `Spool` keeps the pages of that pass if the disk has room. The engine snapshot is then released,
because it keeps old versions on the disk. Otherwise a second pass converts the state again, as fast
as the client reads. So a backup needs no disk space.

Source: etcd server/etcdserver/api/v3rpc/maintenance.go (Snapshot).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from hashlib import sha256
from itertools import islice

from conclave.failpoint import armed, failpoint
from conclave.node.machine.export import Bucket, Origin, buckets
from conclave.node.machine.view import View
from conclave.node.storage.disk import decode_conf
from conclave.node.storage.spool import Spool
from conclave.store.bolt import BoltWriter
from conclave.store.bolt.writer import HEAD_BYTES
from conclave.store.errors import check
from conclave.store.overlay import StateSnapshot

SLICE_BYTES = 1 << 20
"""Limits one call of `work`, because large values may follow small ones."""
AHEAD_BYTES = 256 << 10
"""The second pass stops when it is this far ahead of the client."""


class Backup:
    """One snapshot file. Call `work` until it returns True, and then `read` until it returns b"".
    Repeat both while bytes remain, unless the backup `is_lost`."""

    def __init__(
        self, state: View, origin: Origin, spool: Spool, release: Callable[[], None]
    ) -> None:
        """`state` must not change until `release` is called."""
        self._state = state
        self._origin = origin
        self._spool = spool
        self._release = release
        self._first = _Pass(buckets(state, origin))
        self._second: _Pass | None = None
        self._sent = 0
        self._digest = sha256()
        self.holds_state = True
        self.closed = False

    def work(self, records_max: int) -> bool:
        """Convert up to `records_max` records. Returns True when `read` has bytes."""
        if armed:
            failpoint("backup.before-slice")
        first = self._first
        if not first.done:
            first.work(records_max)
            self._spool.append(first.take_before(first.size))
            return self._end_first_pass()
        if self._second is None:
            self._second = _Pass(buckets(self._state, self._origin))
        second = self._second
        second.work(records_max)
        check(not second.done or second.head == first.head, "the state changed during a backup")
        second.take_before(self._sent)  # the spool has delivered them
        return second.done or second.size >= self._sent + AHEAD_BYTES

    @property
    def converted_bytes(self) -> int:
        """The size that the file has reached."""
        return self._first.size

    @property
    def remaining(self) -> int:
        """Bytes that `read` has not returned yet; valid after the first pass."""
        return self._first.size - self._sent

    @property
    def is_lost(self) -> bool:
        """Whether the spool was discarded after the state was released."""
        return not self.holds_state and self._spool.is_discarded

    def read(self, bytes_max: int) -> bytes:
        """The next bytes of the file; b"" = call `work`. Some bytes must remain."""
        sent = self._sent
        if sent < HEAD_BYTES:
            blob = bytes(self._first.head[sent : sent + bytes_max])
        elif self._second is None:
            blob = self._spool.read(sent - HEAD_BYTES, bytes_max)
        else:
            blob = bytes(self._second.take_before(sent + bytes_max))
        self._digest.update(blob)
        self._sent += len(blob)
        return blob

    @property
    def digest(self) -> bytes:
        """SHA-256 of all bytes read so far. It is appended to the file, so that a restore can check
        it."""
        return self._digest.digest()

    def check_room(self) -> None:
        """Free the disk space if the members need it. Call it several times a second."""
        self._spool.check_room()

    def close(self) -> None:
        """Release the state and the spool. Idempotent."""
        self.closed = True
        self._release_state()
        self._spool.discard()

    def _end_first_pass(self) -> bool:
        """Release the state if the spool has the whole file. Returns whether the pass is done."""
        if self._first.done and not self._spool.is_discarded:
            self._release_state()
        return self._first.done

    def _release_state(self) -> None:
        if self.holds_state:
            self.holds_state = False
            self._first.close()
            self._second = None
            self._release()


class _Pages:
    """The output of a `BoltWriter`, in memory."""

    def __init__(self) -> None:
        self.head = bytearray()
        self.body = self._target = bytearray()

    def seek(self, offset: int, /) -> None:
        self._target = self.head if offset < HEAD_BYTES else self.body

    def write(self, data: bytes, /) -> None:
        self._target += data

    def flush(self) -> None:
        """Nothing is buffered."""


class _Pass:
    """One conversion, which holds its pages until they are taken."""

    def __init__(self, found: Iterator[Bucket]) -> None:
        pages = _Pages()
        self.head, self._held = pages.head, pages.body
        self._writer = BoltWriter(pages)
        self._buckets = found
        self._items: Iterator[tuple[bytes, bytes]] = iter(())
        self.done = False
        self._next_bucket()

    @property
    def size(self) -> int:
        """The size that the file has reached."""
        return self._writer.size

    def work(self, records_max: int) -> None:
        """Convert up to `records_max` records."""
        if not self.done and not self._writer.take(islice(self._items, records_max), SLICE_BYTES):
            self._next_bucket()

    def take_before(self, offset: int) -> bytearray:
        """Remove and return the held bytes before an offset of the file."""
        count = max(0, offset - (self.size - len(self._held)))
        taken = self._held[:count]
        del self._held[:count]
        return taken

    def close(self) -> None:
        """Drop the iterators of the state."""
        self._buckets, self._items = iter(()), iter(())

    def _next_bucket(self) -> None:
        if bucket := next(self._buckets, None):
            name, self._items = bucket
            self._writer.begin(name)
        else:
            self._writer.close()
            self.done = True


def backup_of(state: StateSnapshot, spool: Spool, version: str) -> Backup:
    """A backup of the durable applied state, which it closes at the end. `version` is the
    cluster's."""
    position, conf = state.position, decode_conf(state.conf)
    origin = Origin(position.index, position.term, conf.voters, conf.learners, version)
    return Backup(state, origin, spool, state.close)
