"""Checks and counts the versions of keys as etcd stores them, in the bucket `key` of a snapshot.

A version's *place* is its key there: main revision u64be, "_", sub revision u64be, and "t" for a
deletion. Its value is a KeyValue.

Source: etcd server/storage/mvcc (revision.go, kvstore.go).
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import compress
from operator import attrgetter
from typing import Final

from google.protobuf.message import DecodeError

from conclave.node.machine.record import INLINE_BYTES_MAX, number
from conclave.node.proto import kv

PLACE_BYTES: Final = 17
"""The place of a deletion is longer."""
VERSION_OVERHEAD_BYTES: Final = 33
"""The place of a version, and its element in a page."""
RECORD_OVERHEAD_BYTES: Final = 24
"""About what a record of a store needs besides that."""
Items = Callable[[bytes], Iterable[tuple[bytes, bytes]]]
"""Returns the keys and values of a bucket, in order."""

_ROW: Final = "20p"
"""A place after its length, padded to one size. Any longer place gets the length 19."""
_ROW_BYTES: Final = struct.calcsize(_ROW)
_REVISION: Final = rb"(?!\0{8})[\0-\x7f].{7}_\0{4}.{4}"
"""A positive main revision, and a sub revision that fits the four bytes of a position."""
_VALID_ROWS: Final = re.compile(rb"(?s)(?:\x11%b\0\0|\x12%bt\0)*+" % (_REVISION, _REVISION))
_KEY: Final = attrgetter("key")
_UNCHANGED: Final = 1
"""The revision of a store that was never written."""


class SnapshotUnusable(Exception):
    """The content of the snapshot is not a valid state."""


class Census:
    """Counts the versions of one snapshot, which it gets in order."""

    def __init__(self, *, strict: bool = False) -> None:
        """`strict` adds the checks of a conversion into records."""
        self._strict = strict
        self._live: set[int] = set()
        """The hashes of the keys that exist. They need less memory than the keys."""
        self._versions = self._inline_bytes = 0
        self.revision = _UNCHANGED
        """That of the last version."""
        self.data_bytes = 0
        """The size of all versions in a database of etcd that has no unused pages."""

    def add(self, places: Sequence[bytes], stored: Sequence[bytes]) -> None:
        """Count the next versions. Raises `SnapshotUnusable` if one cannot be decoded."""
        dead = deletions(places)
        with decoding():
            versions: Iterable[kv.KeyValue] = map(kv.KeyValue.FromString, stored)
            if self._strict:
                versions = map(_checked, places, versions)
            hashes = list(map(hash, map(_KEY, versions)))
        self._live.update(hashes)
        if 1 in dead:
            ends_dead = dict(zip(hashes, dead, strict=True))
            self._live.difference_update(compress(ends_dead, ends_dead.values()))
        self._live.discard(hash(b""))  # see `ending_at`
        sizes = list(map(len, stored))
        self._versions += len(sizes)
        self._inline_bytes += sum([size for size in sizes if size <= INLINE_BYTES_MAX])
        self.data_bytes += sum(sizes) + VERSION_OVERHEAD_BYTES * len(sizes)
        self.revision = main_at(places[-1])

    @property
    def keys(self) -> int:
        """The number of keys that exist after the last version."""
        return len(self._live)

    @property
    def state_bytes(self) -> int:
        """The estimated size in a node's store. That has a second record for each key, with its
        value if that is small."""
        second_copies = self._inline_bytes * self.keys // max(1, self._versions)
        records = self._versions + 2 * self.keys
        return self.data_bytes + second_copies + RECORD_OVERHEAD_BYTES * records


def deletions(places: Sequence[bytes]) -> bytes:
    """Check some places. Returns a byte for each: 1 for a deletion, else 0.

    Raises:
        SnapshotUnusable: one is invalid.
    """
    rows = struct.pack(_ROW * len(places), *places)
    valid = _VALID_ROWS.match(rows)
    if (count := valid.end() // _ROW_BYTES if valid else 0) < len(places):
        raise SnapshotUnusable(f"invalid revision key {places[count].hex()}")
    return rows[1 + PLACE_BYTES :: _ROW_BYTES].replace(b"t", b"\1")


def main_at(place: bytes) -> int:
    """The main revision of a place."""
    return int.from_bytes(place[:8], "big")


@contextmanager
def decoding() -> Iterator[None]:
    """Raise `SnapshotUnusable` if a block cannot decode a KeyValue."""
    try:
        yield
    except DecodeError as error:
        raise SnapshotUnusable(f"failed to decode a key version: {error}") from error


def misplaced(version: kv.KeyValue, place: bytes) -> SnapshotUnusable:
    """The error for a version whose mod revision is not that of its place."""
    return SnapshotUnusable(
        f"revision {main_at(place)} contains a key with mod_revision {version.mod_revision}"
    )


def compact_revision(items: Items) -> int | None:
    """The revision of the last compaction, finished or not, or None."""
    meta = dict(items(b"meta"))
    names = (b"scheduledCompactRev", b"finishedCompactRev")
    return max((main_at(meta[name]) for name in names if name in meta), default=None)


def ending_at(
    versions: Iterable[tuple[bytes, bytes]], compacted: int
) -> Iterator[tuple[bytes, bytes]]:
    """The items of the bucket `key`, such that the last one has the store's revision.

    etcdutl and early releases of etcd 3.5 take the revision from that item. After a bump, only the
    compact revision has it. Then an empty version is added, as by `etcdutl snapshot restore
    --bump-revision`. No request can name its key. A store that was never written gets a tombstone
    instead, which etcdutl does not count as a key.
    """
    last = (b"", b"")
    for last in versions:
        yield last
    revision = max(compacted, _UNCHANGED)
    if main_at(last[0]) < revision:
        yield number(revision) + b"_" + bytes(8) + (b"t" if revision == _UNCHANGED else b""), b""


def _checked(place: bytes, version: kv.KeyValue) -> kv.KeyValue:
    if version.mod_revision != main_at(place) and len(place) == PLACE_BYTES and version.key:
        raise misplaced(version, place)
    return version
