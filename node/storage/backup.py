"""Converts the applied state into a snapshot file that etcd's own tools can restore.

Converting a large state takes seconds. It runs in steps of a few hundred records, from an engine
snapshot that later writes do not change. The result goes to an unnamed temporary file first,
because the header of a bbolt file can only be written last.

Source: etcd server/etcdserver/api/v3rpc/maintenance.go (Snapshot).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from threading import Thread
from typing import BinaryIO

from conclave.failpoint import armed, failpoint
from conclave.node.machine.export import Bucket, Origin, buckets
from conclave.node.machine.view import View
from conclave.node.storage.disk import decode_conf
from conclave.store.bolt import BoltWriter
from conclave.store.overlay import StateSnapshot

SLICE_BYTES = 1 << 20
"""Limits one call of `work`, because large values may follow small ones."""
LARGE_FILE_BYTES = 8 << 20
"""The kernel takes long to free a larger file, so another thread closes it."""


class Backup:
    """One snapshot file: call `work` until it returns True, then `read` to the end."""

    def __init__(
        self, state: View, origin: Origin, file: BinaryIO, release: Callable[[], None]
    ) -> None:
        """Write `state` to `file`, which is empty and seekable. `state` must not change until
        `release` is called."""
        self._release = release
        self._file = file
        self._writer = BoltWriter(file)
        self._buckets: Iterator[Bucket] = buckets(state, origin)
        self._items: Iterator[tuple[bytes, bytes]] | None = None
        self._digest = sha256()
        self.closed = False
        self.remaining = 0
        """Bytes that `read` has not returned yet; valid when `work` is done."""
        self._next_bucket()

    def work(self, records_max: int) -> bool:
        """Convert up to `records_max` records. Returns True when the file is complete."""
        if armed:
            failpoint("backup.before-slice")
        if self._items is None:
            return True
        if not self._writer.take(islice(self._items, records_max), SLICE_BYTES):
            self._next_bucket()
        return self._items is None

    @property
    def converted_bytes(self) -> int:
        """The size that the file has reached."""
        return self._writer.size

    def _next_bucket(self) -> None:
        bucket = next(self._buckets, None)
        if bucket is not None:
            name, self._items = bucket
            self._writer.begin(name)
            return
        self._items = None
        self._release()
        self.remaining = self._writer.close()
        self._file.seek(0)

    def read(self, bytes_max: int) -> bytes:
        """The next bytes of the file; empty at the end."""
        blob = self._file.read(min(bytes_max, self.remaining))
        self._digest.update(blob)
        self.remaining -= len(blob)
        return blob

    @property
    def digest(self) -> bytes:
        """SHA-256 of all bytes read so far. It is appended to the file, so that a restore can check
        it."""
        return self._digest.digest()

    def close(self) -> None:
        """Release the state and the file. Idempotent."""
        if self.closed:
            return
        self.closed = True
        self._release()
        if self._writer.size > LARGE_FILE_BYTES:
            with suppress(RuntimeError):  # no thread is available
                Thread(target=self._close_file, name="backup-closer", daemon=True).start()
                return
        self._close_file()

    def _close_file(self) -> None:
        with suppress(OSError):  # its last bytes may not fit on the disk, and are not needed
            self._file.close()


def backup_of(state: StateSnapshot, file: BinaryIO, version: str) -> Backup:
    """A backup of the durable applied state, which it closes at the end. `version` is the
    cluster's."""
    position, conf = state.position, decode_conf(state.conf)
    origin = Origin(position.index, position.term, conf.voters, conf.learners, version)
    return Backup(state, origin, file, state.close)
