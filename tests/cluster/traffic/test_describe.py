"""The words of a trace."""

import pytest

from conclave.cluster.traffic.call import METHODS
from conclave.cluster.traffic.chain.describe import (
    describe_request,
    describe_response,
    key_text,
    value_text,
    verb_of,
)
from conclave.cluster.traffic.chain.leases import Leases
from conclave.node.proto import kv, rpc


def put(key, value=b"", lease=0):
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease))


def get(key):
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key))


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (b"", '""'),
        (b"a" * 49, '"' + "a" * 48 + '…"'),
        (b"a" * 47 + "ü".encode(), '"' + "a" * 47 + '…"'),
        (b"k8s\0\n\x0c", "(6 bytes)"),
        (b"\xff" * 100, "(100 bytes)"),
    ],
)
def test_value_is_cut_short(value, text):
    assert value_text(value) == text


def test_key_stays_text():
    assert key_text("/größe/".encode() + b"\xff") == "/größe/\\xff"


def test_method_without_a_short_verb_has_its_name():
    assert [*map(verb_of, ("KV/Txn", "Cluster/MemberList", "/health"))] == [
        "txn",
        "member-list",
        "http",
    ]


def test_transaction_names_its_first_write_and_all_other_keys():
    txn = rpc.TxnRequest(
        compare=[
            rpc.Compare(key=b"a", target=rpc.Compare.MOD, mod_revision=5),
            rpc.Compare(key=b"b", target=rpc.Compare.CREATE, create_revision=0),
        ],
        success=[get(b"a"), put(b"b", b"1", 0xAB)],
        failure=[get(b"b")],
    )

    words = describe_request("KV/Txn", txn)

    assert (words.key, words.lease) == (b"b", 0xAB)
    assert words.text == 'if mod(a) = 5 and create = 0: range a; put "1" with lease ab; else range'


def test_long_transaction_says_how_much_is_left_out():
    txn = rpc.TxnRequest(success=[put(b"k")] * 100)

    assert describe_request("KV/Txn", txn).text.endswith('put ""; 96 more')


def test_failed_comparison_shows_what_was_found():
    pair = kv.KeyValue(key=b"b", value=b"x", create_revision=3, mod_revision=4, lease=0xAB)
    found = rpc.ResponseOp(response_range=rpc.RangeResponse(kvs=[pair], count=1))
    response = rpc.TxnResponse(header=rpc.ResponseHeader(revision=9), responses=[found])

    words = describe_response("KV/Txn", response, b"b")

    assert words.text == 'comparison failed, found "x" (create 3, mod 4, lease ab), rev 9'


@pytest.fixture
def leases():
    """The key `k` has the lease ab since revision 5. The lease is due at 3,000 ms."""
    made = Leases()
    made.succeeded("Lease/LeaseGrant", None, rpc.LeaseGrantResponse(ID=0xAB, TTL=3), 0.0)
    written = rpc.PutResponse(header=rpc.ResponseHeader(revision=5))
    made.succeeded("KV/Put", rpc.PutRequest(key=b"k", lease=0xAB), written, 0.0)
    return made


def test_deletion_is_an_expiry_only_when_the_lease_is_due(leases):
    assert [leases.cause(b"k", 6, at_ms) for at_ms in (2_999, 3_000)] == ["", "lease ab expired"]


def test_deletion_that_a_service_has_asked_for_is_no_expiry(leases):
    leases.asked("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"k"))

    assert leases.cause(b"k", 6, 9_000) == ""


@pytest.mark.parametrize(("revision", "cause"), [(4, "lease ab expired"), (6, "")])
def test_later_event_takes_a_key_off_its_lease(leases, revision, cause):
    leases.changed(kv.KeyValue(key=b"k", mod_revision=revision))

    assert leases.cause(b"k", 7, 9_000) == cause


def test_put_that_ignores_the_lease_keeps_it(leases):
    request = rpc.PutRequest(key=b"k", ignore_lease=True)
    leases.succeeded("KV/Put", request, rpc.PutResponse(header=rpc.ResponseHeader(revision=6)), 0.0)

    assert describe_request("KV/Put", request).text == '"" with the same lease'
    assert leases.cause(b"k", 7, 9_000) == "lease ab expired"


def test_deletion_from_the_history_is_no_expiry(leases):
    assert leases.cause(b"k", 4, 9_000) == ""


@pytest.mark.parametrize("method", METHODS.values(), ids=lambda method: method.name)
def test_empty_messages_of_each_method_have_words(method):
    asked = describe_request(method.name, method.request_type())
    responded = describe_response(method.name, method.response_type(), asked.key)

    assert (key_text(asked.key), key_text(responded.key)) == ("", "")
