"""Validation of requests by their form alone, before they enter the log.

Each check returns a refusal or None. Conflicts with the store are found later, when the request is
applied. Source: etcd server/etcdserver/api/v3rpc/key.go.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import chain
from operator import attrgetter, methodcaller

from conclave.node.machine.errors import (
    DuplicateKey,
    EmptyKey,
    InvalidSortOption,
    KeyNotFound,
    LeaseProvided,
    Refusal,
    TooManyOperations,
    ValueProvided,
)
from conclave.node.machine.interval import interval
from conclave.node.proto import rpc

_SORT_ORDERS = frozenset(rpc.RangeRequest.SortOrder.values())
_SORT_TARGETS = frozenset(rpc.RangeRequest.SortTarget.values())
_is_range = methodcaller("HasField", "request_range")
_key_of = attrgetter("key")


def check_range(request: rpc.RangeRequest) -> Refusal | None:
    """Refuses with EmptyKey, InvalidSortOption."""
    if not request.key:
        return EmptyKey()
    if request.sort_order not in _SORT_ORDERS or request.sort_target not in _SORT_TARGETS:
        return InvalidSortOption()
    return None


def check_put(request: rpc.PutRequest) -> Refusal | None:
    """Refuses with EmptyKey, ValueProvided, LeaseProvided."""
    if not request.key:
        return EmptyKey()
    if request.ignore_value and request.value:
        return ValueProvided()
    if request.ignore_lease and request.lease:
        return LeaseProvided()
    return None


def check_delete_range(request: rpc.DeleteRangeRequest) -> Refusal | None:
    """Refuses with EmptyKey."""
    return None if request.key else EmptyKey()


def check_txn(request: rpc.TxnRequest, operations_max: int) -> Refusal | None:
    """Check all operations, their number on each level, and that no key changes twice.

    A nested txn may have `operations_max` minus the length of its parent's longest list.
    """
    refusal = _check_lists(request, operations_max)
    if refusal is None:
        for branch in (request.success, request.failure):
            if _may_conflict(branch) and _Changes().add_branch(branch):
                return DuplicateKey()
    return refusal


def is_read_only(request: rpc.TxnRequest) -> bool:
    """Whether the txn cannot change anything, so that it needs no log entry.

    As in etcd, any nested txn counts as a write.
    """
    return all(map(_is_range, _operations(request)))


def is_serializable(request: rpc.TxnRequest) -> bool:
    """Whether a read-only txn may be answered from local state. An empty one may."""
    return all(operation.request_range.serializable for operation in _operations(request))


def _may_conflict(branch: Sequence[rpc.RequestOp]) -> bool:
    """Whether a branch has more than one operation, including nested ones."""
    return len(branch) > 1 or (len(branch) == 1 and branch[0].HasField("request_txn"))


def _operations(request: rpc.TxnRequest) -> Iterable[rpc.RequestOp]:
    return chain(request.success, request.failure)


def _check_lists(request: rpc.TxnRequest, operations_max: int) -> Refusal | None:
    longest = max(len(request.compare), len(request.success), len(request.failure))
    if longest > operations_max:
        return TooManyOperations()
    if not all(map(_key_of, request.compare)):
        return EmptyKey()
    for operation in _operations(request):
        refusal = _check_operation(operation, operations_max - longest)
        if refusal is not None:
            return refusal
    return None


def _check_operation(operation: rpc.RequestOp, operations_left: int) -> Refusal | None:
    match operation.WhichOneof("request"):
        case "request_range":
            return check_range(operation.request_range)
        case "request_put":
            return check_put(operation.request_put)
        case "request_delete_range":
            return check_delete_range(operation.request_delete_range)
        case "request_txn":
            return _check_lists(operation.request_txn, operations_left)
        case _:
            return KeyNotFound()  # etcd's own error for an operation without a type


class _Union:
    """A union of half-open intervals, merged so that a binary search finds a key."""

    __slots__ = ("_his", "_los")

    def __init__(self) -> None:
        self._los: list[bytes] = []
        self._his: list[bytes] = []

    def __contains__(self, key: bytes) -> bool:
        place = bisect_right(self._los, key) - 1
        return place >= 0 and key < self._his[place]

    def add(self, lo: bytes, hi: bytes) -> None:
        if lo >= hi:
            return
        first, last = bisect_left(self._his, lo), bisect_right(self._los, hi)
        if first < last:  # these intervals overlap or touch the new one
            lo, hi = min(lo, self._los[first]), max(hi, self._his[last - 1])
        self._los[first:last] = [lo]
        self._his[first:last] = [hi]

    def merge(self, other: _Union) -> None:
        for lo, hi in zip(other._los, other._his, strict=True):
            self.add(lo, hi)


class _Changes:
    """The keys put and intervals deleted on one path, to find keys that change twice.

    For its parent, both branches of a nested txn count, though only one can run. The same put in
    both branches is no conflict.

    Like etcd, this misses two conflicts, whose operations then run in order:

    - a put inside a delete of "all keys from here on", because etcd takes its bounds for an empty
      interval
    - a put in one nested txn before a delete in the next, because etcd compares a put only with
      earlier deletes
    """

    __slots__ = ("deletes", "puts")

    def __init__(self) -> None:
        self.puts: set[bytes] = set()
        self.deletes = _Union()

    def add_branch(self, operations: Sequence[rpc.RequestOp]) -> bool:
        """Add the operations of one branch. Returns True if a key would change twice."""
        for operation in operations:
            if operation.HasField("request_delete_range"):
                request = operation.request_delete_range
                lo, hi = interval(request.key, request.range_end)
                if hi is not None:
                    self.deletes.add(lo, hi)
        nested = (op.request_txn for op in operations if op.HasField("request_txn"))
        if any(self._add_nested(request) for request in nested):
            return True
        puts = (op.request_put.key for op in operations if op.HasField("request_put"))
        return any(self._add_put(key) for key in puts)

    def _add_nested(self, request: rpc.TxnRequest) -> bool:
        success, failure = _Changes(), _Changes()
        if success.add_branch(request.success) or failure.add_branch(request.failure):
            return True
        if any(self._add_put(key) for key in success.puts):
            return True
        if any(self._add_put(key) for key in failure.puts - success.puts):
            return True
        self.deletes.merge(success.deletes)
        self.deletes.merge(failure.deletes)
        return False

    def _add_put(self, key: bytes) -> bool:
        if key in self.puts or key in self.deletes:
            return True
        self.puts.add(key)
        return False
