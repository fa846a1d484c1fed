"""Validation of requests by their form alone, before they enter the log.

Each check returns a refusal or None. Conflicts with the store are found later, when the request is
applied. Source: etcd server/etcdserver/api/v3rpc/key.go.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from itertools import chain
from operator import methodcaller
from typing import Any

from conclave.node.machine import simple_write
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
from conclave.node.machine.interval import IntervalSet, interval
from conclave.node.machine.steps import STEP_KEYS, Pace, Steps, finish
from conclave.node.proto import rpc

_SORT_ORDERS = frozenset(rpc.RangeRequest.SortOrder.values())
_SORT_TARGETS = frozenset(rpc.RangeRequest.SortTarget.values())
_is_range = methodcaller("HasField", "request_range")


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
    """Do `check_txn_in_steps` at once."""
    return finish(check_txn_in_steps(request, operations_max))


def check_txn_in_steps(request: rpc.TxnRequest, operations_max: int) -> Steps[Refusal | None]:
    """Check all operations, their number on each level, and that no key changes twice.

    A nested txn may have `operations_max` minus the length of its parent's longest list.
    """
    pace = Pace()
    refusal = yield from _check_lists(request, operations_max, pace)
    if refusal is None:
        for branch in (request.success, request.failure):
            if _may_conflict(branch) and (yield from _Changes(pace).add_branch(branch)):
                return DuplicateKey()
    return refusal


def is_valid_simple_write(request: rpc.TxnRequest, operations_max: int) -> bool:
    """A shortcut for the txns of Kubernetes (`node.machine.simple_write`).

    True means that the txn passes `check_txn` and is not read-only. False decides nothing.
    """
    write = simple_write.of_txn(request)
    if write is None or not write[0] or operations_max < 1:
        return False
    failure = request.failure
    # An operation of another type has an empty range, which fails the check.
    return not failure or (len(failure) == 1 and check_range(failure[0].request_range) is None)


def is_read_only(request: rpc.TxnRequest) -> bool:
    """Whether the txn cannot change anything, so that it needs no log entry.

    As in etcd, any nested txn counts as a write.
    """
    return all(map(_is_range, _operations(request)))


def classify(request: rpc.TxnRequest) -> Steps[tuple[bool, bool]]:
    """Compute in steps whether the txn `is_read_only`, and whether it is also serializable.

    A serializable txn may be answered from local state. An empty one is serializable.
    """
    serializable = True
    for count, operation in enumerate(_operations(request), 1):
        if not _is_range(operation):
            return False, False
        serializable = serializable and operation.request_range.serializable
        if count % STEP_KEYS == 0:
            yield
    return True, serializable


def _may_conflict(branch: Sequence[rpc.RequestOp]) -> bool:
    """Whether a branch has more than one operation, including nested ones."""
    return len(branch) > 1 or (len(branch) == 1 and branch[0].HasField("request_txn"))


def _operations(request: rpc.TxnRequest) -> Iterable[rpc.RequestOp]:
    return chain(request.success, request.failure)


def _check_lists(request: rpc.TxnRequest, operations_max: int, pace: Pace) -> Steps[Refusal | None]:
    compares, success, failure = request.compare, request.success, request.failure
    longest = max(len(compares), len(success), len(failure))
    if longest > operations_max:
        return TooManyOperations()
    for compare in compares:
        if not compare.key:
            return EmptyKey()
        if pace.due():
            yield
    for operation in chain(success, failure):
        kind = operation.WhichOneof("request")
        if kind is None:
            return KeyNotFound()  # etcd's own error for an operation without a type
        if kind == "request_txn":
            refusal = yield from _check_lists(operation.request_txn, operations_max - longest, pace)
        else:
            refusal = _CHECKS[kind](getattr(operation, kind))
        if refusal is not None:
            return refusal
        if pace.due():
            yield
    return None


_CHECKS: dict[str, Callable[[Any], Refusal | None]] = {
    "request_range": check_range,
    "request_put": check_put,
    "request_delete_range": check_delete_range,
}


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

    __slots__ = ("_pace", "deleted_keys", "deletes", "puts")

    def __init__(self, pace: Pace) -> None:
        self._pace = pace
        self.puts: dict[bytes, None] = {}
        """A dict grows and is freed in order, which is several times faster than for a set."""
        self.deletes = IntervalSet()
        self.deleted_keys: dict[bytes, None] = {}
        """Deletes of single keys. Inserting an interval costs time for each one after it."""

    def add_branch(self, operations: Sequence[rpc.RequestOp]) -> Steps[bool]:
        """Add the operations of one branch. Returns True if a key would change twice."""
        nested, puts = [], []
        for operation in operations:
            kind = operation.WhichOneof("request")
            if kind == "request_put":
                puts.append(operation.request_put.key)
            elif kind == "request_txn":
                nested.append(operation.request_txn)
            elif kind == "request_delete_range":
                request = operation.request_delete_range
                lo, hi = interval(request.key, request.range_end)
                if not request.range_end:
                    self.deleted_keys[lo] = None
                elif hi is not None:
                    self.deletes.add(lo, hi)
            if self._pace.due():
                yield
        for txn in nested:
            if (yield from self._add_nested(txn)):
                return True
        return (yield from self._add_puts(puts))

    def _add_nested(self, request: rpc.TxnRequest) -> Steps[bool]:
        if self._pace.due():
            yield
        success, failure = _Changes(self._pace), _Changes(self._pace)
        if (
            (yield from success.add_branch(request.success))
            or (yield from failure.add_branch(request.failure))
            or (yield from self._add_puts(success.puts))
            or (yield from self._add_puts(failure.puts, success.puts))
        ):
            return True
        for lo, hi in chain(success.deletes, failure.deletes):
            self.deletes.add(lo, hi)
            if self._pace.due():
                yield
        for key in chain(success.deleted_keys, failure.deleted_keys):
            self.deleted_keys[key] = None
            if self._pace.due():
                yield
        return False

    def _add_puts(self, keys: Iterable[bytes], ignored: Container[bytes] = ()) -> Steps[bool]:
        for key in keys:
            if key not in ignored:
                if key in self.puts or key in self.deleted_keys or key in self.deletes:
                    return True
                self.puts[key] = None
            if self._pace.due():
                yield
        return False
