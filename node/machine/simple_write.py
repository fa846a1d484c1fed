"""Recognizes *simple writes*, which have a fast path (`node.machine.run`).

A simple write puts or deletes one key, and has no option except a lease. It is a Put, or a txn with
that one operation. The txn may have a *guard*, a compare of the key's mod_revision. Kubernetes
writes only in this way:

    if mod_revision(key) == guard    put or delete key
    else                             range key, or nothing
"""

from __future__ import annotations

from conclave.node.proto import rpc

BYTES_MAX = 16 << 10
"""Larger requests take the general path, which works in steps."""

SimpleWrite = tuple[bytes, bytes | None, int, int | None]
"""The key, the value (None = delete), the lease, and the guard (None = no compare)."""

_MOD, _EQUAL = rpc.Compare.MOD, rpc.Compare.EQUAL


def of_put(put: rpc.PutRequest, guard: int | None = None) -> SimpleWrite | None:
    """Return the put as a simple write; None = it has an option."""
    if put.prev_kv or put.ignore_value or put.ignore_lease:
        return None
    return put.key, put.value, put.lease, guard


def of_txn(request: rpc.TxnRequest) -> SimpleWrite | None:
    """Return the txn as a simple write; None = it is not one. The failure branch is ignored."""
    compares, success = request.compare, request.success
    if len(success) != 1 or len(compares) > 1:
        return None
    if not compares:
        return _of_operation(success[0], None)
    compare = compares[0]
    if compare.target != _MOD or compare.result != _EQUAL or compare.range_end:
        return None
    write = _of_operation(success[0], compare.mod_revision)
    return write if write is not None and write[0] == compare.key else None


def _of_operation(operation: rpc.RequestOp, guard: int | None) -> SimpleWrite | None:
    kind = operation.WhichOneof("request")
    if kind == "request_put":
        return of_put(operation.request_put, guard)
    if kind != "request_delete_range":
        return None
    delete = operation.request_delete_range
    return None if delete.range_end or delete.prev_kv else (delete.key, None, 0, guard)
