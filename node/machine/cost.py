"""The size that a request adds to the store, as etcd estimates it for its quota.

Source: etcd server/storage/quota.go.
"""

from __future__ import annotations

from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.steps import Pace, Steps, finish
from conclave.node.proto import rpc

KEY_OVERHEAD_BYTES = 256
LEASE_BYTES = 64


def cost_of(kind: int, request: bytes) -> int:
    """Return the size in bytes; 0 for requests without a quota check and for txns without puts.

    Raises: DecodeError, if the bytes are not a request of this kind.
    """
    match kind:
        case RequestKind.PUT:
            return _put(rpc.PutRequest.FromString(request))
        case RequestKind.TXN:
            return finish(cost_of_txn(rpc.TxnRequest.FromString(request), Pace()))
        case RequestKind.LEASE_GRANT:
            return LEASE_BYTES
        case _:
            return 0


def cost_of_txn(request: rpc.TxnRequest, pace: Pace) -> Steps[int]:
    """The size of all puts in the larger branch. Unlike etcd, it includes nested txns."""
    largest = 0
    for branch in (request.success, request.failure):
        size = 0
        for operation in branch:
            if operation.HasField("request_put"):
                size += _put(operation.request_put)
            elif operation.HasField("request_txn"):
                size += yield from cost_of_txn(operation.request_txn, pace)
            if pace.due():
                yield
        largest = max(largest, size)
    return largest


def _put(request: rpc.PutRequest) -> int:
    return KEY_OVERHEAD_BYTES + len(request.key) + len(request.value)
