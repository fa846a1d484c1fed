"""Limits apply everywhere, and their defaults are etcd's."""

from __future__ import annotations

import http.client
import json
from base64 import b64encode
from bisect import bisect_left
from collections.abc import Iterator
from functools import partial
from math import ceil

import pytest

from conclave.node.api.connection import HEADERS_BYTES_MAX
from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded, ClientEvent
from conclave.transport.http2 import ErrorCode, StreamReset
from conclave.transport.http2 import Limits as Http2Limits
from conclave.transport.http2.frame import HEADERS, RST_STREAM, encode, encode_word
from conclave.transport.http2.limits import ANY_STREAMS
from tests.node.api.test_keepalive import ask
from tests.node.api.test_watch import Watching
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_process import EtcdProcess, running_etcd
from tests.support.gateway_client import GatewayClient
from tests.support.http2 import Peer
from tests.support.raw_client import RawClient

HEALTH = "/grpc.health.v1.Health/Watch"
STATUS = "/etcdserverpb.Maintenance/Status"
KIB = 1024


@pytest.mark.parametrize("connect", [ApiClient, GatewayClient], ids=["grpc", "json"])
def test_fragments_follow_the_largest_request(connect: type[ApiClient]) -> None:
    limits = Limits(max_request_bytes=100 * KIB, message_overhead_bytes=10 * KIB)
    with ServedMember(ApiMember(limits)) as served, connect(served.address) as client:
        for _ in range(10):
            client.put(b"k", bytes(50 * KIB))
        create = rpc.WatchCreateRequest(key=b"k", start_revision=1, fragment=True)
        with Watching(client) as watching:
            watching.create(create)
            told = [next(watching.responses)]
            while told[-1].fragment:
                told.append(next(watching.responses))

    assert sum(len(response.events) for response in told) == 10
    assert len(told) == 5
    assert max(response.ByteSize() for response in told) < limits.message_bytes_max


def test_client_may_have_any_number_of_streams(served: ServedMember) -> None:
    """The server announces no limit, as etcd does."""
    many = 10_500
    with RawClient(served.port) as client:
        ask(client)
        assert client.grpc._connection._sender.streams_max is None

        for _ in range(many):
            client.grpc.start(HEALTH)
        client.flush()

        served.wait(lambda: served.open_calls == many)


def test_all_streams_may_be_cancelled_at_once() -> None:
    """The limit against a flood of resets must not end the connection."""
    peer = Peer(Http2Limits(streams_max=ANY_STREAMS))
    ids = range(1, 60_001, 2)
    peer.feed(b"".join(peer.head(number) for number in ids))
    peer.now += 1.5

    events = peer.feed(b"".join(encode_word(RST_STREAM, number, 8) for number in ids))

    assert len(events) == len(ids)
    assert all(isinstance(event, StreamReset) for event in events)
    assert not peer.server.closed


@pytest.mark.parametrize("size", [15 * KIB, 100 * KIB, 400 * KIB])
def test_large_headers_are_taken(client: ApiClient, size: int) -> None:
    asked = rpc.StatusRequest().SerializeToString()

    answer, _ = client.channel.unary_unary(STATUS).with_call(
        asked, metadata=[("token", "x" * size)], timeout=30
    )

    assert rpc.StatusResponse.FromString(answer).version


def test_large_headers_are_taken_by_the_json_gateway(served: ServedMember) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=30)
    connection.request("POST", "/v3/lease/leases", "{}", {"authorization": "x" * 100 * KIB})

    assert connection.getresponse().status == 200
    connection.close()


def test_headers_that_are_too_large_end_their_call_only(served: ServedMember) -> None:
    def ended(events: list[ClientEvent]) -> bool:
        return any(isinstance(event, CallEnded) for event in events)

    with RawClient(served.port) as client:
        other = client.grpc.start(HEALTH)
        call = client.grpc.start(HEALTH, ((b"token", b"x" * 2 * HEADERS_BYTES_MAX),))
        client.flush()
        (end,) = [event for event in client.wait(ended) if isinstance(event, CallEnded)]
        ask(client)

        assert end.call_id == call
        assert served.call(lambda: served.open_calls) == 1
        assert client.grpc._connection.is_open(other)


def test_headers_without_an_end_close_the_connection(served: ServedMember) -> None:
    def gone_in_time() -> bool:
        served.member.jump(1.0)
        return served.client_port.connections == 0

    with RawClient(served.port) as client:
        ask(client)
        client.socket.sendall(encode(HEADERS, 0, 99, b""))

        served.wait(gone_in_time)


def test_next_headers_are_understood_after_some_that_were_too_large() -> None:
    """They may refer to fields of those."""
    peer = Peer(Http2Limits(header_list_bytes_max=1_000, header_block_bytes_max=10_000))
    peer.feed(peer.head(1, (b"first", b"1"), (b"long", b"x" * 2_000), (b"last", b"2")))
    assert (RST_STREAM, 0, 1, int(ErrorCode.FRAME_SIZE_ERROR).to_bytes(4, "big")) in peer.sent()

    (event,) = peer.feed(peer.head(3, (b"first", b"1"), (b"last", b"2")))

    assert dict(event.headers)[b"last"] == b"2"  # type: ignore[union-attr]


@pytest.fixture(scope="module")
def etcd(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    with running_etcd(tmp_path_factory.mktemp("etcd"), "--max-request-bytes=2000") as running:
        yield running


def test_json_message_that_grpc_does_not_take_is_refused_as_by_etcd(etcd: EtcdProcess) -> None:
    key = b64encode(bytes(600 * KIB)).decode()
    answers = []
    with ServedMember(ApiMember(Limits(max_request_bytes=2000))) as served:
        for address in (served.address, etcd.address):
            connection = http.client.HTTPConnection(address, timeout=30)
            connection.request("POST", "/v3/kv/range", json.dumps({"key": key}))
            response = connection.getresponse()
            answers.append((response.status, json.loads(response.read())["message"]))
            connection.close()

    assert answers[0] == answers[1]
    assert answers[0][0] == 429


def refuses(client: ApiClient, path: str, value_bytes: int) -> bool:
    """Whether a value of this size is too large, in a put or a txn."""
    put = rpc.PutRequest(key=b"k", value=bytes(value_bytes))
    txn = rpc.TxnRequest(success=[rpc.RequestOp(request_put=put)])
    message = txn if path.endswith("Txn") else put
    return not isinstance(client.raw(path, message.SerializeToString()), bytes)


def test_largest_request_is_that_of_etcd(etcd: EtcdProcess) -> None:
    """But for the request ID, which counts as 10 bytes here. etcd's is a varint that begins with
    the last 16 bits of its member ID, above 48 others."""
    member = etcd.call(STATUS, rpc.StatusRequest(), rpc.StatusResponse).header.member_id
    shorter = 10 - ceil((48 + (member & 0xFFFF).bit_length()) / 7)
    limits = Limits(max_request_bytes=2000)
    with (
        ServedMember(ApiMember(limits)) as served,
        ApiClient(served.address) as ours,
        ApiClient(etcd.address) as theirs,
    ):
        for path in ("/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn"):
            largest = []
            for client in (ours, theirs):
                refused = partial(refuses, client, path)
                largest.append(bisect_left(range(2001), True, key=refused))
            assert largest[0] == largest[1] - shorter, path
