"""The search for the first key of an encoded message."""

from __future__ import annotations

import pytest
from google.protobuf.message import Message
from hypothesis import given
from hypothesis import strategies as st

from conclave.node.api.first_key import KEY_BYTES_MAX, REQUESTS, first_key
from conclave.node.proto import rpc

TXN = REQUESTS["/etcdserverpb.KV/Txn"]
PUT = rpc.RequestOp(request_put=rpc.PutRequest(key=b"key", value=b"secret" * 1_000))


@pytest.mark.parametrize(
    ("txn", "key"),
    [
        (rpc.TxnRequest(), b""),
        (rpc.TxnRequest(compare=[rpc.Compare(target="VALUE", key=b"if", value=b"secret")]), b"if"),
        (rpc.TxnRequest(compare=[rpc.Compare(target="VALUE", value=b"secret")]), b""),
        (rpc.TxnRequest(success=[PUT]), b"key"),
        (rpc.TxnRequest(failure=[rpc.RequestOp(request_txn={"success": [PUT]})]), b"key"),
        (rpc.TxnRequest(compare=[rpc.Compare(key=b"k" * 1_000)]), b"k" * KEY_BYTES_MAX),
    ],
)
def test_first_key_of_a_txn_is_never_a_value(txn: Message, key: bytes) -> None:
    assert first_key(txn.SerializeToString(), TXN) == key


@given(st.binary())
def test_malformed_message_raises_nothing(message: bytes) -> None:
    assert first_key(message, TXN) in message
