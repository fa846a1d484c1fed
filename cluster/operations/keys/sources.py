"""The keys of a request at one revision of the cluster or of a snapshot, in the order of keys."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from functools import lru_cache, partial
from heapq import merge
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Final, TypeVar

from google.protobuf.message import DecodeError

from conclave import progress
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.operations.backups.read import Copy, check_checksum, open_snapshot, reading
from conclave.cluster.operations.keys.request import Request
from conclave.cluster.operations.keys.spool import RECORD_BYTES, Spool
from conclave.node.client.etcd_client import PAGE_BYTES_MAX, CallFailed, ClientError, EtcdClient
from conclave.node.client.position import COMPACTED
from conclave.node.client.ranges import is_transient, paged
from conclave.node.machine.interval import contains, interval, prefix_range
from conclave.node.machine.versions import SnapshotUnusable, compact_revision
from conclave.node.proto import kv_pb2, rpc
from conclave.node.storage.snapshot_file import SnapshotFile

ATTEMPTS: Final = 6
"""Calls are repeated for this many times their timeout."""
PAUSE_S: Final = 0.05
LEASES_MAX: Final = 100_000
RUN_BYTES: Final = 64 << 20
"""Memory for sorting the versions of a snapshot."""
PLACE_BYTES: Final = 17
"""The revision under which a snapshot has a version. That of a deletion has one more byte."""
Version = tuple[bytes, bytes]
"""A key, and its encoded KeyValue; b"" = it was deleted."""
T = TypeVar("T")


class Compacted(Conflict):
    """The history lacks a revision."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision {revision} has been compacted", data={"revision": revision})
        self.revision = revision


class History:
    """The keys of a request in the cluster. All methods may raise ClientError."""

    def __init__(self, client: EtcdClient, request: Request) -> None:
        self.client = client
        self._key, self._range_end = request.range
        self.granted_ttl = lru_cache(LEASES_MAX)(self._granted_ttl)
        """The TTL with which a lease was granted; 0 = it has expired."""

    def newest(self) -> int:
        """The cluster's revision. It is read once, so that a wrong endpoint fails at once."""
        request = rpc.RangeRequest(key=self._key, count_only=True)
        return int(self.client.range(request).header.revision)

    def keys(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys at a revision.

        Raises:
            Compacted: the history lacks it.
        """
        key, range_end = self._key, self._range_end
        if range_end:
            # For each page, a server counts the rest of the range. A stream avoids that, but etcd
            # has it only since 3.7. The pages continue after any error, or report it.
            with suppress(ClientError):
                request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision)
                for part in self.client.range_parts(request, PAGE_BYTES_MAX):
                    yield from part.kvs
                    key = part.kvs[-1].key + b"\0" if part.kvs else key
                return
        try:
            yield from paged(self._read, key, range_end, revision)
        except CallFailed as error:
            if COMPACTED in error.text:
                raise Compacted(revision) from error
            raise

    def is_compacted(self, revision: int) -> bool:
        """Whether a revision is no longer in the history."""
        try:
            self.client.range(rpc.RangeRequest(key=self._key, revision=revision, count_only=True))
        except CallFailed as error:
            return COMPACTED in error.text
        return False

    def has_prefix(self, revision: int) -> bool:
        """Whether the request's key begins any key that the user may read at a revision."""
        key, range_end = prefix_range(self._key)
        request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision, count_only=True)
        with suppress(ClientError):
            return bool(self.client.range(request).count)
        return False

    def _read(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        return self.patiently(lambda: self.client.page(request))

    def _granted_ttl(self, lease: int) -> int:
        answer = self.patiently(lambda: self.client.lease_time_to_live(lease))
        return int(answer.grantedTTL) if answer.TTL >= 0 else 0

    def patiently(self, read: Callable[[], T]) -> T:
        """Repeat a read while the cluster elects a leader."""
        end_s = time.monotonic() + ATTEMPTS * self.client.timeout_s
        while True:
            try:
                return read()
            except ClientError as error:
                if not is_transient(error) or time.monotonic() > end_s:
                    raise
            time.sleep(PAUSE_S)


class Snapshot:
    """The keys of a request in a snapshot file. All methods may raise ClusterError."""

    def __init__(self, request: Request, built: SnapshotFile | None) -> None:
        """Without a file that was `built` for it, the request's file is opened."""
        self._request = request
        with self._reading():
            copy = Copy(Path(request.copy), request.snapshot)
            self._file = built or open_snapshot(copy if request.copy else Path(request.snapshot))
        database = self._file.database
        with self._decoding():
            self.oldest = compact_revision(database.items) or 1
            self.newest = self._file.revision()
            self.lease_ttls = dict(map(_lease_ttl, database.items(b"lease")))
        self.warnings = check_checksum(self._file, skip=request.skip_hash_check)

    def check(self, revision: int) -> None:
        """Raise `BadRequest` if the file lacks a revision."""
        if not self.oldest <= revision <= self.newest:
            raise BadRequest(
                f"{self._request.snapshot} has the revisions {self.oldest} to {self.newest}, "
                f"but not {revision}",
                hint="omit --rev, or use another backup",
            )

    def keys(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys at a revision."""
        return self._keys(revision, self._request.range)

    def has_prefix(self, revision: int) -> bool:
        """Whether the request's key begins any key at a revision."""
        return next(self._keys(revision, prefix_range(self._request.key)), None) is not None

    def _keys(self, revision: int, bounds: tuple[bytes, bytes]) -> Iterator[kv_pb2.KeyValue]:
        """The file is in the order of revisions, so this sorts runs of its versions and merges
        them."""
        with ExitStack() as files:
            runs: list[Spool[Version]] = []
            newest: dict[bytes, bytes] = {}
            size = 0
            for key, stored in self._versions(revision, bounds):
                newest[key] = stored
                size += len(stored) + 2 * RECORD_BYTES
                if size >= RUN_BYTES:
                    runs.append(
                        files.enter_context(closing(Spool(tuple[bytes, bytes], memory_bytes=1)))
                    )
                    for version in sorted(newest.items()):
                        runs[-1].add(version, len(version[1]))
                    newest, size = {}, 0
            # Among equal keys, `merge` keeps the order of its arguments.
            versions = merge(sorted(newest.items()), *reversed(runs), key=itemgetter(0))
            for _, of_key in groupby(versions, itemgetter(0)):
                if stored := next(of_key)[1]:
                    yield kv_pb2.KeyValue.FromString(stored)

    def _versions(self, revision: int, bounds: tuple[bytes, bytes]) -> Iterator[Version]:
        low, high = interval(*bounds)
        database, decode = self._file.database, kv_pb2.KeyValue.FromString
        report = partial(progress.report, "reading the snapshot", total=database.used_bytes)
        with self._decoding():
            for place, stored in database.items(b"key", report):
                if _main_of(place) > revision:
                    return
                if (key := decode(stored).key) and contains(low, high, key):
                    yield key, b"" if len(place) > PLACE_BYTES else stored

    def _reading(self) -> AbstractContextManager[None]:
        request = self._request
        return reading(Path(request.snapshot), request.command("--dry-run", snapshot="-"))

    @contextmanager
    def _decoding(self) -> Iterator[None]:
        with self._reading(), self._file.decoding():
            try:
                yield
            except DecodeError as error:
                raise SnapshotUnusable(f"failed to decode a record: {error}") from error


def _main_of(place: bytes) -> int:
    """The revision of a version. Source: etcd server/storage/mvcc/revision.go."""
    return int.from_bytes(place[:8], "big")


def _lease_ttl(item: tuple[bytes, bytes]) -> tuple[int, int]:
    """The ID and TTL of a stored lease. Its TTL is field 2, like `ID` in the message below."""
    return int.from_bytes(item[0], "big", signed=True), rpc.LeaseGrantResponse.FromString(
        item[1]
    ).ID
