"""Transactions: choose a branch, check all operations on it, then execute them.

    plan ──► check ──► run

All compares, including those of nested txns, see the store as it was before the txn. The operations
run in order, and each sees the effects of the earlier ones. A txn is refused as a whole, before any
effect.

Long work is a generator: each bare `yield` lets the member do other work (`node.machine.steps`).
Responses are encoded by hand, so the numbers in `field(…)` are protobuf field numbers of rpc.proto.

Source: etcd server/etcdserver/txn/txn.go.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import islice, repeat
from operator import eq, gt, lt, ne

from msgspec import Struct

from conclave.node.machine import history, kv
from conclave.node.machine.body import Body, Part, nested
from conclave.node.machine.change import Change
from conclave.node.machine.errors import Refusal
from conclave.node.machine.interval import interval
from conclave.node.machine.moment import Moment
from conclave.node.machine.range import range_body, read
from conclave.node.machine.record import CURRENT, create_of, lease_of, main_of, version_of
from conclave.node.machine.steps import STEP_KEYS, Steps
from conclave.node.machine.view import View
from conclave.node.machine.wire import field, revision_header
from conclave.node.proto import rpc

_EMPTY_HEADER = field(1, b"")
COMPARED_KEYS = 64
"""Keys that a compare checks in one step. It may read their values."""

_RESULTS: dict[int, Callable[[int | bytes, int | bytes], bool]] = {
    rpc.Compare.EQUAL: eq,
    rpc.Compare.GREATER: gt,
    rpc.Compare.LESS: lt,
    rpc.Compare.NOT_EQUAL: ne,
}
_VALUE = rpc.Compare.VALUE
_NUMBERS: dict[int, tuple[str, Callable[[bytes], int]]] = {
    rpc.Compare.VERSION: ("version", version_of),
    rpc.Compare.CREATE: ("create_revision", create_of),
    rpc.Compare.MOD: ("mod_revision", main_of),
    rpc.Compare.LEASE: ("lease", lease_of),
}
"""Numeric target → the field of `Compare` with the operand, and a function that reads the target
from a key's stored record."""

Operation = rpc.PutRequest | rpc.RangeRequest | rpc.DeleteRangeRequest


class Plan(Struct, frozen=True):
    """The branches that a txn takes."""

    succeeded: bool
    steps: list[Operation | Plan]
    """In order. A nested txn is a plan of its own."""
    operations: list[Operation]
    """All operations in order, including those of nested txns."""
    compares: int
    """Number of evaluated compares, including those of nested txns."""


def plan(view: View, request: rpc.TxnRequest) -> Steps[Plan]:
    """Evaluate the compares of a txn and of the nested txns on its branch."""
    compares = 0
    succeeded = True
    for compare in request.compare:
        compares += 1
        if compare.range_end:
            holds = yield from _all_hold(view, compare)
            yield
        else:
            record = view.get(CURRENT + compare.key)
            holds = _holds(view, compare, () if record is None else (record,))
        if not holds:
            succeeded = False
            break
    steps: list[Operation | Plan] = []
    operations: list[Operation] = []
    for chosen in request.success if succeeded else request.failure:
        operation = _operation(chosen)
        if isinstance(operation, rpc.TxnRequest):
            nested = yield from plan(view, operation)
            steps.append(nested)
            operations += nested.operations
            compares += nested.compares
        else:
            steps.append(operation)
            operations.append(operation)
    return Plan(succeeded, steps, operations, compares)


def initial_reads(chosen: Plan) -> int:
    """Number of reads before the first operation, for the metric of ranges: one for each compare,
    and one for each put with `ignore_value` or `ignore_lease`."""
    reads = chosen.compares
    for operation in chosen.operations:
        reads += isinstance(operation, rpc.PutRequest) and kv.keeps(operation)
    return reads


def operations(chosen: Plan) -> tuple[int, int, int]:
    """Number of ranges, puts and deletes of a plan."""
    ranges = puts = deletes = 0
    for operation in chosen.operations:
        if isinstance(operation, rpc.PutRequest):
            puts += 1
            ranges += operation.prev_kv or kv.keeps(operation)
        elif isinstance(operation, rpc.RangeRequest):
            ranges += 1
        else:
            deletes += 1
            ranges += operation.prev_kv
    return ranges, puts, deletes


def check(change: Change, chosen: Plan) -> Refusal | None:
    """Check all operations against the store before the change. Returns the first refusal."""
    for operation in chosen.operations:
        refusal = None
        if isinstance(operation, rpc.PutRequest):
            refusal = kv.check_kept(change, operation) or kv.check_lease(change, operation)
        elif isinstance(operation, rpc.RangeRequest):
            refusal = change.check_revision(operation.revision)
        if refusal is not None:
            return refusal
    return None


def run(change: Change, chosen: Plan) -> Steps[list[Part]]:
    """Execute a checked plan. Returns the TxnResponse without its header."""
    # TxnResponse: 2 = succeeded, 3 = responses. ResponseOp: 1 = range, 2 = put, 3 = delete,
    # 4 = txn.
    fields = [b"\x10\x01"] if chosen.succeeded else []
    body: Body | None = None
    for place, step in enumerate(chosen.steps):
        if place and (place % STEP_KEYS == 0 or _may_be_long(step)):
            yield
        if isinstance(step, rpc.PutRequest):
            found = kv.put(change, step)
            fields.append(field(3, field(2, revision_header(change.now) + found)))
        elif isinstance(step, rpc.RangeRequest) and not step.range_end:
            found = range_body(change, step, change.now)
            fields.append(field(3, field(1, revision_header(change.now) + found)))
        else:
            tag, parts = yield from _execute(change, step)
            body = body or Body()
            body.add(fields)
            body.nest(3, nested(tag, parts))
            fields = []
    if body is None:
        return [b"".join(fields)]
    body.add(fields)
    return body.end()


def _may_be_long(step: Operation | Plan) -> bool:
    return isinstance(step, Plan) or bool(getattr(step, "range_end", b""))


def has_put(request: rpc.TxnRequest) -> bool:
    """Whether any branch has a put. The NOSPACE alarm forbids such a txn."""
    return any(
        operation.HasField("request_put") or (_is_txn(operation) and has_put(operation.request_txn))
        for branch in (request.success, request.failure)
        for operation in branch
    )


def _is_txn(operation: rpc.RequestOp) -> bool:
    return operation.HasField("request_txn")


def _operation(chosen: rpc.RequestOp) -> Operation | rpc.TxnRequest:
    """The operation's request. An operation without a type is refused before it enters the log."""
    kind = chosen.WhichOneof("request") or "request_delete_range"
    operation: Operation | rpc.TxnRequest = getattr(chosen, kind)
    return operation


def _execute(
    change: Change, step: rpc.RangeRequest | rpc.DeleteRangeRequest | Plan
) -> Steps[tuple[int, list[Part]]]:
    """Execute one operation. Returns its field number in ResponseOp, and its response."""
    if isinstance(step, rpc.RangeRequest):
        view = change.before() if step.revision > 0 else change
        parts = yield from read(Moment(view), step, change.now)
        return 1, [revision_header(change.now), *parts]
    if isinstance(step, rpc.DeleteRangeRequest):
        parts = yield from kv.delete_range(change, step)
        return 3, [revision_header(change.now), *parts]
    parts = yield from run(change, step)
    return 4, [_EMPTY_HEADER, *parts]


def _all_hold(view: View, compare: rpc.Compare) -> Steps[bool]:
    """Whether every key in the compare's interval satisfies it."""
    versions = history.current(view, *interval(compare.key, compare.range_end))
    page = [record for _, record in islice(versions, COMPARED_KEYS)]
    while _holds(view, compare, page):
        page = [record for _, record in islice(versions, COMPARED_KEYS)]
        if not page:
            return True
        yield
    return False


def _holds(view: View, compare: rpc.Compare, records: Sequence[bytes]) -> bool:
    """Whether all versions satisfy a compare.

    If there is no key, all numbers count as 0, and a compare of the value is false. A missing or
    mismatched operand counts as 0, and so do both sides of an unknown target. As in etcd, an
    unknown operator (`result`) holds.
    """
    target, result = compare.target, _RESULTS.get(compare.result)
    if result is None:
        return bool(records) or target != _VALUE
    if target == _VALUE:
        return bool(records) and all(
            result(history.value(view, record), compare.value) for record in records
        )
    if target not in _NUMBERS:
        return result(0, 0)
    name, stored = _NUMBERS[target]
    operand: int = getattr(compare, name)
    if not records:
        return result(0, operand)
    return all(map(result, map(stored, records), repeat(operand)))
