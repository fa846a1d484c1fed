"""Writes a snapshot of another revision: a later one with recorded changes, or an earlier one.

A snapshot stores the versions of the keys in the order of their revisions, and an event is such a
version. So the changes are appended, and never applied. Revisions, versions and transactions stay
as they were, and a lease that has expired since cannot fail a put.

Source: etcd server/storage/mvcc/kvstore_txn.go (put, delete).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain, takewhile
from math import inf
from pathlib import Path
from struct import Struct
from tempfile import TemporaryFile
from typing import Final, NamedTuple
from zlib import crc32

from google.protobuf.message import DecodeError

from conclave import progress
from conclave.cluster.operations.changes.layout import AUTH_BUCKETS, Batch, users_version
from conclave.node.machine.record import number
from conclave.node.machine.versions import PLACE_BYTES, decoding, ending_at, main_at
from conclave.node.machine.wire import varint
from conclave.node.proto import kv, kv_pb2, rpc
from conclave.node.storage.snapshot_file import Buckets, SnapshotFile, write_buckets

REPLAYING: Final = "replaying the changes"
"""This activity counts the bytes that it writes."""
UNKNOWN_TTL_S: Final = 60
"""For a lease that was gone before its TTL was recorded."""
ADDED_BYTES_MIN: Final = 4 << 20
"""If the changes add more than this and a quarter of the snapshot, the history is compacted. The
cluster may have compacted too, and the result has to fit into its quota."""
PLACE: Final = Struct(">qcq")
Item = tuple[bytes, bytes]


class Until(NamedTuple):
    """The last revision, and the last time, that a state may have."""

    revision: float = inf
    time_ms: float = inf


class Mismatch(Exception):
    """The changes do not continue the snapshot. The message says why."""


class Replay:
    """The state after a snapshot and some batches. Call `write` once."""

    def __init__(self, base: SnapshotFile, batches: Iterable[Batch], until: Until) -> None:
        """The batches may begin before the snapshot's revision. They may raise `Mismatch`."""
        self._base, self._batches, self._until = base, batches, until
        self._first = base.revision()
        self.revision = int(min(self._first, until.revision))
        self.time_ms: int | None = None
        """When that revision was recorded; None = it is not from the batches."""
        self.next: Batch | None = None
        """The batch in which `until` has ended the replay."""
        self.mismatch = ""
        """Why it has ended early."""
        with base.decoding():
            items = base.database.items
            self._users = self._base_users = {name: list(items(name)) for name in AUTH_BUCKETS}
            self._leases = {int.from_bytes(k, "big", signed=True): v for k, v in items(b"lease")}
            self._last_stored = base.database.last_up_to(b"key", b"\xff")
        self._base_leases = set(self._leases)
        self._revoked: set[int] = set()
        self._leased: dict[int, int] = {}
        """The lease of each key that has one, by the key's hash."""
        self._added_bytes = 0
        self._has_history = False
        """Whether a change has replaced or deleted a version."""

    def write(self, directory: Path) -> SnapshotFile:
        """The snapshot, in a file without a name. It is the base if nothing has changed.

        Raises:
            ConfigError: the base is damaged.
            OSError: the file cannot be written.
        """
        changes = self._changes() if self.revision == self._first else iter(())
        first = next(changes, None)
        is_same = self._users == self._base_users and self._present_leases() == self._base_leases
        if first is None and (is_same or self.mismatch) and self.revision == self._first:
            return self._base
        versions = chain(self._stored(), [first] if first else [], changes)
        with self._base.decoding():
            written = self._written(self._buckets(versions), directory)
        added_bytes_max = max(ADDED_BYTES_MIN, self._base.database.used_bytes // 4)
        if self._added_bytes <= added_bytes_max or not self._has_history:
            return written
        return self._written(_compacted(written, self.revision), directory)

    def _written(self, buckets: Buckets, directory: Path) -> SnapshotFile:
        with TemporaryFile(dir=directory) as file:
            write_buckets(file, buckets)
            return SnapshotFile(file, self._base.name)

    def _buckets(self, versions: Iterable[Item]) -> Buckets:
        """The keys come first, because their replay finds the leases and users."""
        yield b"key", ending_at(versions, int(min(self._first, self._until.revision)))
        granted = ((lease, self._leases.get(lease)) for lease in self._present_leases())
        yield b"lease", sorted((number(n), s or _lease(n, UNKNOWN_TTL_S)) for n, s in granted)
        yield from self._users.items()
        for name in sorted({*self._base.database.buckets()} - {b"key", b"lease", *AUTH_BUCKETS}):
            yield name, self._base.database.items(name)

    def _present_leases(self) -> set[int]:
        return (self._leases.keys() - self._revoked) | set(self._leased.values())

    def _stored(self) -> Iterator[Item]:
        """The versions of the base."""
        leased, decode, last = self._leased, kv.KeyValue.FromString, self._until.revision
        with decoding():
            for item in takewhile(lambda item: main_at(item[0]) <= last, self._base.versions()):
                version = decode(item[1])
                if version.lease:
                    leased[hash(version.key)] = version.lease
                elif leased:
                    leased.pop(hash(version.key), None)
                if version.key:  # see `ending_at`
                    yield item

    def _changes(self) -> Iterator[Item]:
        size = 0
        try:
            for batch in self._batches:
                progress.report(REPLAYING, size := size + len(batch.events))
                yield from self._apply(batch)
                if self.next is not None:
                    return
        except Mismatch as error:
            self.mismatch = str(error)

    def _apply(self, batch: Batch) -> Iterator[Item]:
        until = self._until
        marks = list(takewhile(lambda mark: mark[0] <= until.time_ms, batch.marks))
        last = min(until.revision, marks[-1][1] if marks else 0)
        events = self._new_events(batch, last)
        if batch.time_ms > until.time_ms or (batch.marks and last < batch.marks[-1][1]):
            self.next = batch
        if events or self.next is None:
            self._leases |= {lease: _lease(lease, ttl) for lease, ttl in batch.granted.items()}
            self._revoked -= batch.granted.keys()
        if self.next is None:
            self._revoked.update(batch.revoked)
            if batch.leases is not None:
                self._revoked = self._leases.keys() - batch.leases
            if batch.users and users_version(batch.users) > users_version(self._users):
                self._users = {name: batch.users.get(name, []) for name in AUTH_BUCKETS}
        if events:
            self.revision = events[-1].kv.mod_revision
            self.time_ms = next(time for time, mark in batch.marks if mark >= self.revision)
            yield from self._versions(events)

    def _new_events(self, batch: Batch, last: float) -> list[kv_pb2.Event]:
        """The events that continue the state up to a revision. Raises `Mismatch`."""
        try:
            events = list(rpc.WatchResponse.FromString(batch.events).events)
        except DecodeError as error:
            raise Mismatch(f"a change cannot be decoded: {error}") from error
        revisions = [event.kv.mod_revision for event in events]
        start, end = bisect_right(revisions, self.revision), bisect_right(revisions, last)
        if self.revision == self._first:
            self._check_overlap(events[bisect_left(revisions, self._first) : start])
        if set(revisions[start:end]) != set(range(self.revision + 1, int(last) + 1)):
            raise Mismatch(f"the changes after revision {self.revision} are incomplete")
        return events[start:end]

    def _check_overlap(self, events: list[kv_pb2.Event]) -> None:
        """The snapshot's last write has to be in the recording too, if that has its revision."""
        place, stored = self._last_stored or (b"", b"")
        if events and stored and main_at(place) == self._first:
            version = kv.KeyValue.FromString(stored)
            version.mod_revision = self._first  # a stored deletion has only its key
            if all(event.kv != version for event in events):
                raise Mismatch("the changes are from another history than the snapshot")

    def _versions(self, events: list[kv_pb2.Event]) -> Iterator[Item]:
        pack, leased, main, sub = PLACE.pack, self._leased, 0, 0
        for event in events:
            version = event.kv
            sub, main = (sub + 1 if version.mod_revision == main else 0), version.mod_revision
            if event.type:
                item = (
                    pack(main, b"_", sub) + b"t",
                    kv.KeyValue(key=version.key).SerializeToString(),
                )
            else:
                item = pack(main, b"_", sub), version.SerializeToString()
            yield item  # before its lease is noted: `write` takes one ahead of the base's versions
            self._added_bytes += len(item[1])
            self._has_history |= version.version != 1
            if version.lease:
                leased[hash(version.key)] = version.lease
            elif leased:
                leased.pop(hash(version.key), None)


def _lease(lease: int, ttl_s: int) -> bytes:
    """An encoded leasepb.Lease."""
    return b"\x08" + varint(lease) + b"\x10" + varint(ttl_s)


def _compacted(snapshot: SnapshotFile, revision: int) -> Buckets:
    """The buckets without the history before a revision."""
    items, decode = snapshot.database.items, kv.KeyValue.FromString

    def identify(key: bytes) -> int:
        """It needs less memory than the key. Two keys never share these 96 bits in practice."""
        return hash(key) << 32 | crc32(key)

    newest: dict[int, int] = {}  # only of the keys that have several versions
    for index, (_, stored) in enumerate(snapshot.versions()):
        version = decode(stored)
        if (key := identify(version.key)) in newest or version.version != 1:
            newest[key] = index
    kept = (
        (place, stored)
        for index, (place, stored) in enumerate(snapshot.versions())
        if main_at(place) == revision
        or (len(place) == PLACE_BYTES and newest.get(identify(decode(stored).key), index) == index)
    )
    yield b"key", kept
    mark = {b"scheduledCompactRev": PLACE.pack(revision, b"_", 0)}
    yield b"meta", sorted((dict(items(b"meta")) | mark).items())
    for name in sorted({*snapshot.database.buckets()} - {b"key", b"meta"}):
        yield name, items(name)
