"""Connections with faults in either direction, on real sockets."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from typing import Any, cast

import pytest
import uvloop

from conclave.transport.impaired_stream import HELD_BYTES_MAX, StreamFaults
from conclave.transport.impaired_transport import ImpairedConnections
from conclave.transport.mesh.fault import Impairment

DEADLINE_SECONDS = 20.0
BLOCKED = Impairment(blocked=True)


class Echo(asyncio.Protocol):
    """An echo protocol that records its callbacks."""

    def __init__(self) -> None:
        self.heard = b""
        self.calls: list[str] = []
        self.lost = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self.heard += data
        self.transport.write(data)

    def pause_writing(self) -> None:
        self.calls.append("pause")

    def resume_writing(self) -> None:
        self.calls.append("resume")

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost = True


class Server:
    """A port with impairable connections, in an event loop that runs when the test says so."""

    def __init__(self, events: asyncio.AbstractEventLoop) -> None:
        self.events = events
        self.hits = 0
        self.echoes: list[Echo] = []
        self.connections = ImpairedConnections()
        serve = events.create_server(self.connections.impairable(self._echo), "127.0.0.1", 0)
        self.server = events.run_until_complete(serve)

    def impair(
        self, incoming: Impairment | None = None, outgoing: Impairment | None = None
    ) -> None:
        ways = [
            None if wrong is None else StreamFaults(wrong, (1,), self._hit)
            for wrong in (incoming, outgoing)
        ]
        self.connections.impair(lambda transports: [(ways[0], ways[1])] * len(transports))

    def heal(self) -> None:
        self.connections.impair(None)

    def _hit(self, _: int) -> None:
        self.hits += 1

    def _echo(self) -> Echo:
        self.echoes.append(Echo())
        return self.echoes[-1]

    def client(self, first: bytes = b"") -> socket.socket:
        """Connect a client, and wait until the server has its first bytes."""
        before = len(self.echoes)
        client = socket.create_connection(self.server.sockets[0].getsockname())
        client.send(first)
        client.setblocking(False)
        self.until(lambda: len(self.echoes) > before and hasattr(self.echoes[-1], "transport"))
        return client

    def until(self, holds: object) -> None:
        assert callable(holds)

        async def look() -> None:
            while not holds():
                await asyncio.sleep(0.001)

        self.events.run_until_complete(asyncio.wait_for(look(), DEADLINE_SECONDS))

    def passes(self, count: int = 20) -> None:
        """Run this many passes of the event loop."""
        for _ in range(count):
            self.events.run_until_complete(asyncio.sleep(0))

    def read(self, client: socket.socket, size: int) -> bytes:
        """So many bytes that come to a client."""
        found = b""

        def enough() -> bool:
            nonlocal found
            try:
                found += client.recv(1 << 20)
            except BlockingIOError:
                return False
            return len(found) >= size

        self.until(enough)
        return found


@pytest.fixture(params=[asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def server(request: pytest.FixtureRequest) -> Iterator[Server]:
    events = request.param()
    server = Server(events)
    yield server
    server.server.close()
    for echo in server.echoes:
        server.heal()
        echo.transport.abort()
    server.until(lambda: all(echo.lost for echo in server.echoes))
    events.close()


def test_data_passes_without_faults(server: Server) -> None:
    with server.client() as client:
        client.send(b"a")

        assert server.read(client, 1) == b"a"
        assert server.hits == 0


def test_stopped_reading_delivers_all_of_it_afterwards(server: Server) -> None:
    with server.client() as client:
        server.impair(incoming=BLOCKED)
        client.send(b"a")
        client.send(b"b")
        server.passes()
        assert server.echoes[0].heard == b""
        server.heal()

        assert server.read(client, 2) == b"ab"
        assert server.hits


def test_stopped_writing_still_hears_and_answers_afterwards(server: Server) -> None:
    with server.client() as client:
        server.impair(outgoing=BLOCKED)
        client.send(b"a")
        server.until(lambda: server.echoes[0].heard == b"a")
        server.passes()
        with pytest.raises(BlockingIOError):
            client.recv(1)
        server.heal()

        assert server.read(client, 1) == b"a"


def test_connection_made_during_a_fault_is_blocked_too(server: Server) -> None:
    server.impair(BLOCKED, BLOCKED)
    with server.client(b"a") as client:
        server.passes()
        client.send(b"b")
        server.passes()
        assert server.echoes[0].heard == b""
        server.heal()

        assert server.read(client, 2) == b"ab"
        assert server.hits


def test_held_data_is_limited_by_pausing_the_protocol(server: Server) -> None:
    with server.client() as client:
        echo = server.echoes[0]
        server.impair(outgoing=BLOCKED)
        echo.transport.write(bytes(HELD_BYTES_MAX))
        assert echo.calls == []
        echo.transport.write(b"x")
        assert echo.calls == ["pause"]
        server.heal()

        assert len(server.read(client, HELD_BYTES_MAX + 1)) == HELD_BYTES_MAX + 1
        server.until(lambda: echo.calls[-1] == "resume")


@pytest.mark.parametrize("end", ["close", "abort"])
def test_end_of_a_connection_is_noticed_afterwards(server: Server, end: str) -> None:
    with server.client() as client:
        echo = server.echoes[0]
        server.impair(outgoing=BLOCKED)
        getattr(echo.transport, end)()
        assert echo.transport.is_closing()
        server.passes()
        assert not echo.lost
        with pytest.raises(BlockingIOError):
            client.recv(1)
        server.heal()

        server.until(lambda: echo.lost)


def test_protocol_that_pauses_by_itself_stays_paused(server: Server) -> None:
    with server.client() as client:
        echo = server.echoes[0]
        echo.transport.pause_reading()
        server.impair(incoming=BLOCKED)
        server.heal()
        client.send(b"a")
        server.passes()
        assert echo.heard == b""
        echo.transport.resume_reading()

        assert server.read(client, 1) == b"a"


@pytest.mark.parametrize(
    "slow",
    [{"delay_ms": 20.0, "jitter_ms": 20.0}, {"loss": 0.02}, {"rate_bytes": 10_000_000}],
    ids=str,
)
def test_slow_link_delivers_everything_in_order(server: Server, slow: dict[str, Any]) -> None:
    with server.client() as client:
        server.impair(Impairment(**slow), Impairment(**slow))
        sent = b"".join(number.to_bytes(2, "big") for number in range(50_000))
        server.events.run_until_complete(server.events.sock_sendall(client, sent[:1_000]))
        server.events.run_until_complete(server.events.sock_sendall(client, sent[1_000:]))

        assert server.read(client, len(sent)) == sent


def test_data_of_a_client_that_disconnects_is_delivered(server: Server) -> None:
    with server.client() as client:
        server.impair(incoming=BLOCKED)
        client.send(b"last words")
    server.passes()
    assert not server.echoes[0].lost
    server.impair(incoming=Impairment(delay_ms=1.0))

    server.until(lambda: server.echoes[0].lost)
    assert server.echoes[0].heard == b"last words"
