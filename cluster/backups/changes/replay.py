"""Writes a snapshot of another revision: a later one with recorded changes, or an earlier one.

A snapshot stores the versions of the keys in the order of their revisions, and an event is such a
version. So the changes are appended, and never applied. Revisions, versions and transactions stay
as they were, and a lease that has expired since cannot fail a put.

Source: etcd server/storage/mvcc/kvstore_txn.go (put, delete).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice, takewhile
from math import inf
from pathlib import Path
from struct import Struct
from tempfile import TemporaryFile
from typing import Final, NamedTuple
from zlib import crc32

from google.protobuf.message import DecodeError

from conclave import progress
from conclave.cluster.backups.changes.layout import AUTH_BUCKETS, Batch, Users, users_version
from conclave.cluster.times.entry import TOLERANCE_S
from conclave.node.machine.record import number
from conclave.node.machine.versions import (
    PLACE_BYTES,
    compact_revision,
    decoding,
    ending_at,
    main_at,
)
from conclave.node.machine.wire import varint
from conclave.node.proto import kv, kv_pb2, rpc
from conclave.node.storage.snapshot_file import Buckets, SnapshotFile, write_buckets

REPLAYING: Final = "replaying the changes"
"""This activity counts the bytes that it writes."""
UNKNOWN_TTL_S: Final = 1
"""Stands for a TTL that was never recorded. Such a state has a `Doubt`."""
AHEAD_MAX: Final = 256
"""So many later batches are searched for a TTL. The recorder asks for it at once."""
ADDED_BYTES_MIN: Final = 4 << 20
"""If the changes add more than this and a quarter of the snapshot, the history is compacted. The
cluster may have compacted too, and the result has to fit into its quota."""
USERS_UNKNOWN: Final = "users or roles were changed at an unknown time near it"
PLACE: Final = Struct(">qcq")
Item = tuple[bytes, bytes]


class Until(NamedTuple):
    """The last revision of a state, and the time of its leases and users on the steady clock."""

    revision: float = inf
    time_s: float = inf


class Doubt(NamedTuple):
    """Why the leases or the users of a state are not known exactly."""

    reason: str
    revision: int | None
    """The nearest earlier one without that doubt, if no time is asked for; None = there is none."""


class Mismatch(Exception):
    """The changes do not continue the snapshot. The message says why."""


class Replay:
    """The state after a snapshot and some batches. Call `write` once."""

    def __init__(self, base: SnapshotFile, batches: Iterable[Batch], until: Until) -> None:
        """The batches may begin before the snapshot's revision. They may raise `Mismatch`."""
        self._base, self._batches, self._until = base, iter(batches), until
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
        self._used: dict[int, list[int]] = {}
        """The first and the last revision at which each lease has had a key. Those of the leases
        in `_leased` have no end."""
        self._later_ttls: dict[int, int] = {}
        self._unsure = ""
        self._added_bytes = 0
        self._has_history = False
        """Whether a change has replaced or deleted a version."""

    def write(self, directory: Path) -> SnapshotFile:
        """The snapshot, in a file without a name. It is the base if nothing has changed.

        Raises:
            ConfigError: the base is damaged.
            OSError: the file cannot be written.
        """
        changes = self._changes()
        first = next(changes, None)
        is_same = self._users == self._base_users and self._present_leases() == self._base_leases
        if first is None and (is_same or self.mismatch) and self.revision == self._first:
            self._look_ahead()
            return self._base
        versions = chain(self._stored(), [first] if first else [], changes)
        with self._base.decoding():
            written = self._written(self._buckets(versions), directory)
        added_bytes_max = max(ADDED_BYTES_MIN, self._base.database.used_bytes // 4)
        if self._added_bytes <= added_bytes_max or not self._has_history:
            return written
        return self._written(_compacted(written, self.revision), directory)

    @property
    def doubt(self) -> Doubt | None:
        """Valid after `write`."""
        unknown = self._used.keys() - self._leases.keys() - self._later_ttls.keys()
        if not (present := unknown.intersection(self._leased.values())):
            return Doubt(self._unsure, self.revision) if self._unsure else None
        revision = min(self._used[each][0] for each in present) - 1
        for first, last in sorted((self._used[each] for each in unknown), reverse=True):
            revision = first - 1 if first <= revision <= last else revision
        is_left = revision >= (compact_revision(self._base.database.items) or 1)
        text = f"the lease {min(present):x} had ended before its TTL could be saved"
        return Doubt(text, revision if is_left else None)

    def _look_ahead(self) -> None:
        """Later batches have the TTLs that were read late, and show what was noticed late."""
        wanted, time_s = set(self._leased.values()) - self._leases.keys(), self._until.time_s
        unused = set[int]()
        with suppress(Mismatch):
            for batch in islice(chain(filter(None, [self.next]), self._batches), AHEAD_MAX):
                self._later_ttls = batch.granted | self._later_ttls
                began_s = batch.steady_s - batch.since_ms / 1e3
                is_open = time_s < inf and began_s < time_s - TOLERANCE_S
                if is_open and self._are_newer(batch.users):
                    self._unsure = USERS_UNKNOWN
                unused |= batch.granted.keys() - self._leases.keys() if is_open else set()
                if unused := unused - self._used.keys():
                    unused -= {event.kv.lease for event in _events_of(batch)}
                if not is_open and wanted <= self._later_ttls.keys():
                    break
        if unused:
            self._unsure = "a lease was granted at an unknown time near it"

    def _are_newer(self, users: Users | None) -> bool:
        return bool(users) and users_version(users or {}) > users_version(self._users)

    def _written(self, buckets: Buckets, directory: Path) -> SnapshotFile:
        with TemporaryFile(dir=directory) as file:
            write_buckets(file, buckets)
            return SnapshotFile(file, self._base.name)

    def _buckets(self, versions: Iterable[Item]) -> Buckets:
        """The keys come first, because their replay finds the leases and users."""
        yield b"key", ending_at(versions, int(min(self._first, self._until.revision)))
        self._look_ahead()
        yield (
            b"lease",
            sorted((number(each), self._stored_lease(each)) for each in self._present_leases()),
        )
        yield from self._users.items()
        for name in sorted({*self._base.database.buckets()} - {b"key", b"lease", *AUTH_BUCKETS}):
            yield name, self._base.database.items(name)

    def _stored_lease(self, lease: int) -> bytes:
        is_granted_again = lease in self._revoked and lease in self._later_ttls
        if lease in self._leases and not is_granted_again:
            return self._leases[lease]
        return _lease(lease, self._later_ttls.get(lease, UNKNOWN_TTL_S))

    def _note_lease(self, version: kv_pb2.KeyValue, revision: int) -> None:
        key, used = hash(version.key), self._used
        if earlier := self._leased.pop(key, 0):
            used[earlier][1] = max(used[earlier][1], revision - 1)
        if lease := version.lease:
            self._leased[key] = lease
            used.setdefault(lease, [revision, revision])

    def _present_leases(self) -> set[int]:
        return (self._leases.keys() - self._revoked) | set(self._leased.values())

    def _stored(self) -> Iterator[Item]:
        """The versions of the base."""
        leased, decode, last = self._leased, kv.KeyValue.FromString, self._until.revision
        with decoding():
            for item in takewhile(lambda item: main_at(item[0]) <= last, self._base.versions()):
                version = decode(item[1])
                if version.lease or leased:
                    self._note_lease(version, main_at(item[0]))
                if version.key:  # see `ending_at`
                    yield item

    def _changes(self) -> Iterator[Item]:
        size = 0
        try:
            for batch in self._batches if self.revision == self._first else ():
                progress.report(REPLAYING, size := size + len(batch.events))
                yield from self._apply(batch)
                if self.next is not None:
                    return
        except Mismatch as error:
            self.mismatch = str(error)

    def _apply(self, batch: Batch) -> Iterator[Item]:
        until = self._until
        end = batch.marks[-1][1] if batch.marks else 0
        events = self._new_events(batch, min(until.revision, end))
        is_later = batch.steady_s > until.time_s and max(end, self.revision) >= until.revision
        if is_later or end > until.revision:
            self.next = batch
        else:
            self._leases |= {lease: _lease(lease, ttl) for lease, ttl in batch.granted.items()}
            self._revoked -= batch.granted.keys()
            self._revoked.update(batch.revoked)
            if batch.leases is not None:
                self._revoked = self._leases.keys() - batch.leases
            if self._are_newer(batch.users) and batch.steady_s > until.time_s:
                self._unsure = USERS_UNKNOWN
            elif batch.users and self._are_newer(batch.users):
                self._users = {name: batch.users.get(name, []) for name in AUTH_BUCKETS}
        if events:
            self.revision = events[-1].kv.mod_revision
            self.time_ms = next(time for time, mark in batch.marks if mark >= self.revision)
            yield from self._versions(events)

    def _new_events(self, batch: Batch, last: float) -> list[kv_pb2.Event]:
        """The events that continue the state up to a revision. Raises `Mismatch`."""
        events = _events_of(batch)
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
            if version.lease or leased:
                self._note_lease(version, main)


def _events_of(batch: Batch) -> list[kv_pb2.Event]:
    try:
        return list(rpc.WatchResponse.FromString(batch.events).events)
    except DecodeError as error:
        raise Mismatch(f"a change cannot be decoded: {error}") from error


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
