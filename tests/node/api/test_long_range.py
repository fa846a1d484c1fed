"""Large ranges are read and counted in steps, between which other clients are served."""

from __future__ import annotations

import pytest

import conclave.node.machine.range
from conclave.node.api import steps
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded, ClientEvent, MessageReceived, Status, UnaryReply
from tests.support.api_client import ApiClient
from tests.support.api_member import ServedMember
from tests.support.raw_client import RawClient

KEYS = 400
RANGE = "/etcdserverpb.KV/Range"
PUT = "/etcdserverpb.KV/Put"
COMPACT = "/etcdserverpb.KV/Compact"


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch, client: ApiClient) -> None:
    """Five keys per step."""
    for first in range(0, KEYS, 100):
        puts = [rpc.PutRequest(key=b"k%04d" % number) for number in range(first, first + 100)]
        client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
    monkeypatch.setattr(steps, "STEP_SECONDS", 0.0)
    for name in ("FIRST_KEYS", "STEP_KEYS", "COUNT_KEYS"):
        monkeypatch.setattr(conclave.node.machine.range, name, 5)


def ended(events: list[ClientEvent]) -> list[int]:
    """Calls in the order in which they were answered."""
    return [
        event.call_id
        for event in events
        if isinstance(event, UnaryReply | MessageReceived)
        or (isinstance(event, CallEnded) and event.status != Status.OK)
    ]


@pytest.mark.parametrize(
    ("request_", "told", "more"),
    [
        (rpc.RangeRequest(limit=2), 2, True),
        (rpc.RangeRequest(count_only=True), 0, False),
        (rpc.RangeRequest(limit=2, revision=5), 2, True),
        (rpc.RangeRequest(limit=2, sort_order=rpc.RangeRequest.DESCEND), 2, True),
        (rpc.RangeRequest(), KEYS, False),
        (rpc.RangeRequest(revision=5), KEYS, False),
        (rpc.RangeRequest(keys_only=True), KEYS, False),
        (rpc.RangeRequest(sort_target=rpc.RangeRequest.VALUE), KEYS, False),
        (rpc.RangeRequest(sort_target=rpc.RangeRequest.MOD, limit=3), 3, True),
        (rpc.RangeRequest(min_mod_revision=1), KEYS, False),
    ],
    ids=[
        "limit",
        "count only",
        "old revision",
        "last keys",
        "all keys",
        "all old ones",
        "keys only",
        "by value",
        "by revision",
        "filtered",
    ],
)
def test_others_are_answered_meanwhile(
    served: ServedMember, request_: rpc.RangeRequest, told: int, more: bool
) -> None:
    request_.key, request_.range_end = b"k", b"l"
    with RawClient(served.port) as raw:
        asked = raw.grpc.unary(RANGE, request_.SerializeToString())
        put = raw.grpc.unary(PUT, rpc.PutRequest(key=b"other").SerializeToString())
        raw.flush()
        events = raw.wait(lambda events: len(ended(events)) == 2)

    assert ended(events) == [put, asked]
    (answer,) = [
        rpc.RangeResponse.FromString(event.message)
        for event in events
        if isinstance(event, UnaryReply | MessageReceived) and event.call_id == asked
    ]
    assert (len(answer.kvs), answer.more, answer.count) == (told, more, KEYS)


@pytest.mark.parametrize("revision", [0, 5])
def test_answer_shows_the_moment_of_its_first_step(served: ServedMember, revision: int) -> None:
    """Neither a write nor a compaction in between changes it."""
    everything = rpc.RangeRequest(key=b"k", range_end=b"l", revision=revision, serializable=True)
    with RawClient(served.port) as client:
        reading = client.grpc.unary(RANGE, everything.SerializeToString())
        client.grpc.unary(PUT, rpc.PutRequest(key=b"k0399", value=b"new").SerializeToString())
        client.grpc.unary(COMPACT, rpc.CompactionRequest(revision=6).SerializeToString())
        client.flush()
        events = client.wait(lambda events: len(ended(events)) == 3)

    (answer,) = [
        rpc.RangeResponse.FromString(event.message)
        for event in events
        if isinstance(event, UnaryReply | MessageReceived) and event.call_id == reading
    ]
    assert (answer.count, len(answer.kvs), answer.header.revision) == (KEYS, KEYS, 5)
    assert answer.kvs[-1].value == b""


def test_txn_reads_in_steps(served: ServedMember) -> None:
    every = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"k", range_end=b"l"))
    with RawClient(served.port) as client:
        request = rpc.TxnRequest(success=[every, every]).SerializeToString()
        reading = client.grpc.unary("/etcdserverpb.KV/Txn", request)
        put = client.grpc.unary(PUT, rpc.PutRequest(key=b"other").SerializeToString())
        client.flush()
        events = client.wait(lambda events: len(ended(events)) == 2)

    assert ended(events) == [put, reading]
    (answer,) = [
        rpc.TxnResponse.FromString(event.message)
        for event in events
        if isinstance(event, UnaryReply | MessageReceived) and event.call_id == reading
    ]
    assert [len(one.response_range.kvs) for one in answer.responses] == [KEYS, KEYS]


def test_disconnect_ends_the_read_and_frees_it(served: ServedMember, client: ApiClient) -> None:
    request = rpc.RangeRequest(key=b"k", range_end=b"l", limit=2)
    with RawClient(served.port) as raw:
        raw.unary(RANGE, request.SerializeToString())

    assert client.get(b"k0000").count == 1
    served.wait(lambda: served.open_calls == 0)
