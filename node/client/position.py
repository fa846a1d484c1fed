"""Records how far a watch is, and checks that a member has the history that the watch has seen.

A restore keeps the cluster ID and reuses revisions, so those two do not identify a history. A watch
also keeps a *fingerprint* of its keys: their number, and a checksum of the newest ones. It reads
them once, and updates them from its events. On each new connection it reads them again at its own
revision, and compares. This needs permission for the watched keys only.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from hashlib import blake2b
from typing import Final

from conclave.node.client.connection import CallFailed, ClientError
from conclave.node.proto import kv_pb2, rpc
from conclave.transport.grpc import Status

NEWEST_KEYS: Final = 128
"""Keys in a checksum. The puts of one transaction fit, with etcd's default limit."""
SORTED_KEYS_MAX: Final = 50_000
"""A member reads a whole range to sort it. In a larger one, only the last changed key is read."""
READ_S: Final = 2.0
"""Time for a read that the watch can do without, or that waits for a leader."""
COMPARE_S: Final = 15.0
"""Time for the read of a comparison."""
COMPACTED: Final = "required revision has been compacted"

Read = Callable[[rpc.RangeRequest, float], rpc.RangeResponse]
"""Reads from the member of the watch, within a number of seconds. Raises as `EtcdClient.page`."""
Newest = dict[bytes, tuple[int, int]]
"""The mod_revision and the checksum of keys, oldest first."""


class HistoryChanged(ClientError):
    """The cluster was rolled back, or another cluster has its endpoints."""

    def __init__(self, reason: str, revision: int) -> None:
        super().__init__(reason)
        self.revision = revision
        """The cluster's current revision."""


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """The state of the watched keys at a revision."""

    cluster: int = 0
    """The cluster ID; 0 = not known."""
    revision: int = 0
    """A revision that the cluster has reached."""
    count: int | None = None
    """The number of keys; None = not known, or too many."""
    since: int = 0
    """With `count`, the checksum covers the keys with at least this mod_revision."""
    key: bytes = b""
    """Without `count`, the checksum covers this key; b"" = none."""
    checksum: int = 0


class Position:
    """The position of one watch. It outlasts connections and clients.

    Args:
        seen: the part of the history that the owner knows already.
        on_skip: called with the first and the last revision that `skip_to` leaves out.
    """

    def __init__(
        self,
        request: rpc.WatchCreateRequest,
        seen: Fingerprint | None = None,
        on_skip: Callable[[int, int], None] = lambda _first, _last: None,
    ) -> None:
        self.next_revision = int(request.start_revision)
        """The revision at which the watch resumes; 0 = the present."""
        self._request = request
        self._on_skip = on_skip
        self._seen = seen or Fingerprint()
        self._newest: Newest | None = None
        """The keys from `since` on; None = they have not been read."""
        self._included = self._seen.revision
        """Events up to this revision are in the fingerprint before they arrive."""
        self._awaited = self._seen.revision
        """The last revision that may have such an event."""
        self._compacted = False
        """Whether the last `check` found the fingerprint's revision compacted."""

    @property
    def fingerprint(self) -> Fingerprint:
        """The state after the last response."""
        return self._seen

    def check(self, header: rpc.ResponseHeader, read: Read) -> None:
        """Check the member that has created the watch with this header.

        Raises:
            HistoryChanged: the watch cannot resume.
            ClientError: the member cannot tell now, for example without a leader.
        """
        seen, cluster, latest = self._seen, int(header.cluster_id), int(header.revision)
        if seen.cluster not in (0, cluster):
            reason = f"the cluster ID has changed from {seen.cluster:x} to {cluster:x}"
            raise HistoryChanged(reason, latest)
        if latest < seen.revision:  # a member that only lags catches up for a linearizable read
            request = rpc.RangeRequest(key=self._request.key or b"\0", count_only=True)
            latest = int(read(request, READ_S).header.revision)
        if latest < seen.revision:
            reason = f"revision {seen.revision} does not exist (the latest is {latest})"
            raise HistoryChanged(reason, latest)
        same = self._compare(seen.revision, read)
        if same is False:
            reason = f"the keys at revision {seen.revision} differ from those seen before"
            raise HistoryChanged(reason, latest)
        self._compacted = same is None
        self._seen = replace(self._seen, cluster=cluster)
        self.next_revision = self.next_revision or latest + 1
        if self._newest is None and 0 < self.next_revision <= latest + 1:
            self._take_fingerprint(read)

    def advance(self, response: rpc.WatchResponse) -> None:
        """Move past a response with events, or a progress notification."""
        if response.events:
            revision = int(response.events[-1].kv.mod_revision)
        else:
            revision = int(response.header.revision)
        if not revision or revision < self.next_revision:
            return
        self.next_revision = revision if response.fragment else revision + 1
        self._compacted = False
        self._seen = replace(self._seen, revision=max(revision, self._seen.revision))
        events = [event for event in response.events if event.kv.mod_revision > self._included]
        if events and not self._request.filters:
            self._apply(events)

    def skip_to(self, compact_revision: int, read: Read) -> bool:
        """Move past compacted revisions if the keys are the same after them. Returns whether the
        watch can go on. A key that was both created and deleted in them leaves no trace, so this is
        only for a watch that resumes, not for one that reads too slowly."""
        first = self.next_revision
        if not self._compacted or self._seen.count is None or first <= self._awaited:
            return False
        same = self._compare(compact_revision, read)
        if same:
            self.next_revision = compact_revision + 1
            self._on_skip(first, compact_revision)
        return same is not False  # after a further compaction, the next attempt learns its revision

    def _compare(self, revision: int, read: Read) -> bool | None:
        """Return whether the keys at a revision match the fingerprint; None = it is compacted."""
        seen = self._seen
        if seen.count is None and not seen.key:
            return True
        request = self._newest_request(revision)
        if seen.count is None:
            request.key, request.range_end = seen.key, b""
        try:
            newest, count = _read_newest(request, read, COMPARE_S)
        except CallFailed as error:
            if error.text.endswith(COMPACTED):
                return None
            raise
        checksum = sum(each for changed, each in newest.values() if changed >= seen.since)
        if checksum != seen.checksum or seen.count not in (None, count):
            return False
        if seen.count is not None:
            self._adopt(newest, count, revision)
        return True

    def _take_fingerprint(self, read: Read) -> None:
        """Read the keys as they are before the next event. The watch also works without them."""
        before = max(self.next_revision - 1, 1)
        self._seen = replace(self._seen, revision=max(before, self._seen.revision))
        if self._request.filters:  # the events would not show every change
            return
        with suppress(CallFailed):
            try:
                self._read_keys(before, read)
            except CallFailed as error:
                if error.status == Status.OUT_OF_RANGE:  # a watch may start at the compact revision
                    self._read_keys(before + 1, read)

    def _read_keys(self, revision: int, read: Read) -> None:
        if read(self._range(revision, count_only=True), READ_S).count <= SORTED_KEYS_MAX:
            newest, count = _read_newest(self._newest_request(revision), read, READ_S)
            self._awaited = max((changed for changed, _ in newest.values()), default=0)
            self._adopt(newest, count, revision)

    def _range(self, revision: int, *, count_only: bool = False) -> rpc.RangeRequest:
        return rpc.RangeRequest(
            key=self._request.key or b"\0",
            range_end=self._request.range_end,
            revision=revision,
            serializable=True,
            count_only=count_only,
        )

    def _newest_request(self, revision: int) -> rpc.RangeRequest:
        """One more key shows whether the limit divides a revision."""
        request = self._range(revision)
        request.sort_target, request.sort_order = request.MOD, request.DESCEND
        request.limit = NEWEST_KEYS + 1
        return request

    def _adopt(self, newest: Newest, count: int, revision: int) -> None:
        """Take the fingerprint from the result of `_read_newest`."""
        self._newest = newest
        self._included = revision
        self._seen = Fingerprint(self._seen.cluster, revision)
        self._summarize(newest, count)

    def _apply(self, events: list[kv_pb2.Event]) -> None:
        seen, last = self._seen, events[-1]
        if self._newest is None or seen.count is None or seen.count > SORTED_KEYS_MAX:
            checksum = 0 if last.type == last.DELETE else _checksum(last.kv)
            self._newest = None
            self._seen = replace(seen, count=None, since=0, key=last.kv.key, checksum=checksum)
        else:
            self._summarize(self._newest, seen.count + _record(events, self._newest))

    def _summarize(self, newest: Newest, count: int) -> None:
        """Forget the oldest revisions until few enough keys are left, and set the fingerprint."""
        since = self._seen.since
        for key in list(newest):
            if len(newest) <= NEWEST_KEYS and newest[key][0] >= since:
                break
            since = newest.pop(key)[0] + 1
        checksum = sum([each for _, each in newest.values()])
        self._seen = replace(self._seen, count=count, since=since, checksum=checksum)


def describe_skip(first: int, last: int) -> str:
    """Describe the revisions that a watch has left out, for its user."""
    return (
        f"the watch has reconnected, and revisions {first} to {last} are compacted. The watched "
        "keys are unchanged, so it continues. A key that existed only while the watch was "
        "disconnected is not reported"
    )


def _read_newest(request: rpc.RangeRequest, read: Read, timeout_s: float) -> tuple[Newest, int]:
    """Return the keys of `_newest_request`, and the number of all keys. Values that do not fit in
    one page are read one by one."""
    try:
        found = read(request, timeout_s)
    except CallFailed as error:
        if not error.refused_bytes:
            raise
        request.keys_only = True
        found = read(request, timeout_s)
    pairs: Iterable[kv_pb2.KeyValue] = reversed(found.kvs)
    if request.keys_only:
        single = partial(rpc.RangeRequest, revision=request.revision, serializable=True)
        pairs = (kv for each in pairs for kv in read(single(key=each.key), timeout_s).kvs)
    return {kv.key: (kv.mod_revision, _checksum(kv)) for kv in pairs}, int(found.count)


def _record(events: Iterable[kv_pb2.Event], newest: Newest) -> int:
    """Update the newest keys, and return the change in the number of all keys."""
    added = 0
    for event in events:
        kv = event.kv
        newest.pop(kv.key, None)
        if event.type == event.DELETE:
            added -= 1
        else:
            added += kv.version == 1
            newest[kv.key] = kv.mod_revision, _checksum(kv)
    return added


def _checksum(kv: kv_pb2.KeyValue) -> int:
    digest = blake2b(b"%d %d %b" % (kv.mod_revision, len(kv.key), kv.key), digest_size=5)
    digest.update(kv.value)
    return int.from_bytes(digest.digest())
