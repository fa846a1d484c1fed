"""Decoding in steps gives the result of the protobuf library."""

from __future__ import annotations

from random import Random

import pytest
from google.protobuf.message import DecodeError

from conclave.node.machine import decoding
from conclave.node.machine.steps import finish
from conclave.node.proto import rpc
from tests.support.large_requests import field, nested_txn


def test_damaged_txn_is_decoded_or_refused_as_by_the_library(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(decoding, "STEP_BYTES", 32)
    monkeypatch.setattr(decoding, "SLICE_BYTES", 8)
    txn = nested_txn(200, lambda key: field(2, field(1, key) + b"\x18\x81\x01"), 3)
    group, fixed = b"\x7b" + txn + b"\x7c", b"\x79" + bytes(8) + b"\x7d" + bytes(4)
    rng = Random(1)

    for _ in range(2_000):
        damaged = bytearray(txn + group + fixed + txn)
        damaged[rng.randrange(len(damaged))] = rng.randrange(256)
        steps = decoding.decode(rpc.TxnRequest, bytes(damaged))
        try:
            expected = rpc.TxnRequest.FromString(bytes(damaged))
        except DecodeError:
            with pytest.raises(DecodeError):
                finish(steps)
        else:
            assert finish(steps).SerializeToString() == expected.SerializeToString()


def test_nesting_is_limited() -> None:
    txn = field(15, bytes(300_000))
    for _ in range(600):
        txn = field(2, field(4, txn))

    with pytest.raises(DecodeError):
        finish(decoding.decode(rpc.TxnRequest, txn))


def test_long_list_of_numbers_is_cut_between_them() -> None:
    request = rpc.WatchCreateRequest(filters=[1, 300, -1] * 70_000)

    assert finish(decoding.decode(type(request), request.SerializeToString())) == request


def test_condensed_request_keeps_its_meaning_and_size() -> None:
    encoded = (field(1, b"old") + b"\x78\x00") * 50_000 + field(1, b"new")

    condensed = finish(decoding.condense(rpc.PutRequest, encoded))

    assert (rpc.PutRequest.FromString(condensed).key, len(condensed)) == (b"new", len(encoded))
    assert b"old" not in condensed
    with pytest.raises(DecodeError):
        rpc.PutRequest.FromString(finish(decoding.condense(rpc.PutRequest, encoded[:-1])))
