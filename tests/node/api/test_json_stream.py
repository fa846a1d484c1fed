"""Large answers as JSON in pieces equal the same message written at once."""

from __future__ import annotations

import pytest
from google.protobuf.message import Message

from conclave.node.api.json_message import encode
from conclave.node.api.json_stream import SLICE_BYTES, json_pieces
from conclave.node.machine.body import Nested, Part, flat
from conclave.node.machine.wire import field
from conclave.node.proto import kv, rpc

KEYS = [kv.KeyValue(key=b"k%d" % number, value=b"\xff" * number, version=1) for number in range(4)]
FIELDS = [field(2, one.SerializeToString()) for one in KEYS]
HEADER = field(1, rpc.ResponseHeader(revision=7).SerializeToString())
COUNT = b"\x20\x04"
RANGE: list[Part] = [HEADER + FIELDS[0], FIELDS[1] + FIELDS[2], FIELDS[3] + COUNT]


@pytest.mark.parametrize(
    ("message_type", "parts"),
    [
        (rpc.RangeResponse, RANGE),
        (rpc.RangeResponse, [b""]),
        (rpc.RangeResponse, [HEADER, FIELDS[0], FIELDS[1]]),
        (rpc.TxnResponse, [HEADER + b"\x10\x01", Nested(3, [Nested(1, RANGE)])]),
        (rpc.TxnResponse, [HEADER, Nested(3, [Nested(1, RANGE)]), Nested(3, [Nested(1, RANGE)])]),
        (rpc.TxnResponse, [HEADER, field(3, field(2, b"")), Nested(3, [Nested(1, RANGE)])]),
    ],
)
def test_pieces_join_to_the_same_json(message_type: type[Message], parts: list[Part]) -> None:
    whole = message_type.FromString(b"".join(flat(parts)))

    assert b"".join(json_pieces(message_type.DESCRIPTOR, parts)) == encode(whole)


MANY = [kv.KeyValue(key=b"k%d" % number, lease=-number) for number in range(5_000)]
LONG = kv.KeyValue(key=b"long", value=bytes(3 * SLICE_BYTES), lease=5)
NESTED = rpc.ResponseOp(response_range=rpc.RangeResponse(kvs=MANY, more=True, count=1 << 40))


@pytest.mark.parametrize(
    "message",
    [
        rpc.RangeResponse(kvs=[LONG, *MANY, LONG, LONG], count=3),
        rpc.TxnResponse(succeeded=True, responses=[NESTED, rpc.ResponseOp(), NESTED]),
        rpc.WatchResponse(watch_id=-1, events=[kv.Event(kv=one, prev_kv=one) for one in MANY]),
        rpc.LeaseTimeToLiveResponse(TTL=-1, keys=[one.key for one in MANY]),
        rpc.SnapshotResponse(remaining_bytes=1, blob=LONG.value, version="3.6.0"),
    ],
    ids=lambda message: type(message).__name__,
)
def test_one_long_part_gives_short_pieces(message: Message) -> None:
    pieces = list(json_pieces(message.DESCRIPTOR, [message.SerializeToString()]))

    assert b"".join(pieces) == encode(message)
    assert max(map(len, pieces)) < 8 * SLICE_BYTES
