"""How streams and waiting calls end, and how large messages travel: over gRPC and as JSON."""

from __future__ import annotations

import hashlib
import http.client
import json
from collections.abc import Iterator
from typing import Any

import grpc  # type: ignore[import-untyped]
import pytest

from conclave.node.api import json_stream
from conclave.node.api.call import Stream, StreamCall
from conclave.node.proto import election, lock, rpc
from tests.node.api.test_gateway import b64, waiting_in
from tests.node.api.test_lock import CAMPAIGN, LOCK, OBSERVE, A, B, Conversation
from tests.node.api.test_watch import WATCH, Watching
from tests.support.api_client import ApiClient, Failed, failure, messages
from tests.support.api_member import ServedMember
from tests.support.gateway_client import PATHS, GatewayClient

SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot"
DELETE = "/etcdserverpb.KV/DeleteRange"
NEEDS_LEADER = [("hasleader", "true")]
NO_LEADER = Failed(14, "etcdserver: no leader")
STOPPED = Failed(14, "etcdserver: server stopped")
ENDLESS = {
    WATCH: rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString(),
    OBSERVE: election.LeaderRequest(name=b"e").SerializeToString(),
}
endless = pytest.mark.parametrize("path", ENDLESS, ids=["watch", "observe"])


def end_of(call: Any) -> Failed:
    with pytest.raises(grpc.RpcError) as raised:
        list(call)
    return failure(raised.value)


def opened(served: ServedMember, client: ApiClient, path: str) -> Any:
    call = client.stream(path, [ENDLESS[path]], NEEDS_LEADER)
    served.wait(lambda: served.member.open_watches == 1)
    return call


def put_many(client: ApiClient, count: int) -> None:
    for first in range(0, count, 100):
        puts = [rpc.PutRequest(key=b"k%05d" % n, value=b"v") for n in range(first, first + 100)]
        client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))


@endless
def test_stream_that_requires_a_leader_ends_without_one(
    served: ServedMember, streamer: ApiClient, path: str
) -> None:
    call = opened(served, streamer, path)

    served.call(served.member.lose_leader)

    assert end_of(call) == NO_LEADER
    assert served.call(lambda: served.member.open_watches) == 0


@endless
def test_stream_ends_with_an_error_when_the_member_stops(
    served: ServedMember, streamer: ApiClient, path: str
) -> None:
    call = opened(served, streamer, path)

    served.begin_close(10.0)

    assert end_of(call) == STOPPED


@endless
def test_cancelled_stream_is_released(served: ServedMember, streamer: ApiClient, path: str) -> None:
    opened(served, streamer, path).cancel()

    served.wait(lambda: served.member.open_watches == 0)


def test_only_the_last_blob_of_a_snapshot_is_short(client: ApiClient) -> None:
    for number in range(4):  # several rounds of the conversion
        client.put(b"big%d" % number, bytes(300_000))

    *full, last, digest = messages(client.stream(SNAPSHOT, [b""]), rpc.SnapshotResponse)

    assert {len(response.blob) for response in full} == {32 << 10}
    assert (last.remaining_bytes, len(digest.blob)) == (0, 32)


def test_snapshot_outlives_the_leader(served: ServedMember, streamer: ApiClient) -> None:
    for number in range(16):  # more than the sockets hold
        streamer.put(b"big%d" % number, bytes(1_000_000))
    watch = opened(served, streamer, WATCH)
    responses = messages(streamer.stream(SNAPSHOT, [b""], NEEDS_LEADER), rpc.SnapshotResponse)
    blobs = [next(responses).blob]

    served.call(served.member.lose_leader)

    assert end_of(watch) == NO_LEADER
    *blobs, digest = blobs + [response.blob for response in responses]
    assert hashlib.sha256(b"".join(blobs)).digest() == digest


@pytest.mark.parametrize("path", [LOCK, CAMPAIGN], ids=["lock", "campaign"])
def test_waiting_caller_fails_at_once_when_the_member_stops_and_keeps_its_place(
    served: ServedMember, streamer: ApiClient, path: str
) -> None:
    api = Conversation(streamer)
    api.call(LOCK, lock.LockRequest(name=b"q", lease=A), lock.LockResponse)
    plain = http.client.HTTPConnection(served.address, timeout=10)
    if isinstance(streamer, GatewayClient):
        plain.request("POST", PATHS[path], json.dumps({"name": b64("q"), "lease": B}))
    else:  # both requests have the same first fields
        waiting = api.later(path, lock.LockRequest(name=b"q", lease=B), lock.LockResponse)
    served.wait(lambda: served.member.open_watches == 1)

    served.begin_close(10.0)

    if isinstance(streamer, GatewayClient):
        error = json.load(plain.getresponse())
        assert Failed(error["code"], error["message"]) == STOPPED
    else:
        assert failure(waiting.exception()) == STOPPED
    assert served.call(lambda: waiting_in(served, "q/")) == [b"q/a", b"q/b"]
    plain.close()


def test_events_that_were_sent_come_before_the_end(
    served: ServedMember, streamer: ApiClient
) -> None:
    call = opened(served, streamer, WATCH)
    streamer.put(b"k", bytes(1_000_000))

    served.begin_close(10.0)

    responses = messages(call, rpc.WatchResponse)
    assert next(responses).created
    assert len(next(responses).events[0].kv.value) == 1_000_000
    assert end_of(call) == STOPPED


def test_watcher_that_does_not_read_is_cancelled_by_a_compaction(
    served: ServedMember, streamer: ApiClient
) -> None:
    call = opened(served, streamer, WATCH)
    while not served.call(lambda: bool(served.member.paused)):
        assert streamer.put(b"k", bytes(1_000_000)).header.revision < 200
    for _ in range(8):  # the first pause may end, because the kernel's buffer grows up to 4 MiB
        streamer.put(b"k", bytes(1_000_000))
    streamer.put(b"k")
    last = streamer.put(b"k").header.revision
    compact = rpc.CompactionRequest(revision=last)
    streamer.call("/etcdserverpb.KV/Compact", compact, rpc.CompactionResponse)

    responses, revisions = messages(call, rpc.WatchResponse), []
    while not (response := next(responses)).canceled:
        revisions += [event.kv.mod_revision for event in response.events]

    assert response.compact_revision == last
    assert revisions == list(range(2, 2 + len(revisions)))


def test_large_deletion_is_one_message(streamer: ApiClient) -> None:
    put_many(streamer, 6_000)
    delete = rpc.DeleteRangeRequest(key=b"k", range_end=b"l")
    revision = streamer.call(DELETE, delete, rpc.DeleteRangeResponse).header.revision
    streamer.put(b"k-last")

    with Watching(streamer) as watching:
        watching.create(
            rpc.WatchCreateRequest(key=b"k", range_end=b"l", prev_kv=True, start_revision=revision)
        )
        *deleted, after = next(watching.responses).events

    assert [each.prev_kv.key for each in deleted] == [b"k%05d" % n for n in range(6_000)]
    assert after.kv.key == b"k-last"


@pytest.fixture
def passes(served: ServedMember, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of conversions to JSON in each step of long work. Each conversion takes a
    millisecond of the member's clock."""
    counts = [0]
    convert, schedule = json_stream.converter_of, served.client_port.schedule

    def counted(field: Any) -> Any:
        counts[-1] += 1
        served.member.jump(0.001)
        return convert(field)

    def begin_step(step: Any) -> None:
        counts.append(0)
        step()

    monkeypatch.setattr("conclave.node.api.json_stream.converter_of", counted)
    monkeypatch.setattr(
        served.client_port, "schedule", lambda step: schedule(lambda: begin_step(step))
    )
    return counts


EVERYTHING = {"key": b64("k"), "range_end": b64("l")}


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        ("kv/range", EVERYTHING),
        ("kv/deleterange", {**EVERYTHING, "prev_kv": True}),
        ("kv/txn", {"success": [{"request_range": EVERYTHING}]}),
        ("watch", {"create_request": {**EVERYTHING, "start_revision": 1}}),
    ],
)
def test_large_json_is_converted_in_short_steps(
    served: ServedMember, client: ApiClient, passes: list[int], path: str, request_: Any
) -> None:
    put_many(client, 3_000)
    plain = http.client.HTTPConnection(served.address, timeout=10)

    plain.request("POST", f"/v3/{path}", json.dumps(request_))

    lines: Iterator[bytes] = iter(plain.getresponse())
    assert any(b64("k02999").encode() in line for line in lines)
    assert sum(passes) > 10
    assert max(passes) <= 3
    plain.close()


def test_exception_in_a_handler_ends_only_its_stream(
    served: ServedMember, streamer: ApiClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unfinished(_call: StreamCall) -> Stream:
        return Stream()

    streams = served.client_port.services.streams
    monkeypatch.setitem(streams, WATCH, (streams[WATCH][0], unfinished))

    assert end_of(streamer.stream(WATCH, [ENDLESS[WATCH]])).code == 13
    assert isinstance(served.errors.pop()["exception"], NotImplementedError)
