"""Keep-alive pings, limits on pings and streams, and streams that require a leader."""

from __future__ import annotations

from contextlib import suppress

from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded, ClientEvent, PingAcknowledged
from conclave.transport.grpc.server import BANDWIDTH_PING
from conclave.transport.http2 import frame
from tests.node.api.test_streams import end_of
from tests.support.api_client import ApiClient, Failed
from tests.support.api_member import ApiMember, ServedMember
from tests.support.raw_client import RawClient

STATUS = "/etcdserverpb.Maintenance/Status"
WATCH = "/etcdserverpb.Watch/Watch"
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
QUICK = Limits(grpc_keepalive_interval_ms=60_000, grpc_keepalive_timeout_ms=20_000)
PING = frame.encode(frame.PING, 0, 0, bytes(8))


def ended(events: list[ClientEvent]) -> bool:
    return any(isinstance(event, CallEnded) for event in events)


def refused(events: list[ClientEvent]) -> bool:
    return any(isinstance(event, CallEnded) and event.status for event in events)


def answered(events: list[ClientEvent]) -> bool:
    return bool(events)


def ask(client: RawClient) -> None:
    """One call and its answer."""
    before = len(client.events)
    client.unary(STATUS, b"")
    client.wait(lambda events: len(events) > before)


def test_silent_client_that_answers_pings_stays() -> None:
    with ServedMember(ApiMember(QUICK)) as served, RawClient(served.port) as client:
        ask(client)
        for _ in range(5):
            served.call(lambda: served.member.jump(61.0))
            client.read()  # the ping; the codec answers it
            ask(client)  # so that the answer has been heard
            served.call(lambda: served.member.jump(21.0))
        ask(client)

        assert served.call(lambda: served.client_port.connections) == 1


def test_client_that_answers_no_ping_is_cut_off() -> None:
    with ServedMember(ApiMember(QUICK)) as served, RawClient(served.port) as client:
        ask(client)

        served.call(lambda: served.member.jump(61.0))
        ping = client.socket.recv(1 << 16)
        served.call(lambda: served.member.jump(21.0))
        served.wait(lambda: served.client_port.connections == 0)

        assert PING in ping


def test_each_ping_after_a_response_is_acknowledged(served: ServedMember) -> None:
    with RawClient(served.port) as client:
        for payload in (BANDWIDTH_PING, bytes(8), BANDWIDTH_PING):
            ask(client)
            client.grpc.ping(payload)
            client.flush()

            client.wait(lambda events: isinstance(events[-1], PingAcknowledged))

            assert client.events[-1] == PingAcknowledged(payload)


def test_client_that_pings_too_often_is_disconnected(served: ServedMember) -> None:
    with RawClient(served.port) as client:
        client.grpc.start(WATCH)
        client.flush()
        client.socket.sendall(PING * 4)
        with suppress(ConnectionError):  # the codec may still have something to answer
            client.read_to_end()

        served.wait(lambda: served.client_port.connections == 0)


def test_streams_beyond_the_bound_are_refused() -> None:
    limits = Limits(max_concurrent_streams=3)
    with ServedMember(ApiMember(limits)) as served, RawClient(served.port) as client:
        ask(client)  # the server's settings have come as well
        announced = client.grpc._connection._sender.streams_max
        client.grpc._connection._sender.streams_max = None
        for _ in range(4):
            client.grpc.start(WATCH)
        client.flush()
        events = client.wait(refused)

        assert announced == 3
        assert len([event for event in events if isinstance(event, CallEnded)]) == 2
        assert served.call(lambda: served.open_calls) == 3


def test_keep_alive_that_requires_a_leader_ends_without_one(served: ServedMember) -> None:
    with RawClient(served.port) as client:
        call_id = client.grpc.start(KEEP_ALIVE, ((b"hasleader", b"true"),))
        client.grpc.send(call_id, rpc.LeaseKeepAliveRequest(ID=7).SerializeToString())
        client.flush()
        client.wait(answered)
        served.call(served.member.lose_leader)
        events = client.wait(ended)

    (end,) = [event for event in events if isinstance(event, CallEnded)]
    assert (end.status, end.text) == (14, "etcdserver: no leader")


def test_keep_alive_that_requires_a_leader_is_refused_without_one(
    served: ServedMember, streamer: ApiClient
) -> None:
    served.call(served.member.lose_leader)

    call = streamer.stream(KEEP_ALIVE, [b""], [("hasleader", "true")])

    assert end_of(call) == Failed(14, "etcdserver: no leader")
