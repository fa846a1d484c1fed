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
from typing import Final, NamedTuple, TypeVar

from google.protobuf.message import DecodeError

from conclave import progress
from conclave.cluster.engine.snapshot_input import Copy, check_checksum, open_snapshot, reading
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.spool import RECORD_BYTES, Spool
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.hints import again
from conclave.node.client.connection import Connection
from conclave.node.client.etcd_client import (
    PAGE_BYTES_MAX,
    CallFailed,
    ClientError,
    EtcdClient,
    Unreachable,
)
from conclave.node.client.position import COMPACTED
from conclave.node.client.ranges import is_transient, paged, pages
from conclave.node.machine.interval import contains, interval, prefix_range
from conclave.node.machine.versions import SnapshotUnusable, compact_revision
from conclave.node.proto import kv_pb2, rpc
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.transport.errors import ConnectionLost
from conclave.transport.grpc import CallEnded, MessageReceived, Status

ATTEMPTS: Final = 6
"""Calls are repeated for this many times their timeout."""
PAUSE_S: Final = 0.05
LEASES_MAX: Final = 100_000
RUN_BYTES: Final = 64 << 20
"""Memory for sorting the versions of a snapshot."""
PLACE_BYTES: Final = 17
"""The revision under which a snapshot has a version. That of a deletion has one more byte."""
READING: Final = "reading the snapshot"
PROGRESS_S: Final = 0.2
"""Time between two requests for the progress of a watch. A server that is behind ignores them."""
Entry = tuple[bytes, bytes]
"""A key, and its encoded KeyValue; b"" = it was deleted."""
T = TypeVar("T")


class Version(NamedTuple):
    """The state of one key from a revision on; None = it does not exist."""

    revision: int
    state: kv_pb2.KeyValue | None


class Compacted(Conflict):
    """The history lacks a revision."""

    def __init__(self, revision: int) -> None:
        super().__init__(f"revision {revision} has been compacted", data={"revision": revision})
        self.revision = revision


class History:
    """The keys of a request in the cluster. All methods may raise ClientError."""

    def __init__(self, client: EtcdClient, request: Request) -> None:
        self.client = client
        self.connection = request.connection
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
        return self.between(self._key, self._range_end, revision)

    def get(self, key: bytes, revision: int = 0) -> kv_pb2.KeyValue | None:
        """Any key, by default as it is now. Raises like `keys`."""
        return next(self.between(key, b"", revision), None)

    def first_key(self, key: bytes, range_end: bytes, revision: int) -> bytes | None:
        """The first key of any range. Raises like `keys`."""
        request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision)
        request.limit, request.keys_only = 1, True
        return next((each.key for each in self._read(request).kvs), None)

    def names(self, key: bytes, range_end: bytes, revision: int = 0) -> Iterator[bytes]:
        """Yield the keys of any range without their values. Raises like `keys`."""
        request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision, keys_only=True)
        return (each.key for page in pages(self._read, request) for each in page.kvs)

    def between(self, key: bytes, range_end: bytes, revision: int = 0) -> Iterator[kv_pb2.KeyValue]:
        """As `keys`, for any range."""
        if range_end:
            # For each page, a server counts the rest of the range. A stream avoids that, but etcd
            # has it only since 3.7. The pages continue after any error, or report it.
            with suppress(ClientError):
                request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision)
                for part in self.client.range_parts(request, PAGE_BYTES_MAX):
                    yield from part.kvs
                    key = part.kvs[-1].key + b"\0" if part.kvs else key
                return
        yield from paged(self._read, key, range_end, revision)

    def versions(self, key: bytes, range_end: bytes, newest: int) -> list[Version]:
        """The states of some keys from the last compaction up to a revision, the oldest first."""
        first = 1
        for _ in range(ATTEMPTS):  # each further attempt follows a compaction
            try:
                changes = self.patiently(partial(self._changes, key, range_end, first, newest))
                states = [Version(first, each) for each in self.between(key, range_end, first)]
                return [*(states or [Version(first, None)]), *changes]
            except Compacted as error:
                first = max(error.revision, first + 1)
                if first > newest:
                    break
        raise Conflict("the history was compacted while it was read", hint=again())

    def _changes(self, key: bytes, range_end: bytes, after: int, last: int) -> list[Version]:
        """Only a watch shows a key that no longer exists. Its progress tells that it has ended."""
        found: list[Version] = []
        if after >= last:
            return found
        end_s = time.monotonic() + ATTEMPTS * self.client.timeout_s
        with closing(self.client.new_connection()) as connection:
            request = rpc.WatchCreateRequest(key=key, range_end=range_end, start_revision=after)
            watch = connection.open_watch(request)
            while time.monotonic() < end_s:
                progress.report("reading the history", len(found))
                for response in _responses(connection, watch):
                    if response.compact_revision:
                        raise Compacted(response.compact_revision)
                    if response.canceled:
                        raise CallFailed(Status.CANCELLED, response.cancel_reason)
                    found += (
                        Version(each.kv.mod_revision, None if each.type else each.kv)
                        for each in response.events
                        if after < each.kv.mod_revision <= last
                    )
                    is_progress = not (response.events or response.created)
                    # Before 3.5.13, etcd may report progress although events are still to come.
                    if is_progress and response.header.revision >= last:
                        state = found[-1].state if found else self.get(key, after)
                        if range_end or state == self.get(key, last):
                            return found
        raise ClusterError("timed out reading the history", hint="add --at TIME or --rev N")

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
        try:
            return self.patiently(lambda: self.client.page(request))
        except CallFailed as error:
            if COMPACTED in error.text:
                raise Compacted(request.revision) from error
            raise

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


def _responses(connection: Connection, watch: int) -> Iterator[rpc.WatchResponse]:
    """Yield what arrives next. If nothing does, ask for the progress."""
    try:
        arrived = connection.exchange(time.monotonic() + PROGRESS_S)
    except CallFailed:
        connection.request_progress(watch)
        return
    except ConnectionLost as error:
        raise Unreachable("the connection of the watch was lost") from error
    for each in arrived:
        if isinstance(each, MessageReceived):
            yield rpc.WatchResponse.FromString(each.message)
        elif isinstance(each, CallEnded):
            raise CallFailed(each.status, each.text)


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
        return self.between(*self._request.range, revision)

    def has_prefix(self, revision: int) -> bool:
        """Whether the request's key begins any key at a revision."""
        return next(self.between(*prefix_range(self._request.key), revision), None) is not None

    def versions(self, key: bytes) -> list[Version]:
        """The states of a key from the last compaction on, the oldest first."""
        found = {self.oldest: Version(self.oldest, None)}
        with self._decoding():
            for place, stored in self._file.versions(READING):
                if key in stored and (state := kv_pb2.KeyValue.FromString(stored)).key == key:
                    first = max(_main_of(place), self.oldest)
                    found[first] = Version(first, None if len(place) > PLACE_BYTES else state)
        return list(found.values())

    def states(self, prefix: bytes) -> Iterator[kv_pb2.KeyValue]:
        """Yield each state that a key with this prefix has had since the last compaction."""
        entries = self._entries(self.newest, prefix_range(prefix))
        return (kv_pb2.KeyValue.FromString(stored) for _, stored in entries if stored)

    def between(
        self, key: bytes, range_end: bytes, revision: int, only: Callable[[bytes], bool] = bool
    ) -> Iterator[kv_pb2.KeyValue]:
        """As `keys`, for those of any range that `only` accepts.

        The file is in the order of revisions, so this sorts runs of its versions and merges them.
        """
        entries = self._entries(revision, (key, range_end))
        with ExitStack() as files:
            runs: list[Spool[Entry]] = []
            newest: dict[bytes, bytes] = {}
            size = 0
            for name, stored in (each for each in entries if only(each[0])):
                newest[name] = stored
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

    def _entries(self, revision: int, bounds: tuple[bytes, bytes]) -> Iterator[Entry]:
        low, high = interval(*bounds)
        decode = kv_pb2.KeyValue.FromString
        with self._decoding():
            for place, stored in self._file.versions(READING):
                if _main_of(place) > revision:
                    return
                if (key := decode(stored).key) and contains(low, high, key):
                    yield key, b"" if len(place) > PLACE_BYTES else stored

    def _reading(self) -> AbstractContextManager[None]:
        request = self._request
        return reading(Path(request.snapshot), request.command(dry_run=True, snapshot="-"))

    @contextmanager
    def _decoding(self) -> Iterator[None]:
        with self._reading(), self._file.decoding():
            try:
                yield
            except DecodeError as error:
                raise SnapshotUnusable(f"failed to decode a record: {error}") from error


class Source(NamedTuple):
    """One state of the keys."""

    keys: History | Snapshot
    revision: int

    def between(self, key: bytes, range_end: bytes) -> Iterator[kv_pb2.KeyValue]:
        return self.keys.between(key, range_end, self.revision)


@contextmanager
def if_permitted(what: str, warnings: list[str]) -> Iterator[None]:
    """Surrounds the reads of a check, because a user may only have access to the restored keys."""
    try:
        yield
    except CallFailed as error:
        if not error.text.endswith("permission denied"):
            raise
        warnings.append(f"{what} were not checked, because the user may not read them")


def _main_of(place: bytes) -> int:
    """The revision of a version. Source: etcd server/storage/mvcc/revision.go."""
    return int.from_bytes(place[:8], "big")


def _lease_ttl(item: tuple[bytes, bytes]) -> tuple[int, int]:
    """The ID and TTL of a stored lease. Its TTL is field 2, like `ID` in the message below."""
    return int.from_bytes(item[0], "big", signed=True), rpc.LeaseGrantResponse.FromString(
        item[1]
    ).ID
