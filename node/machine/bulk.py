"""Fast path for *bulk txns*, with which clients load many keys.

A bulk txn only puts values under different keys. It has no leases or options, and is small enough
for one step. It has no compares, or one *guard* for each put: the key's expected mod_revision. So
its form is valid, and it needs no plan. The result is identical to that of `node.machine.txn` byte
by byte.
"""

from __future__ import annotations

from operator import attrgetter

from google.protobuf.message import EncodeError

from conclave.node.machine.change import Change
from conclave.node.machine.record import main_of
from conclave.node.machine.steps import STEP_BYTES, STEP_KEYS
from conclave.node.machine.wire import field, revision_header
from conclave.node.proto import rpc
from conclave.node.proto.bulk_pb2 import MergedTxn

_FORM = attrgetter("key", "range_end", "target", "result")
_MOD_REVISION = attrgetter("mod_revision")
_MOD, _EQUAL = rpc.Compare.MOD, rpc.Compare.EQUAL


def puts_of(request: rpc.TxnRequest, size: int) -> dict[bytes, bytes] | None:
    """Return the keys and values of a txn of `size` bytes, in order; None = not a bulk txn."""
    if size > STEP_BYTES or request.failure:
        return None
    count = len(request.success)
    if not 1 < count <= STEP_KEYS:  # a single put would gain nothing
        return None
    if len(request.compare) not in (0, count):
        return None
    try:
        encoded = request.SerializeToString()
    except EncodeError:  # nested too deeply
        return None
    # Unlike the client's bytes, a new encoding has each field at most once, and no empty one. So
    # `count` keys and `count` values prove that each operation is a put with both.
    merged = MergedTxn.FromString(encoded).success.request_put
    if merged.lease or merged.prev_kv or merged.ignore_value or merged.ignore_lease:
        return None
    puts = dict(zip(merged.keys, merged.values, strict=False))
    guards = map(_FORM, request.compare)
    if request.compare and list(guards) != [(key, b"", _MOD, _EQUAL) for key in puts]:
        return None
    return puts if len(puts) == count else None


def run(change: Change, request: rpc.TxnRequest, puts: dict[bytes, bytes]) -> bytes | None:
    """Execute a bulk txn. Returns the TxnResponse without its header; None = a guard fails."""
    guards = list(map(_MOD_REVISION, request.compare))
    if not any(guards) and (tombstones := change.tombstones_of(puts)):
        change.put_over(puts, tombstones)
    else:
        for guard, record in zip(guards, map(change.current, puts), strict=False):
            if guard != (0 if record is None else main_of(record)):
                return None
        change.put_all(puts)
    # TxnResponse: 0x10 succeeded, 3 = responses. ResponseOp: 2 = put.
    return b"\x10\x01" + field(3, field(2, revision_header(change.now))) * len(puts)
