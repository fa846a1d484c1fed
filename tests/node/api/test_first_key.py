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


@pytest.mark.parametrize(
    ("key", "end", "shared"),
    [
        (b"/pods/a", b"", b"/pods/a"),
        (b"/pods/", b"/pods0", b"/pods/"),
        (b"/pods/page/2", b"/pods0", b"/pods/"),
        (b"/a/1", b"/z", b"/"),
        (b"a", b"\0", b""),
    ],
)
def test_interval_gives_the_beginning_of_all_its_keys(
    key: bytes, end: bytes, shared: bytes
) -> None:
    request = rpc.RangeRequest(key=key, range_end=end, limit=5).SerializeToString()

    assert first_key(request, REQUESTS["/etcdserverpb.KV/Range"]) == shared
