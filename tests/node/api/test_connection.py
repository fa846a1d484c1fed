"""A gRPC connection: deferred reads, cancelled calls, and released memory."""

from __future__ import annotations

import gc
import http.client
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from weakref import ref

import pytest

from conclave.node.api.call import Call
from conclave.node.client.connection import tls_context
from conclave.node.config import Limits
from conclave.node.machine.answer import Answer
from conclave.node.machine.errors import Refusal
from conclave.node.machine.machine import Machine
from conclave.node.machine.view import View
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded, ClientEvent, Status, UnaryReply
from conclave.transport.http2.limits import Limits as Http2Limits
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.certificates import ServerCertificates
from tests.support.memory.view import MemoryView
from tests.support.raw_client import RawClient

RANGE = "/etcdserverpb.KV/Range"
WATCH = "/etcdserverpb.Watch/Watch"
DEADLINE = Status.DEADLINE_EXCEEDED
STATUS = "/etcdserverpb.Maintenance/Status"
READ = rpc.RangeRequest(key=b"k", serializable=True).SerializeToString()
FRESH_READ = rpc.RangeRequest(key=b"k").SerializeToString()


def statuses(events: list[ClientEvent]) -> list[int]:
    """The statuses of the calls that have ended."""
    return [
        event.status if isinstance(event, CallEnded) else 0
        for event in events
        if isinstance(event, CallEnded | UnaryReply)
    ]


class SlowMember(ApiMember):
    """Its clock advances by a millisecond at each call, as if each read took that long."""

    def now(self) -> float:
        self.jump(0.001)
        return super().now()


class RecordingMachine(Machine):
    """Remembers which keys were read."""

    def __init__(self, view: View) -> None:
        super().__init__(view)
        self.read: list[bytes] = []

    def range(self, request: rpc.RangeRequest) -> Answer | Refusal:
        self.read.append(request.key)
        return super().range(request)


def test_burst_of_reads_leaves_time_for_other_work() -> None:
    with ServedMember(SlowMember()) as served, RawClient(served.port) as client:
        for message in (READ, FRESH_READ) * 50:
            client.grpc.unary(RANGE, message)
        client.flush()
        events = client.wait(lambda events: len(statuses(events)) == 100)

        assert set(statuses(events)) == {0}
        # Ten reads at most in each pass of the event loop; with no bound it was one pass for all.
        assert served.call(lambda: served.client_port.writes) >= 10


def test_burst_of_one_client_does_not_hold_up_another() -> None:
    member = SlowMember()
    member.machine = machine = RecordingMachine(MemoryView())
    with (
        ServedMember(member) as served,
        RawClient(served.port) as busy,
        RawClient(served.port) as other,
    ):
        member.hold = True  # until all are there: then one turn lets all of them go on
        for _ in range(500):
            busy.grpc.unary(RANGE, FRESH_READ)
        busy.flush()
        served.wait(lambda: served.open_calls == 500)
        other.unary(RANGE, rpc.RangeRequest(key=b"other").SerializeToString())
        served.wait(lambda: served.open_calls == 501)
        member.hold = False
        busy.wait(lambda events: len(statuses(events)) == 500)
        other.wait(lambda events: len(statuses(events)) == 1)

        assert machine.read.index(b"other") < 50


def test_deferred_reads_are_answered_before_the_connection_closes() -> None:
    member = SlowMember()
    with ServedMember(member) as served, RawClient(served.port) as client:
        member.hold = True
        for _ in range(100):
            client.grpc.unary(RANGE, FRESH_READ)
        client.flush()
        served.wait(lambda: served.open_calls == 100)
        client.read()  # acknowledges the settings, which would reset a closed connection
        closing = served.begin_close(10.0)
        served.wait(lambda: served.client_port._closing)
        member.hold = False
        events = client.read_to_end()
        closing.result(10)

    assert statuses(events) == 100 * [0]


@pytest.mark.parametrize("secure", [False, True], ids=["plain", "tls"])
def test_connection_is_freed_when_its_client_disconnects(secure: bool, tmp_path: Path) -> None:
    """The garbage collector runs rarely in a member, so no reference cycle may keep a connection's
    buffers."""
    create = rpc.WatchCreateRequest(key=b"k")
    request = rpc.WatchRequest(create_request=create).SerializeToString()
    certificates = ServerCertificates(tmp_path / "certificates") if secure else None
    files = certificates.server_files() if certificates else None
    context = tls_context(certificates.client_files()) if certificates else None
    gc.disable()
    try:
        with (
            ServedMember(ApiMember(), tls=files) as served,
            RawClient(served.port, tls=context) as client,
        ):
            client.grpc.send(client.grpc.start(WATCH), request)
            client.flush()
            served.wait(lambda: served.member.open_watches == 1)
            (held,) = served.call(
                lambda: [
                    (ref(each), ref(each.grpc._connection._receiver))
                    for each in served.client_port._grpc_connections
                ]
            )
            client.socket.close()
            served.wait(lambda: [each() for each in held] == [None, None])
    finally:
        gc.enable()


def test_cancelled_read_is_not_made(served: ServedMember) -> None:
    served.member.machine = machine = RecordingMachine(MemoryView())
    method, _ = served.client_port.services.unary[RANGE]
    with RawClient(served.port) as client:
        served.member.hold = True
        call_id = client.unary(RANGE, FRESH_READ)
        served.wait(lambda: served.open_calls == 1)
        client.grpc.cancel(call_id)
        client.flush()
        served.wait(lambda: served.open_calls == 0)
        served.member.hold = False
        served.wait(lambda: method.handled[Status.CANCELLED] == 1)

        assert not machine.read


@pytest.fixture
def backlogged() -> Iterator[tuple[ServedMember, RawClient]]:
    """A client that has asked for more than it reads."""
    narrow = Http2Limits(stream_window_bytes=65_536, connection_window_bytes=65_536)
    with (
        ServedMember(ApiMember(Limits(watch_backlog_bytes_max=1 << 20))) as served,
        RawClient(served.port, narrow) as slow,
        ApiClient(served.address) as other,
    ):
        other.put(b"k", bytes(1_000_000))
        for _ in range(4):
            slow.grpc.unary(RANGE, READ)
        slow.flush()
        served.wait(lambda: served.open_calls == 4)
        yield served, slow


def test_cancelled_reads_of_a_client_that_does_not_read_are_freed(
    backlogged: tuple[ServedMember, RawClient],
) -> None:
    served, slow = backlogged
    method, _ = served.client_port.services.unary[RANGE]
    for _ in range(100):
        call_id = slow.unary(RANGE, READ)
        slow.grpc.cancel(call_id)
        slow.flush()

    served.wait(lambda: method.handled[Status.CANCELLED] == 100)
    events = slow.wait(lambda events: len(statuses(events)) == 4)
    assert statuses(events) == [0, 0, 0, 0]


def test_timed_out_reads_are_freed(
    backlogged: tuple[ServedMember, RawClient],
) -> None:
    """Deferred reads of a client that does not read end with their deadline."""
    served, slow = backlogged
    method, _ = served.client_port.services.unary[RANGE]
    for number in range(1, 21):
        for _ in range(10):
            slow.grpc.unary(RANGE, READ, timeout=1.0)
        slow.flush()
        served.wait(lambda: served.open_calls >= 10)
        served.call(lambda: served.member.jump(2.0))
        served.wait(lambda number=number: method.handled[DEADLINE] == 10 * number)  # type: ignore[misc]

    connection = max(served.client_port._grpc_connections, key=lambda each: len(each._deferred))
    assert len(connection._deferred) < 50


def test_reads_of_a_disconnected_client_are_freed(
    backlogged: tuple[ServedMember, RawClient],
) -> None:
    """They must not keep the connection and its buffers in memory until their deadline."""
    served, slow = backlogged
    for _ in range(10):
        slow.grpc.unary(RANGE, READ, timeout=3600.0)
    slow.flush()
    served.wait(lambda: len(served.client_port.timed) == 10)

    slow.socket.close()

    served.wait(lambda: not served.client_port.timed)


# Who asks.


@pytest.mark.parametrize("way", ["grpc", "gateway"])
def test_client_without_a_certificate_has_no_common_name(served: ServedMember, way: str) -> None:
    unary = served.client_port.services.unary
    method, handler = unary[RANGE]
    found: list[str] = []

    def noting(call: Call, message: bytes) -> None:
        found.append(call.connection.common_name)
        handler(call, message)

    unary[RANGE] = (method, noting)
    if way == "grpc":
        with ApiClient(served.address) as client:
            client.raw(RANGE, READ)
    else:
        with closing(http.client.HTTPConnection(served.address, timeout=10)) as connection:
            connection.request("POST", "/v3/kv/range", '{"key":"aw=="}')
            assert connection.getresponse().status == 200

    assert found == [""]


def test_exception_in_a_handler_ends_only_its_call(
    served: ServedMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(_call: Call, _message: bytes) -> None:
        raise ValueError("a mistake")

    services = served.client_port.services
    method, _ = services.unary[STATUS]
    monkeypatch.setitem(services.unary, STATUS, (method, broken))
    with RawClient(served.port) as client:
        client.unary(STATUS, b"")
        client.wait(lambda events: len(statuses(events)) == 1)
        client.unary(RANGE, READ)
        events = client.wait(lambda events: len(statuses(events)) == 2)

    assert statuses(events) == [Status.INTERNAL, Status.OK]
    assert isinstance(served.errors.pop()["exception"], ValueError)
