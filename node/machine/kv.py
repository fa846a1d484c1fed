"""Put and DeleteRange. Their writes are collected in a `Change` (`node.machine.change`).

The checks are separate from the operations, because a txn checks all operations of its branch
before it executes any. Source: etcd server/etcdserver/txn/put.go, delete.go.
"""

from __future__ import annotations

from conclave.node.machine import history
from conclave.node.machine.body import Body, Part
from conclave.node.machine.change import Change
from conclave.node.machine.errors import KeyNotFound, LeaseNotFound, Refusal
from conclave.node.machine.interval import interval
from conclave.node.machine.range import Scan
from conclave.node.machine.record import CURRENT, LEASE, lease_of, number
from conclave.node.machine.steps import STEP_KEYS, Steps
from conclave.node.machine.view import View
from conclave.node.machine.wire import as_field_3, varint
from conclave.node.proto import rpc

PREVIOUS_KEYS = 32
"""Keys that are deleted in one step if their values are returned, which may be large."""


def keeps(request: rpc.PutRequest) -> bool:
    """Whether the put keeps the key's old value or lease."""
    return request.ignore_value or request.ignore_lease


def check_put(view: View, request: rpc.PutRequest) -> Refusal | None:
    """Refuse if the lease does not exist, or else if there is no old value or lease to keep."""
    if request.lease and view.get(LEASE + number(request.lease)) is None:
        return LeaseNotFound(request.lease)
    if keeps(request) and view.get(CURRENT + request.key) is None:
        return KeyNotFound()
    return None


def put(change: Change, request: rpc.PutRequest) -> bytes:
    """Execute a put that was checked. Returns the PutResponse without its header."""
    key = request.key
    old = change.current(key)
    value, lease = request.value, request.lease
    if old is not None and request.ignore_value:
        value = history.value(change, old)
    if old is not None and request.ignore_lease:
        lease = lease_of(old)
    change.put(key, value, lease, old)
    if old is None or not request.prev_kv:
        return b""
    return history.key_value(change, old)


def delete_key(change: Change, request: rpc.DeleteRangeRequest) -> bytes:
    """Like `delete_range` for a request without a range end, but several times faster."""
    old = change.current(request.key)
    if old is None:
        return b""
    change.note_deleted(request.key)
    change.delete(request.key, old)
    return b"\x10\x01" + (as_field_3(history.key_value(change, old)) if request.prev_kv else b"")


def delete_range(change: Change, request: rpc.DeleteRangeRequest) -> Steps[list[Part]]:
    """Delete an interval in key order. Returns the DeleteRangeResponse without its header.

    `change` must not be used otherwise until the end.
    """
    keys = interval(request.key, request.range_end)
    versions = Scan(history.current(change, *keys), pauses=change.long is not None)
    previous, deleted = Body(), 0
    wanted = PREVIOUS_KEYS if request.prev_kv else STEP_KEYS
    while True:
        page = yield from versions.take(wanted)
        deleted += len(page)
        for key, old in page:
            change.delete(key[1:], old)
        if request.prev_kv:
            previous.add([as_field_3(history.key_value(change, old)) for _, old in page])
        if len(page) < wanted:
            break
        yield
    if not deleted:
        return [b""]
    change.note_cleared(*keys)
    first, *rest = previous.end()
    assert isinstance(first, bytes)
    return [b"\x10" + varint(deleted) + first, *rest]
