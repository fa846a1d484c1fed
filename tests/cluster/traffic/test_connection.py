"""A member looks the same through the proxy as without it."""

import socket
import ssl
import time
from collections import deque
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest
from msgspec.structs import replace

from conclave.cluster.resources.ports import reserve
from conclave.cluster.settings.tls import ClusterTls, prepare
from conclave.cluster.traffic.plan import PlaneTls
from conclave.node.client.connection import Address
from conclave.node.proto import rpc
from conclave.transport.grpc import (
    CallEnded,
    CallStarted,
    Draining,
    GrpcClient,
    GrpcServer,
    MessageReceived,
    PingAcknowledged,
    PingReceived,
    ResponseStarted,
    Status,
    UnaryReply,
)
from conclave.transport.http2.errors import ErrorCode
from conclave.transport.http2.frame import SETTINGS
from conclave.transport.http2.limits import Limits
from conclave.transport.tcp_socket import bind_shared
from conclave.transport.tls.context import client_context, server_context
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.proxy import DEADLINE_S, HOST, SOURCE, ServedProxy

HEALTH = b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n"


class Peer:
    """A codec on a socket. It does nothing unless the test asks for it."""

    def __init__(self, codec, connected):
        self.codec, self.socket = codec, connected
        self._events = deque()
        connected.settimeout(DEADLINE_S)

    def flush(self):
        self.socket.sendall(self.codec.data_to_send())

    def until(self, kind):
        while True:
            while self._events:
                if isinstance(event := self._events.popleft(), kind):
                    return event
            self.flush()
            data = self.socket.recv(1 << 16)
            assert data, "the connection has ended"
            self._events += self.codec.receive(data, time.monotonic())


@contextmanager
def by_hand(directory, **more):
    """A proxy in front of a bare socket, and a service's connection to it."""
    with socket.create_server((HOST, 0)) as listener:
        listener.settimeout(DEADLINE_S)
        member = f"{'https://' if more else ''}{HOST}:{listener.getsockname()[1]}"
        with (
            ServedProxy(member, directory, **more) as proxy,
            Address.parse(proxy.endpoint).connect(DEADLINE_S) as service,
        ):
            yield listener, proxy, service


@contextmanager
def grpc_peers(directory, limits=None):
    with by_hand(directory) as (listener, proxy, connected):
        service = Peer(GrpcClient("a"), connected)
        service.flush()
        server = GrpcServer(
            unary=frozenset(), message_bytes_max=1 << 20, limits=limits, acknowledges_pings=False
        )
        with listener.accept()[0] as accepted:
            yield service, Peer(server, accepted), proxy


def accepts(endpoint):
    with suppress(ConnectionRefusedError), Address.parse(endpoint).connect(DEADLINE_S):
        return True
    return False


def wait_until(condition):
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_member_sees_the_address_of_the_service(tmp_path):
    with grpc_peers(tmp_path) as (_, member, _):
        assert member.socket.getpeername()[0] == SOURCE


def test_paused_member_does_not_greet(tmp_path):
    with grpc_peers(tmp_path) as (service, member, _):
        assert member.socket.recv(4) == b"PRI "
        member.socket.shutdown(socket.SHUT_WR)

        assert service.socket.recv(1) == b""


def test_only_the_member_acknowledges_a_ping(tmp_path):
    with grpc_peers(tmp_path) as (service, member, _):
        for payload in (b"ignored!", b"answered"):
            service.codec.ping(payload)
            service.flush()
            assert member.until(PingReceived).payload == payload
        member.codec.acknowledge(b"answered")
        member.flush()

        assert service.until(PingAcknowledged).payload == b"answered"


def test_goaway_keeps_its_code_and_the_limit_of_streams_is_passed_on(tmp_path):
    with grpc_peers(tmp_path, Limits(streams_max=3)) as (service, member, _):
        member.codec.goaway("too_many_pings", 11)
        member.flush()

        assert service.until(Draining) == Draining("too_many_pings", 11)
        assert service.codec.streams_max == 3


def test_call_is_broken_when_the_member_closes_its_connection(tmp_path):
    with grpc_peers(tmp_path) as (service, member, proxy):
        service.codec.unary("/etcdserverpb.KV/Put", rpc.PutRequest(key=b"k").SerializeToString())
        service.flush()
        member.until(CallStarted)

        member.socket.close()

        assert proxy.until("put", "broken").response == "a closed the connection"
        assert proxy.until("disconnect", "broken").response == "by a"


def test_paused_member_does_not_finish_a_tls_handshake(tmp_path):
    files = prepare(ClusterTls(own=True), tmp_path, "own", HOST)
    with by_hand(tmp_path, tls=files.server, files=files.client) as (_, proxy, service):
        service.settimeout(0.3)
        with pytest.raises(TimeoutError):
            client_context(files.client).wrap_socket(service, server_hostname=HOST)

        proxy.until("connect", "cancelled")


def test_greeting_of_the_member_waits_for_the_handshake_of_the_service(tmp_path):
    """A real etcd greets at once. conclave's nodes wait for the client's first bytes."""
    files = prepare(ClusterTls(own=True), tmp_path, "own", HOST)
    with by_hand(tmp_path, tls=files.server, files=files.client) as (listener, _, plain):
        service = client_context(files.client).wrap_socket(
            plain, server_hostname=HOST, do_handshake_on_connect=False
        )
        service.setblocking(False)
        with suppress(ssl.SSLWantReadError):
            service.do_handshake()
        accepted = server_context(files.server).wrap_socket(listener.accept()[0], server_side=True)
        with service, accepted:
            member = Peer(GrpcServer(unary=frozenset(), message_bytes_max=1), accepted)
            member.codec.ping()
            member.flush()
            received = b""
            while not received.endswith(bytes(8)):  # the proxy has acknowledged the ping
                received += accepted.recv(1 << 16)

            service.settimeout(DEADLINE_S)
            service.do_handshake()
            service.sendall(GrpcClient("a").data_to_send())

            kind, flags = service.recv(9)[3:5]
            assert (kind, flags) == (SETTINGS, 0)


def test_failed_handshake_is_recorded_with_its_cause(tmp_path):
    files = prepare(ClusterTls(own=True), tmp_path, "own", HOST)
    with (
        ServedMember(ApiMember(), tls=files.server) as served,
        ServedProxy(
            f"https://{served.address}", tmp_path, tls=files.server, files=files.client
        ) as proxy,
        Address.parse(proxy.endpoint).connect(DEADLINE_S) as service,
    ):
        with pytest.raises(ssl.SSLCertVerificationError):
            ssl.create_default_context().wrap_socket(service, server_hostname=HOST)

        assert proxy.until("connect", "error").response.startswith("TLS: refused by the client")


def test_port_of_a_dead_member_refuses_connections(proxy):
    proxy.set_state("down")
    assert not accepts(proxy.endpoint)

    proxy.set_state("up")
    assert accepts(proxy.endpoint)


def test_port_follows_a_member_that_refuses_although_it_runs(tmp_path):
    with (
        closing(reserve(HOST, [0])) as held,
        ServedProxy(f"{HOST}:{held.ports[0]}", tmp_path) as proxy,
    ):
        with Address.parse(proxy.endpoint).connect(DEADLINE_S) as service:
            service.sendall(HEALTH)
            assert proxy.until("connect", "error").response == "a refused the connection"
        wait_until(lambda: not accepts(proxy.endpoint))

        with bind_shared(HOST, held.ports[0]) as listener:
            listener.listen()

            wait_until(lambda: accepts(proxy.endpoint))


def test_port_for_the_api_server_stays_at_its_address(proxy, tmp_path):
    files, other = prepare(ClusterTls(own=True), tmp_path, "own", HOST), "127.0.0.2"
    (member,), (tap,) = proxy.plan.members, proxy.plan.taps
    elsewhere = proxy.endpoint.replace(HOST, other)
    proxy.change(taps=(replace(tap, addresses=(HOST, other)),))
    assert accepts(elsewhere)

    plane = PlaneTls(server=files.server, client=files.client)
    proxy.change(members=(replace(member, plane=plane),))

    assert (accepts(proxy.endpoint), accepts(elsewhere)) == (True, False)


def test_http_requests_share_one_connection_which_ends_with_that_of_the_member(tmp_path):
    with by_hand(tmp_path) as (listener, _, service):
        service.sendall(HEALTH)
        with listener.accept()[0] as member:
            for body in (b"one", b"two"):
                assert member.recv(1 << 16).startswith(b"GET /health HTTP/1.1\r\nhost: a\r\n")
                member.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n" + body)
                received = b""
                while not received.endswith(body):
                    received += service.recv(1 << 16)
                if body == b"one":
                    service.sendall(HEALTH)

        assert service.recv(1) == b""


def test_client_that_closes_its_sending_side_gets_its_response(proxy):
    with Address.parse(proxy.endpoint).connect(DEADLINE_S) as service:
        service.sendall(b"GET /version HTTP/1.0\r\n\r\n")
        service.shutdown(socket.SHUT_WR)

        assert b"etcdserver" in service.makefile("rb").read()


def test_websocket_passes_unread(tmp_path):
    with by_hand(tmp_path) as (listener, proxy, service):
        service.sendall(b"GET /v3/watch HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\n\r\n")
        with listener.accept()[0] as member:
            assert b"connection: Upgrade" in member.recv(1 << 16)
            member.sendall(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")
            assert service.recv(1 << 16).startswith(b"HTTP/1.1 101")
            service.sendall(b"\x81\x00")

            assert member.recv(2) == b"\x81\x00"
            assert proxy.until("http").undecoded


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v3/kv/put", "{"),
        ("POST", "/v3/watch", "[1]"),
        ("POST", "/v3/watch", '{"create_request": {'),
        ("POST", "/v3/lease/keepalive", b"\xff{}"),
        ("POST", "/v3/lease/keepalive", ""),
        ("POST", "/v3/lease/keepalive", ' {"ID": 1, "x": "}"}{"ID": 2}\n'),
        ("GET", "/v3/kv/put", None),
        ("POST", "/v3/kv/range", '{"key": "aw=="} and more'),
        ("HEAD", "/version", None),
        ("OPTIONS", "/v3/kv/put", None),
        ("GET", "/nowhere", None),
    ],
)
def test_unusual_request_gets_the_response_of_the_member(member, proxy, method, path, body):
    def response_of(address):
        with closing(HTTPConnection(address, timeout=DEADLINE_S)) as http:
            http.request(method, path, body)
            response = http.getresponse()
            headers = {row for row in response.getheaders() if row[0] != "Date"}
            return response.status, headers, response.read()

    assert response_of(proxy.endpoint) == response_of(member.address)


def test_reset_follows_the_first_bytes_of_a_response(tmp_path):
    with grpc_peers(tmp_path) as (service, member, _):
        service.codec.unary("/etcdserverpb.KV/Range", b"")
        service.flush()
        call_id = member.until(CallStarted).call_id
        member.codec.begin_reply(call_id, 100)
        member.flush()
        service.until(ResponseStarted)

        member.codec.reset(call_id, ErrorCode.CANCEL)
        member.flush()

        assert service.until(CallEnded).status == Status.CANCELLED


@pytest.mark.parametrize("trapped", [False, True])
def test_window_that_opens_before_the_request_reaches_the_member(member, proxy, trapped):
    with ApiClient(member.address) as direct:
        direct.put(b"k", bytes(500_000))
    if trapped:
        proxy.set_trap("reject", "delete")
    limits = Limits(stream_window_bytes=0, connection_window_bytes=1 << 16)
    with Address.parse(proxy.endpoint).connect(DEADLINE_S) as connected:
        service = Peer(GrpcClient("a", limits=limits), connected)
        call_id = service.codec.start("/etcdserverpb.KV/Range")
        service.codec.http2.grant(call_id, 1 << 20)
        service.codec.send(call_id, rpc.RangeRequest(key=b"k").SerializeToString())
        service.codec.half_close(call_id)

        assert len(service.until(MessageReceived).message) > 500_000


@pytest.mark.slow
@pytest.mark.parametrize("trapped", [False, True])
def test_unread_watch_blocks_no_other_call_and_loses_nothing(proxy, trapped):
    if trapped:
        proxy.set_trap("reject", "delete")
    put, count = rpc.PutRequest(key=b"k", value=bytes(1_000_000)).SerializeToString(), 50
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k", start_revision=2))
    with Address.parse(proxy.endpoint).connect(DEADLINE_S) as connected:
        service = Peer(GrpcClient("a", limits=Limits(stream_window_bytes=1 << 16)), connected)
        watch = service.codec.start("/etcdserverpb.Watch/Watch")
        service.codec.send(watch, create.SerializeToString())
        service.codec.hold(watch, held=True)
        for _ in range(count):
            service.codec.unary("/etcdserverpb.KV/Put", put)
            service.until(UnaryReply | CallEnded)

        records = proxy.records()
        assert sum((each.verb, each.outcome) == ("put", "ok") for each in records) == count
        assert sum(each.verb == "event" for each in records) < count / 2

        service.codec.hold(watch, held=False)
        revisions = []
        while len(revisions) < count:
            if (received := service.until(MessageReceived)).call_id == watch:
                events = rpc.WatchResponse.FromString(received.message).events
                revisions += [event.kv.mod_revision for event in events]
        assert revisions == list(range(2, count + 2))


def test_member_refuses_a_large_request_itself(member, proxy):
    request = rpc.PutRequest(key=b"k", value=bytes(5 << 20))
    with ApiClient(member.address) as direct, ApiClient(proxy.endpoint) as traced:
        errors = [each.refused("/etcdserverpb.KV/Put", request) for each in (direct, traced)]

    assert errors[0] == errors[1]
