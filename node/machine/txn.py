"""Transactions: choose a branch, check all operations on it, then execute them.

    plan (compares and checks) ──► run

All compares, including those of nested txns, see the store as it was before the txn. The operations
run in order, and each sees the effects of the earlier ones. A txn is refused as a whole, before any
effect.

Long work is a generator: each bare `yield` lets the member do other work (`node.machine.steps`).
Responses are encoded by hand, so the numbers in `field(…)` are protobuf field numbers of rpc.proto.

Source: etcd server/etcdserver/txn/txn.go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice, repeat
from operator import eq, gt, lt, ne

from msgspec import Struct

from conclave.node.machine import history, kv
from conclave.node.machine.body import Body, Part, nested, size_of
from conclave.node.machine.change import Change
from conclave.node.machine.errors import Refusal
from conclave.node.machine.interval import interval
from conclave.node.machine.moment import Moment
from conclave.node.machine.range import range_body, read
from conclave.node.machine.record import CURRENT, create_of, lease_of, main_of, version_of
from conclave.node.machine.steps import STEP_BYTES, Pace, Steps
from conclave.node.machine.view import View
from conclave.node.machine.wire import field, revision_header
from conclave.node.proto import rpc

_EMPTY_HEADER = field(1, b"")
COMPARED_KEYS = 64
"""Keys that a compare checks in one step. It may read their values."""
OPERATION_BYTES = 2 << 10
"""The work that is counted for executing an operation, in addition to its bytes."""
VALUE_BYTES = 16 << 10
"""The work that is counted for the compare of a stored value, whose size is not known here."""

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


class Plan(Struct):
    """The branches that a txn takes, and what lies on them. It holds no operations, because freeing
    a million objects would be one long step."""

    succeeded: list[bool] = []
    """For the txn and each nested one that runs, in the order in which they begin."""
    refusal: Refusal | None = None
    """That of the first operation which the store refuses."""
    initial_reads: int = 0
    """For the metric of ranges: one for each compare, and one for each put with `prev_kv`,
    `ignore_value` or `ignore_lease`."""
    ranges: int = 0
    puts: int = 0
    deletes: int = 0


def plan(change: Change, request: rpc.TxnRequest, chosen: Plan, pace: Pace) -> Steps[None]:
    """Evaluate the compares of a txn, check the operations on its branch, and add both to
    `chosen`."""
    succeeded = True
    for compare in request.compare:
        chosen.initial_reads += 1
        if compare.range_end:
            succeeded = yield from _all_hold(change, compare)
            yield
        else:
            record = change.get(CURRENT + compare.key)
            succeeded = _holds(change, compare, () if record is None else (record,))
            if pace.due(VALUE_BYTES if compare.target == _VALUE else 0):
                yield
        if not succeeded:
            break
    chosen.succeeded.append(succeeded)
    for operation in map(_operation, request.success if succeeded else request.failure):
        if isinstance(operation, rpc.TxnRequest):
            yield from plan(change, operation, chosen, pace)
        else:
            _add_to_plan(change, operation, chosen)
        if pace.due():
            yield


def _add_to_plan(change: Change, operation: Operation, chosen: Plan) -> None:
    if isinstance(operation, rpc.PutRequest):
        reads = operation.prev_kv or kv.keeps(operation)
        chosen.puts += 1
        chosen.initial_reads += reads
        chosen.ranges += reads
        chosen.refusal = chosen.refusal or kv.check_put(change, operation)
    elif isinstance(operation, rpc.RangeRequest):
        chosen.ranges += 1
        chosen.refusal = chosen.refusal or change.check_revision(operation.revision)
    else:
        chosen.deletes += 1
        chosen.ranges += operation.prev_kv


def run(
    change: Change, request: rpc.TxnRequest, branches: Iterator[bool], pace: Pace
) -> Steps[list[Part]]:
    """Execute a txn whose plan has no refusal. Returns the TxnResponse without its header.

    `branches` yields `Plan.succeeded`.
    """
    # TxnResponse: 2 = succeeded, 3 = responses. ResponseOp: 1 = range, 2 = put, 3 = delete,
    # 4 = txn.
    succeeded = next(branches)
    fields = [b"\x10\x01"] if succeeded else []
    body: Body | None = None
    for step in map(_operation, request.success if succeeded else request.failure):
        if isinstance(step, rpc.PutRequest):
            before = change.put_bytes
            found = kv.put(change, step)
            change.end_full_segment()
            fields.append(field(3, field(2, revision_header(change.now) + found)))
            size = len(found) + change.put_bytes - before
        elif isinstance(step, rpc.RangeRequest) and not step.range_end:
            found = range_body(change, step, change.now)
            fields.append(field(3, field(1, revision_header(change.now) + found)))
            size = len(found)
        elif isinstance(step, rpc.DeleteRangeRequest) and not step.range_end:
            found = kv.delete_key(change, step)
            fields.append(field(3, field(3, revision_header(change.now) + found)))
            size = len(found)
        else:
            tag, parts = yield from _execute(change, step, branches, pace)
            body = body or Body()
            body.add(fields)
            body.nest(3, nested(tag, parts))
            fields = []
            size = STEP_BYTES if getattr(step, "range_end", b"") else size_of(parts)
        if pace.due(size + OPERATION_BYTES):
            body = body or Body()
            body.add(fields)
            fields = []
            yield
    if body is None:
        return [b"".join(fields)]
    body.add(fields)
    return body.end()


def walk(request: rpc.TxnRequest) -> Iterator[rpc.Compare | Operation | rpc.TxnRequest]:
    """All compares and operations on both branches, including nested ones."""
    yield from request.compare
    for operation in map(_operation, chain(request.success, request.failure)):
        yield operation
        if isinstance(operation, rpc.TxnRequest):
            yield from walk(operation)


def has_put(request: rpc.TxnRequest) -> Steps[bool]:
    """Whether any branch has a put. The NOSPACE alarm forbids such a txn."""
    pace = Pace()
    for element in walk(request):
        if isinstance(element, rpc.PutRequest):
            return True
        if pace.due():
            yield
    return False


def _operation(chosen: rpc.RequestOp) -> Operation | rpc.TxnRequest:
    """The operation's request. An operation without a type is refused before it enters the log."""
    kind = chosen.WhichOneof("request") or "request_delete_range"
    operation: Operation | rpc.TxnRequest = getattr(chosen, kind)
    return operation


def _execute(
    change: Change,
    step: rpc.RangeRequest | rpc.DeleteRangeRequest | rpc.TxnRequest,
    branches: Iterator[bool],
    pace: Pace,
) -> Steps[tuple[int, list[Part]]]:
    """Execute one operation. Returns its field number in ResponseOp, and its response."""
    if isinstance(step, rpc.RangeRequest):
        view = change.before() if step.revision > 0 else change
        parts = yield from read(Moment(view), step, change.now, pauses=view.long is not None)
        return 1, [revision_header(change.now), *parts]
    if isinstance(step, rpc.DeleteRangeRequest):
        parts = yield from kv.delete_range(change, step)
        return 3, [revision_header(change.now), *parts]
    parts = yield from run(change, step, branches, pace)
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
