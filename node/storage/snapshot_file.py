"""Reads, checks and rewrites etcd snapshot files.

A snapshot is a bbolt database, followed by its SHA-256. A copy of a stopped etcd's database has no
checksum, and is accepted too. A database consists of whole pages, so the size tells the two apart.
Any other size means that the file was cut or extended. Both kinds may be inside the layers
that `snapshot_copy` unwraps.

Source: etcd etcdutl/snapshot/v3_snapshot.go (hasChecksum, modifyLatestRevision).
"""

from __future__ import annotations

import mmap
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from stat import S_ISREG
from threading import Thread
from typing import IO, Final

from conclave import progress
from conclave.node.errors import ConfigError
from conclave.node.machine.versions import (
    Census,
    SnapshotUnusable,
    compact_revision,
    ending_at,
    main_at,
)
from conclave.node.storage.snapshot_copy import PIECE_BYTES, plain_copy
from conclave.node.storage.snapshot_formats import (
    SNAPSHOT_HINT,
    START_BYTES,
    NotSnapshot,
    Unusable,
    is_database,
    unreadable,
)
from conclave.store.bolt import BoltReader, BoltWriter
from conclave.store.bolt.page import PAGE_BYTES_MIN
from conclave.store.errors import Damaged

DIGEST_BYTES: Final = 32
HASH_STEP_BYTES: Final = 32 << 20
"""After each step, the hashing thread waits for the GIL."""
Buckets = Iterable[tuple[bytes, Iterable[tuple[bytes, bytes]]]]


@dataclass(frozen=True, slots=True)
class Summary:
    """The content of a snapshot, in numbers."""

    revision: int
    keys: int
    """The keys that exist at that revision."""
    size_bytes: int
    sha256: str
    has_checksum: bool
    data_bytes: int
    """The size of all versions in a database of etcd that has no unused pages."""
    state_bytes: int
    """Their estimated size in a node's store."""


class _Hashed:
    """The SHA-256 of the first `size` bytes of a file."""

    def __init__(self) -> None:
        self.digest = sha256()
        self.size = 0

    def add(self, piece: bytes | memoryview) -> None:
        self.digest.update(piece)
        self.size += len(piece)

    @contextmanager
    def completing(self, content: memoryview) -> Iterator[None]:
        """Hash the rest of some content on another thread. The end of the block waits for it."""

        def add_rest() -> None:
            for start in range(self.size, len(content), HASH_STEP_BYTES):
                self.add(content[start : start + HASH_STEP_BYTES])
                _release(content)

        thread = Thread(target=add_rest, name="snapshot-hasher", daemon=True)
        thread.start()
        try:
            yield
        except ConfigError:
            self._wait(thread, len(content))
            raise
        self._wait(thread, len(content))

    def _wait(self, thread: Thread, total: int) -> None:
        reported = -1
        while thread.is_alive():
            if self.size > reported:
                progress.report("verifying the checksum", reported := self.size, total)
            thread.join(progress.THROTTLE_S)


class SnapshotFile:
    """A snapshot whose size and checksum are right. All methods may raise ConfigError."""

    def __init__(
        self,
        file: IO[bytes],
        name: str,
        hashed: _Hashed | None = None,
        directory: Path | None = None,
        *,
        summarize: bool = False,
    ) -> None:
        """Map a regular file, which may be closed afterwards, and must not change.

        Args:
            name: for messages.
            directory: for temporary copies; None = $TMPDIR.
            summarize: prepare the `summary` now, while another thread computes the checksum.
        """
        self.name = name
        self._content = content = _map(file, name, directory)
        self._census: Census | None = None
        extra = len(content) % PAGE_BYTES_MIN
        end = len(content) - extra if extra == DIGEST_BYTES else _padded_checksum_at(content)
        self.has_checksum = end < len(content)
        if hashed is None or hashed.size > end:
            hashed = _Hashed()
        try:
            with hashed.completing(content[:end]):
                self.database = _database_in(content, name)
                if extra and not self.has_checksum:
                    reason = "bytes are missing at its end, or were added"
                    raise ConfigError(f"{name} is corrupt: {reason}")
                if summarize:
                    self._census = self._count()
        except ConfigError:
            self._check_sum(hashed)  # a mismatch explains any other damage
            raise
        self._check_sum(hashed)
        hashed.add(content[end:])
        self.digest = hashed.digest.hexdigest()
        """The SHA-256 of the whole file, without compression."""

    def _check_sum(self, hashed: _Hashed) -> None:
        stored = self._content[hashed.size : hashed.size + DIGEST_BYTES]
        if self.has_checksum and hashed.digest.digest() != stored:
            raise ConfigError(f"{self.name} is corrupt: SHA-256 checksum mismatch")

    @classmethod
    def at(cls, path: Path, name: str = "", *, summarize: bool = False) -> SnapshotFile:
        """Open a regular file. To open a pipe could block. `name` replaces the path in messages."""
        with _reading(str(path)):
            if not S_ISREG(path.stat().st_mode):
                raise Unusable(f"{path} is not a regular file", SNAPSHOT_HINT)
            with open(path, "rb") as file:
                return cls(file, name or str(path), summarize=summarize)

    @classmethod
    def from_stream(
        cls, stream: IO[bytes], name: str, directory: Path | None = None
    ) -> SnapshotFile:
        """Read a stream to its end, into a temporary file without a name."""
        with _reading(name), plain_copy(stream, name, directory) as file:
            return cls(file, name)

    @classmethod
    def receive(cls, pieces: Iterable[bytes], file: IO[bytes], name: str) -> SnapshotFile:
        """Write a member's snapshot to an empty file, and compute its checksum as it arrives."""
        hashed, previous = _Hashed(), b""
        for piece in pieces:
            file.write(piece)
            hashed.add(previous)  # the last piece has the checksum itself
            previous = piece
        file.flush()
        return cls(file, name, hashed)

    def summary(self, *, strict: bool = False) -> Summary:
        """Read and check all pages. `strict` adds the checks of a conversion of the keys."""
        census = self._census if self._census and not strict else self._count(strict=strict)
        with self.decoding():
            revision = max(census.revision, compact_revision(self.database.items) or 0)
        return Summary(
            *(revision, census.keys, len(self._content), self.digest, self.has_checksum),
            data_bytes=census.data_bytes,
            state_bytes=census.state_bytes,
        )

    def _count(self, *, strict: bool = False) -> Census:
        census = Census(strict=strict)
        with self.decoding():
            for bucket in set(self.database.buckets()) - {b"key"}:
                deque(self.database.items(bucket), 0)
            for chunk in self.database.chunks(b"key", self._reporter("checking the snapshot")):
                census.add(*chunk)
        return census

    def revision(self) -> int:
        """The revision, from a few pages."""
        with self.decoding():
            last = self.database.last_up_to(b"key", b"\xff")
            newest = main_at(last[0]) if last else 1
            return max(newest, compact_revision(self.database.items) or 1)

    def has_auth(self) -> bool:
        """Whether authentication is enabled."""
        with self.decoding():
            return dict(self.database.items(b"auth")).get(b"authEnabled") == b"\1"

    def position(self) -> tuple[int, int]:
        """As `position_of`."""
        with self.decoding():
            return position_of(self.database)

    def items(self, bucket: bytes, *, bump_to: int = 0) -> Iterable[tuple[bytes, bytes]]:
        """The content of a bucket for a new cluster, which has no alarms.

        Args:
            bump_to: a revision after the last one, at which the history counts as compacted, as
                with etcd's `--bump-revision --mark-compacted`; 0 = keep the revisions.
        """
        stored = self._read("converting the snapshot", bucket)
        revision = bump_to.to_bytes(8, "big") + b"_" + bytes(8)
        match bucket:
            case b"alarm":
                return ()
            case b"key":
                return ending_at(stored, bump_to or compact_revision(self.database.items) or 0)
            case b"meta" if bump_to:
                return sorted({**dict(stored), b"scheduledCompactRev": revision}.items())
        return stored

    def versions(self, activity: str = "comparing the snapshots") -> Iterator[tuple[bytes, bytes]]:
        """The stored versions of all keys: each revision, with its encoded `KeyValue`."""
        return self._read(activity, b"key")

    def _read(self, activity: str, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        return self.database.items(bucket, self._reporter(activity))

    def _reporter(self, activity: str) -> Callable[[int], None]:
        def report(done: int) -> None:
            _release(self._content)
            progress.report(activity, done, self.database.used_bytes)

        return report

    def pieces(self) -> Iterator[bytes]:
        """The bytes of the file, without compression."""
        for start in range(0, len(self._content), PIECE_BYTES):
            progress.report(progress.RECEIVING, start, len(self._content))
            yield bytes(self._content[start : start + PIECE_BYTES])
            _release(self._content)

    @contextmanager
    def decoding(self) -> Iterator[None]:
        """Turn the errors of reading `items` into a ConfigError that names the file."""
        try:
            yield
        except (Damaged, SnapshotUnusable) as error:
            raise ConfigError(f"cannot restore from {self.name}: {error}") from error


def position_of(database: BoltReader) -> tuple[int, int]:
    """The term and the index of the last applied entry; 0 = not recorded."""
    meta = dict(database.items(b"meta"))
    term, index = meta.get(b"term", b""), meta.get(b"consistent_index", b"")
    return int.from_bytes(term, "big"), int.from_bytes(index, "big")


def write_snapshot(path: Path, buckets: Buckets) -> None:
    """Write a snapshot with its checksum. The keys of each bucket must be in order."""
    with open(path, "w+b", PIECE_BYTES) as file:
        write_buckets(file, buckets)


def write_buckets(file: IO[bytes], buckets: Buckets) -> None:
    """As `write_snapshot`, to an empty file that is also open for reading."""
    writer = BoltWriter(file)
    for name, items in buckets:
        writer.begin(name)
        writer.take(items)
    writer.close()
    file.seek(0)
    digest = sha256()
    while piece := file.read(PIECE_BYTES):
        digest.update(piece)
        progress.report("computing the checksum", file.tell(), writer.size)
    file.write(digest.digest())
    file.flush()


def _release(content: memoryview) -> None:
    """Let go of the pages that were read. They stay cached, but no longer count as the memory of
    this process."""
    assert isinstance(content.obj, mmap.mmap)
    content.obj.madvise(mmap.MADV_DONTNEED)


def _database_in(content: memoryview, name: str) -> BoltReader:
    try:
        database = BoltReader(content)
        if b"key" not in database.buckets():
            raise NotSnapshot(name, "it is the bbolt database of another program")
    except Damaged as damage:
        raise ConfigError(f"{name} is not an etcd snapshot: {damage.what}") from damage
    return database


def _padded_checksum_at(content: memoryview) -> int:
    """The offset of a checksum that zeros follow, as after a copy in blocks; else the size.

    A database may have unused pages there. Each is empty, or begins with its number.
    """
    with suppress(Damaged):
        end = BoltReader(content).used_bytes
        rest = content[end : end + PAGE_BYTES_MIN]
        if len(rest) == PAGE_BYTES_MIN and any(rest[4:8]) and not any(rest[DIGEST_BYTES:]):
            return end
    return len(content)


def _map(file: IO[bytes], name: str, directory: Path | None) -> memoryview:
    """Map the content of a file into memory, without compression."""
    file.seek(0)
    if is_database(file.read(START_BYTES)):
        return _map_plain(file)
    file.seek(0)
    with plain_copy(file, name, directory) as plain:
        return _map_plain(plain)


def _map_plain(file: IO[bytes]) -> memoryview:
    return memoryview(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))


@contextmanager
def _reading(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise unreadable(name, error) from error
