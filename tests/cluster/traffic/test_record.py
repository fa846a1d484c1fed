"""The proxy records each request with its outcome, in both protocols."""

import json
import socket
import time
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection

import grpc
import pytest

from conclave.cluster.traffic.call import DECODED_REQUEST_BYTES_MAX
from conclave.cluster.traffic.chain.record import EVENTS_MAX, OPEN_MAX
from conclave.cluster.traffic.connection import NO_LINGER
from conclave.cluster.traffic.etcd_json import HALF_CLOSE_S
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.grpc import HalfClosed, MessageReceived
from tests.cluster.traffic.test_connection import HEALTH, by_hand, grpc_peers, wait_until
from tests.node.api.test_watch import Watching
from tests.support.api_client import ApiClient
from tests.support.gateway_client import GatewayClient
from tests.support.proxy import DEADLINE_S, HOST, ServedProxy

BOTH = pytest.mark.parametrize("connect", [ApiClient, GatewayClient], ids=["grpc", "json"])
RANGE_STREAM = "/etcdserverpb.KV/RangeStream"
SECRET = "correct-horse"


def words(proxy):
    return [(r.verb, r.key, r.outcome, r.request, r.response) for r in proxy.records()]


def encoded(text):
    return b64encode(text.encode()).decode()


def test_both_protocols_give_the_same_words(proxy, client):
    client.put(rpc.PutRequest(key="schlüssel".encode(), value=b"1"))
    proxy.post("/v3/kv/put", {"key": encoded("schlüssel"), "value": encoded("1")})
    client.range(rpc.RangeRequest(key=b"none"))
    proxy.post("/v3/kv/range", {"key": encoded("none")})

    assert words(proxy) == [
        ("put", "schlüssel", "ok", '"1"', "rev 2"),
        ("put", "schlüssel", "ok", '"1"', "rev 3"),
        *[("range", "none", "ok", "", "no key, rev 3")] * 2,
    ]
    assert [(r.service, r.member, r.protocol) for r in proxy.records()[:2]] == [
        ("app", "a", "grpc"),
        ("app", "a", "http"),
    ]


@BOTH
def test_values_are_listed_with_their_whole_size(proxy, client, connect):
    with connect(proxy.endpoint) as other, Watching(other) as watching:
        watching.create(rpc.WatchCreateRequest(key=b"k"))
        client.put(rpc.PutRequest(key=b"k", value=b"v" * 100))
        next(watching.responses)
        client.range(rpc.RangeRequest(key=b"k"))

    values = [it for r in proxy.records() for it in (*r.request_values, *r.response_values)]
    assert (len(values), len(set(values)), values[0].size) == (3, 1, 100)


@pytest.mark.parametrize(
    "options", [{}, {"limit": 3}, {"limit": 25}, {"count_only": True}, {"key": b"kz"}]
)
def test_streamed_range_has_the_record_of_a_range(proxy, client, options):
    for number in range(40):
        client.put(rpc.PutRequest(key=b"k%02d" % number, value=b"v" * 50_000))
    request = rpc.RangeRequest(**{"key": b"k", "range_end": b"l", **options})

    client.range(request)
    client.range_stream(request)

    wait_until(lambda: [it.outcome for it in proxy.records()[40:]] == ["ok", "ok"])
    whole, streamed = proxy.records()[-2:]
    assert (streamed.verb, streamed.request) == ("range", f"{whole.request}, streamed")
    for field in ("key", "outcome", "response", "response_values", "revision"):
        assert getattr(streamed, field) == getattr(whole, field)


@pytest.mark.parametrize(
    ("last", "outcome", "response"),
    [
        ({"header": {"revision": 7}, "count": 1}, "ok", '"v" (mod 0), rev 7'),
        ({}, "cancelled", ""),
    ],
)
def test_cancelled_range_stream_is_ok_after_its_last_message(tmp_path, last, outcome, response):
    part = rpc.RangeStreamResponse(range_response={"kvs": [{"key": b"k", "value": b"v"}], **last})
    with grpc_peers(tmp_path) as (service, member, proxy):
        call = service.codec.start(RANGE_STREAM)
        service.codec.send(call, rpc.RangeRequest(key=b"k").SerializeToString())
        service.flush()
        member.codec.send(member.until(MessageReceived).call_id, part.SerializeToString())
        member.flush()
        service.until(MessageReceived)
        service.codec.cancel(call)
        service.flush()

        assert proxy.until("range", outcome).response == response


def test_error_of_the_member_is_recorded(proxy, client):
    with pytest.raises(CallFailed):
        client.put(rpc.PutRequest(key=b"k", lease=0xAB))
    proxy.post("/v3/kv/put", {"key": encoded("k"), "lease": 0xAB})

    error = "etcdserver: requested lease not found"
    assert words(proxy) == [("put", "k", "error", '"" with lease ab', error)] * 2


@BOTH
def test_each_keep_alive_has_a_record(proxy, client, connect):
    client.lease_grant(60, 0xAB)
    requests = [rpc.LeaseKeepAliveRequest(ID=each).SerializeToString() for each in (0xAB, 0xCD)]
    with connect(proxy.endpoint) as other:
        assert len(list(other.stream("/etcdserverpb.Lease/LeaseKeepAlive", requests))) == 2

    assert words(proxy)[1:] == [
        ("keep-alive", "", "ok", "lease ab", "ttl 60s"),
        ("keep-alive", "", "error", "lease cd", "expired or revoked"),
    ]


@BOTH
def test_watch_has_its_events_and_its_end(member, proxy, client, connect):
    with connect(proxy.endpoint) as other, Watching(other, require_leader=True) as watching:
        watching.create(rpc.WatchCreateRequest(key=b"k", range_end=b"l"))
        client.put(rpc.PutRequest(key=b"k1", value=b"v", lease=client.lease_grant(60, 0xAB)))
        next(watching.responses)
        client.lease_revoke(0xAB)
        next(watching.responses)
        member.call(member.member.lose_leader)
        watching.failed()

    assert [row for row in words(proxy) if row[0] in ("watch", "event", "end")] == [
        ("watch", "k", "ok", "prefix, from now", "created at rev 1"),
        ("event", "k1", "ok", "", 'put "v" with lease ab, rev 2'),
        ("event", "k1", "ok", "", "delete, rev 3 (lease ab revoked)"),
        ("end", "k", "error", "watch", "etcdserver: no leader"),
    ]


@BOTH
def test_compacted_watch_says_so(proxy, client, connect):
    for _ in range(3):
        client.put(rpc.PutRequest(key=b"k"))
    client.compact(4)
    with connect(proxy.endpoint) as other, Watching(other) as watching:
        watching.create(rpc.WatchCreateRequest(key=b"k", start_revision=2))

        assert "compacted up to rev 4" in proxy.until("end", "error").response


def test_events_beyond_the_limit_are_counted(proxy, client):
    for number in range(EVENTS_MAX + 5):
        client.put(rpc.PutRequest(key=b"k%d" % number))
    with ApiClient(proxy.endpoint) as other, Watching(other) as watching:
        watching.create(rpc.WatchCreateRequest(key=b"k", range_end=b"l"))
        client.delete_range(rpc.DeleteRangeRequest(key=b"k", range_end=b"l"))

        assert proxy.until("dropped").response == "5 more events in the same response"


def test_passwords_and_tokens_are_in_no_record(proxy, client):
    client.change_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password=SECRET))
    client.change_auth("RoleAdd", rpc.AuthRoleAddRequest(name="root"))
    client.change_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    client.change_auth("AuthEnable", rpc.AuthEnableRequest())
    client.log_in("root", SECRET)
    client.put(rpc.PutRequest(key=b"k"))
    token = proxy.post("/v3/auth/authenticate", {"name": "root", "password": SECRET})[1]["token"]
    proxy.post("/v3/auth/authenticate", {"name": "root", "password": [SECRET]})
    proxy.post(f"/version?password={SECRET}", None)

    verbs = [each.verb for each in proxy.records()]
    assert verbs[-5:] == ["authenticate", "put", "authenticate", "authenticate", "http"]
    assert SECRET not in proxy.path.read_text()
    assert token not in proxy.path.read_text()


def test_request_without_a_response_is_pending_and_then_cancelled(tmp_path):
    with (
        socket.create_server((HOST, 0)) as silent,
        ServedProxy(f"{HOST}:{silent.getsockname()[1]}", tmp_path) as proxy,
    ):
        with socket.create_connection((HOST, int(proxy.endpoint.rpartition(":")[2]))) as service:
            service.sendall(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
            proxy.until("http", "pending")
            time.sleep(HALF_CLOSE_S)

        proxy.until("http", "cancelled")
        assert len(proxy.records()) == 1


def test_large_json_response_arrives_whole_and_is_not_decoded(member, proxy):
    with closing(EtcdClient([member.address], timeout_s=DEADLINE_S)) as direct:
        direct.put(rpc.PutRequest(key=b"k", value=b"x" * 1_000_000))

    with closing(HTTPConnection(proxy.endpoint, timeout=DEADLINE_S)) as http:
        http.request("POST", "/v3/kv/range", json.dumps({"key": encoded("k")}))
        body = http.getresponse().read()

    assert json.loads(body)["kvs"][0]["value"] == encoded("x" * 1_000_000)
    assert proxy.until("range", "ok").response == f"({len(body)} bytes, not decoded)"


def test_compressed_request_has_the_size_of_its_value_or_says_that_it_is_compressed(proxy):
    with ApiClient(proxy.endpoint) as other:
        put = other.channel.unary_unary("/etcdserverpb.KV/Put")
        for size in (100_000, DECODED_REQUEST_BYTES_MAX):
            request = rpc.PutRequest(key=b"k", value=bytes(size)).SerializeToString()
            put.future(request, DEADLINE_S, compression=grpc.Compression.Gzip).exception()

    assert proxy.until("put", "ok").request == "(100000 bytes)"
    assert proxy.until("put", "error").request.endswith(" bytes compressed, not decoded)")


def test_transaction_shows_that_it_has_more_results(proxy, client):
    delete = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"k"))

    client.txn(rpc.TxnRequest(success=[delete] * 5))

    assert proxy.until("txn", "ok").response == f"succeeded, {'deleted 0, ' * 4}…, rev 1"


def test_duration_is_right_after_the_clock_was_set(tmp_path, monkeypatch):
    with by_hand(tmp_path) as (_, proxy, service):
        began, wall_ns = time.monotonic(), time.time_ns
        service.sendall(HEALTH)
        proxy.until("http", "pending")
        monkeypatch.setattr(time, "time_ns", lambda: wall_ns() + 3_600 * 10**9)

        service.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
        service.close()

        assert 0 < proxy.until("http", "cancelled").took_ms <= 1e3 * (time.monotonic() - began)


def test_response_to_a_forgotten_request_is_not_given_to_a_later_one(tmp_path):
    with grpc_peers(tmp_path) as (service, member, proxy):
        stream = service.codec.start("/etcdserverpb.Lease/LeaseKeepAlive")
        for _ in range(OPEN_MAX + 1):
            service.codec.send(stream, b"")  # all fit into the first window
        service.codec.half_close(stream)
        service.flush()
        call = member.until(HalfClosed).call_id

        for ttl in (1, 2):
            member.codec.send(call, rpc.LeaseKeepAliveResponse(TTL=ttl).SerializeToString())
        member.flush()

        assert proxy.until("keep-alive", "ok").ttl_s == 2


def test_trace_says_how_many_records_it_could_not_write(proxy, client):
    proxy.change()
    proxy.path.mkdir()
    client.put(rpc.PutRequest(key=b"k"))
    proxy.change()
    proxy.change()

    proxy.path.rmdir()

    count, _, text = proxy.until("dropped").response.partition(" ")
    assert text == "records: the disk was full or too slow"
    assert 2 <= int(count) <= 4  # the connection and the put, each perhaps also as pending
