"""Reads ranges of keys with bounded memory, and pairs the keys of two sorted ranges."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, Protocol, TypeVar

from conclave.node.client.etcd_client import CallFailed, ClientError, Unreachable
from conclave.node.proto import kv_pb2, rpc
from conclave.transport.grpc import Status

PAGE_KEYS: Final = 64
PAGE_KEYS_MAX: Final = 4_096
PAGE_BYTES: Final = 1 << 20
"""Target size of a page. The number of keys is derived from the size of earlier pages."""
PASSING: Final = (Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED)
"""gRPC statuses after which a call is repeated, as it is after "too many requests"."""
Read = Callable[[rpc.RangeRequest], rpc.RangeResponse]
"""Calls `EtcdClient.page`."""


class Keyed(Protocol):
    @property
    def key(self) -> bytes: ...


Left = TypeVar("Left", bound=Keyed)
Right = TypeVar("Right", bound=Keyed)


def paired(
    left: Iterable[Left], right: Iterable[Right]
) -> Iterator[tuple[bytes, Left | None, Right | None]]:
    """Yield each key of two ranges in order, with its item in each; None = that range lacks it."""
    others = iter(right)
    other = next(others, None)
    for one in left:
        key = one.key
        while other is not None and other.key < key:
            yield other.key, None, other
            other = next(others, None)
        if other is not None and other.key == key:
            yield key, one, other
            other = next(others, None)
        else:
            yield key, one, None
    while other is not None:
        yield other.key, None, other
        other = next(others, None)


def is_same(one: kv_pb2.KeyValue | None, other: kv_pb2.KeyValue | None) -> bool:
    """Whether two states of a key have the same value and lease; None = the key does not exist."""
    if one is None or other is None:
        return one is other
    return one.value == other.value and one.lease == other.lease


def paged(read: Read, key: bytes, range_end: bytes, revision: int = 0) -> Iterator[kv_pb2.KeyValue]:
    """Yield the keys of a range. Without a revision, each page shows the newest one."""
    for page in pages(read, rpc.RangeRequest(key=key, range_end=range_end, revision=revision)):
        yield from page.kvs


def pages(read: Read, request: rpc.RangeRequest) -> Iterator[rpc.RangeResponse]:
    """Yield a range in pages. This changes the `key` and the `limit` of the request."""
    limit, passed = PAGE_KEYS, 0
    # For each refused page, the number of keys up to its end, and the limit until there. Its first
    # values may be small, and the server would otherwise build such a page again and again.
    ceilings: list[tuple[int, int]] = []
    while True:
        ceilings = [(end, ceiling) for end, ceiling in ceilings if end > passed]
        request.limit = min([limit, *(ceiling for _, ceiling in ceilings)])
        try:
            page = read(request)
        except CallFailed as error:
            if error.refused_bytes <= PAGE_BYTES or request.limit == 1:
                raise
            ceilings.append(
                (passed + request.limit, _limit_for(request.limit, error.refused_bytes))
            )
            continue
        yield page
        if not page.more:
            return
        request.key, passed = page.kvs[-1].key + b"\0", passed + len(page.kvs)
        limit = _limit_for(len(page.kvs), page.ByteSize())


def _limit_for(keys: int, size_bytes: int) -> int:
    """Return how many keys fill a page, if `keys` of them have this size."""
    return max(1, min(PAGE_KEYS_MAX, keys * PAGE_BYTES // size_bytes))


def is_transient(error: ClientError) -> bool:
    """Return whether the same call may succeed a moment later."""
    if isinstance(error, CallFailed):
        return error.status in PASSING or "too many requests" in error.text
    return isinstance(error, Unreachable)
