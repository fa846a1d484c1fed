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
    limit = PAGE_KEYS
    while True:
        page = read(rpc.RangeRequest(key=key, range_end=range_end, limit=limit, revision=revision))
        yield from page.kvs
        if not page.more:
            return
        key, limit = page.kvs[-1].key + b"\0", next_limit(page)


def next_limit(page: rpc.RangeResponse) -> int:
    """Return how many keys to request next, from the size of the last page."""
    size = page.ByteSize() // max(1, len(page.kvs))
    return max(1, min(PAGE_KEYS_MAX, PAGE_BYTES // max(1, size)))


def is_transient(error: ClientError) -> bool:
    """Return whether the same call may succeed a moment later."""
    if isinstance(error, CallFailed):
        return error.status in PASSING or "too many requests" in error.text
    return isinstance(error, Unreachable)
