"""A record of a trace keeps only the length and a hash of each value."""

import re

import pytest

from conclave.cluster.model.trace import KUBERNETES, Record
from conclave.cluster.traffic.chain import kube_describe
from conclave.cluster.traffic.chain.describe import (
    Words,
    describe_event,
    describe_request,
    describe_response,
)
from conclave.cluster.traffic.chain.kube_changes import describe_changes
from conclave.cluster.traffic.writes.seen import Seen
from conclave.node.proto import election, kv, rpc
from conclave.tools.drill.explain.finding import names_write
from conclave.tools.scenario.secret.traced import without_values
from conclave.tools.terminal.view.trace_view import Repeated, summary
from tests.cluster.traffic.test_describe import put
from tests.cluster.traffic.test_kube_describe import MERGE, PODS, request

KEY = b"key of the report"
VALUE = b'hun"ter2, (mod 3)'
PAIR = kv.KeyValue(key=b"k", value=VALUE, create_revision=2, mod_revision=2)
FOUND = rpc.RangeResponse(kvs=[PAIR], count=1)
COMPARE = rpc.Compare(key=b"k", target=rpc.Compare.VALUE, value=b"old")
NOTHING = Words()


def record(sent=NOTHING, received=NOTHING, **fields):
    texts = {"request": sent.text, "response": received.text, "verb": "put"}
    values = {"request_values": sent.values, "response_values": received.values}
    return Record(
        time_ms=0, service="app", member="n1", key="k", outcome="ok", **texts | values | fields
    )


def shown(found):
    """Return the line of a record, with `#` for each hash."""
    return re.sub(r"hash \w{8}", "#", summary(Repeated.once(without_values(found, KEY))))


def putting(value):
    return record(describe_request("KV/Put", rpc.PutRequest(key=b"k", value=value)), took_ms=1.0)


@pytest.mark.parametrize(
    ("method", "message", "text"),
    [
        ("KV/Put", rpc.PutRequest(value=VALUE, lease=0xAB), "(17 bytes, #) with lease ab"),
        ("KV/Put", rpc.PutRequest(value=b"a" * 500), "(500 bytes, #)"),
        ("KV/Put", rpc.PutRequest(value=b"\xff"), "(1 byte, #)"),
        (
            "KV/Txn",
            rpc.TxnRequest(
                compare=[COMPARE], success=[put(b"k", VALUE)], failure=[put(b"k", b"no")]
            ),
            "if value = (3 bytes, #): put (17 bytes, #); else put (2 bytes, #)",
        ),
        ("Election/Campaign", election.CampaignRequest(value=VALUE), "(17 bytes, #)"),
        ("Election/Proclaim", election.ProclaimRequest(value=VALUE), "(17 bytes, #) as"),
    ],
)
def test_request_has_no_value(method, message, text):
    assert shown(record(describe_request(method, message))) == text


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (describe_response("KV/Range", FOUND, b"k"), "(17 bytes, #) (mod 2), rev 0"),
        (
            describe_response(
                "KV/Txn", rpc.TxnResponse(responses=[rpc.ResponseOp(response_range=FOUND)]), b"k"
            ),
            "comparison failed, found (17 bytes, #) (mod 2), rev 0",
        ),
        (
            describe_response("Election/Leader", election.LeaderResponse(kv=PAIR), b""),
            "leader k (17 bytes, #) (mod 2)",
        ),
        (describe_event(kv.Event(kv=PAIR)), "put (17 bytes, #), rev 2"),
        (
            Words('invalid value for bytes field: "hunter2"'),
            "invalid value for bytes field: (hidden)",
        ),
    ],
)
def test_response_has_no_value(words, text):
    assert shown(record(received=words)) == text


def test_key_that_looks_like_the_value_does_not_expose_it():
    txn = rpc.TxnRequest(success=[put(b"k"), put(b'"pin"', b"pin"), put(b"b", b"hunter2")])

    assert not re.search("pin|hunter2", shown(record(describe_request("KV/Txn", txn))))


def test_hash_is_that_of_the_whole_value_and_depends_on_the_key():
    one, same, other = (putting(b"a" * 100 + end) for end in (b"1", b"1", b"2"))

    assert without_values(one, KEY) == without_values(same, KEY)
    assert without_values(one, KEY).request != without_values(other, KEY).request
    assert without_values(one, KEY).request != without_values(one, b"another key").request


def test_id_of_the_drills_own_write_stays():
    alone, within = (
        without_values(putting(each), KEY, {1831635289})
        for each in (b"1831635289", b'{"id":1831635289,"card":4111111111111111}')
    )

    assert alone.request == '"1831635289"'
    assert (names_write(within, 1831635289), "4111" in within.request) == (True, False)


def test_patch_shows_only_the_paths_of_its_fields():
    body = {"spec": {"a3": 3, "password": "hunter2", "old": None}}
    patch = request(f"PATCH {PODS}/web", body, MERGE)
    changes = describe_changes(patch, Seen())
    words = changes._replace(text=kube_describe.describe_request(patch))

    found = record(words, verb="patch", changes=changes.text, protocol=KUBERNETES)

    assert (
        shown(found) == "merge: spec.a3=(1 byte, #), spec.password=(7 bytes, #), spec.old removed"
    )


@pytest.mark.parametrize(
    ("error", "stays"),
    [
        ("422 Invalid: spec.pin: Invalid value: 4711: must be odd", False),
        ("403 Forbidden: the webhook denied the request: 4711 is too weak", False),
        ('404 NotFound: pods "web" not found', True),
        ("500 InternalServerError: etcdserver: request timed out", True),
        ('403 Forbidden: ServiceAccount a/b lacks the rule {apiGroups: [""]}', True),
    ],
)
def test_error_of_the_api_server_stays_only_if_it_cannot_quote_a_field(error, stays):
    text = shown(record(received=Words(error), protocol=KUBERNETES))

    assert text == (error if stays else f"{error.partition(':')[0]}: (hidden)")
