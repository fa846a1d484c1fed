"""Large ranges are read and counted in steps, between which other clients are served."""

from __future__ import annotations

import pytest
from google.protobuf.message import Message

import conclave.node.machine.range
from conclave.node.api import steps
from conclave.node.proto import election, lock, rpc
from conclave.transport.grpc import CallEnded, ClientEvent, MessageReceived, Status, UnaryReply
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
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


@pytest.mark.parametrize("method", ["Leader", "Observe"])
def test_queue_of_an_election_is_read_in_steps(
    served: ServedMember, client: ApiClient, method: str
) -> None:
    puts = [rpc.PutRequest(key=b"queue/%03d" % number) for number in range(100)]
    client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
    with RawClient(served.port) as raw:
        request = election.LeaderRequest(name=b"queue").SerializeToString()
        asked = raw.grpc.unary(f"/v3electionpb.Election/{method}", request)
        other = raw.grpc.unary(RANGE, rpc.RangeRequest(key=b"other").SerializeToString())
        raw.flush()
        events = raw.wait(lambda events: len(ended(events)) == 2)

    assert ended(events) == [other, asked]
    *_, answer = (each for each in events if isinstance(each, UnaryReply | MessageReceived))
    assert election.LeaderResponse.FromString(answer.message).kv.key == b"queue/000"


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        ("/v3lockpb.Lock/Lock", lock.LockRequest(name=b"free")),
        ("/etcdserverpb.Maintenance/Hash", rpc.HashRequest()),
        ("/etcdserverpb.Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=1, keys=True)),
    ],
    ids=["lock", "hash", "keys of a lease"],
)
def test_calls_that_scan_wait_for_a_purge(
    served: ServedMember, monkeypatch: pytest.MonkeyPatch, path: str, request_: Message
) -> None:
    purging = [True, True, True]
    monkeypatch.setattr(ApiMember, "scans_wait", property(lambda _: purging and purging.pop()))
    with RawClient(served.port) as raw:
        raw.grpc.unary(path, request_.SerializeToString())
        raw.flush()
        events = raw.wait(lambda events: len(ended(events)) == 1)

    assert any(isinstance(event, UnaryReply | MessageReceived) for event in events)
    assert not purging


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
