"""Incomplete HTTP requests share one memory budget, and each of them is still answered."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from conclave.transport.http1 import SMALL_BYTES, Http1Protocol, Limits, Request, Responder
from conclave.transport.request_memory import RequestMemory

DEADLINE_S = 60.0
BODY = 200_000
BUDGET = 3 * BODY


class Server:
    """A server of many connections, which records the most reservations at one time."""

    def __init__(self, timeout_s: float) -> None:
        self.memory = RequestMemory(BUDGET, timeout_s)
        self.connections: list[Http1Protocol] = []
        self.reservations_max = 0
        self.handled = 0

    def connect(self) -> Http1Protocol:
        limits = Limits(body_bytes_max=BODY, head_bytes_max=100_000)
        self.connections.append(Http1Protocol(self.handle, limits, self.memory))
        return self.connections[-1]

    def handle(self, request: Request, responder: Responder) -> None:
        self.reservations_max = max(self.reservations_max, len(self.memory._reserved))
        self.handled += 1
        responder.respond(200, body=str(len(request.body)).encode())


def run(scenario: Callable[[Server, int], Awaitable[None]], timeout_s: float = 600.0) -> None:
    async def main() -> None:
        http_server = Server(timeout_s)
        server = await asyncio.get_running_loop().create_server(http_server.connect, "127.0.0.1", 0)
        async with asyncio.timeout(DEADLINE_S):
            await scenario(http_server, server.sockets[0].getsockname()[1])
        server.close()

    asyncio.run(main())


def head(chunked: bool = False) -> bytes:
    how = b"transfer-encoding: chunked" if chunked else b"content-length: %d" % BODY
    return b"POST / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n" + how + b"\r\n\r\n"


async def post(port: int, chunked: bool = False) -> bytes:
    """Post a large body."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    body = b"%x\r\n" % BODY + bytes(BODY) + b"\r\n0\r\n\r\n" if chunked else bytes(BODY)
    writer.write(head(chunked) + body)
    answer = await reader.read()
    writer.close()
    return answer


def test_many_large_requests_at_once_are_all_answered() -> None:
    async def scenario(http_server: Server, port: int) -> None:
        answers = await asyncio.gather(*(post(port, chunked=bool(n % 2)) for n in range(40)))

        assert all(answer.endswith(b"%d" % BODY) for answer in answers)
        assert http_server.reservations_max <= BUDGET // BODY
        assert http_server.memory._free == BUDGET

    run(scenario)


@pytest.mark.parametrize(
    "sent", [head() + bytes(BODY - 1), b"GET / HTTP/1.1\r\na: " + b"x" * 90_000]
)
def test_half_sent_requests_time_out_when_others_wait_for_memory(sent: bytes) -> None:
    async def scenario(http_server: Server, port: int) -> None:
        held = []
        for _ in range(30):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(sent)
            held.append((reader, writer))
        while not http_server.memory._waiting:
            await asyncio.sleep(0.01)

        answer = await post(port)

        assert answer.endswith(b"%d" % BODY)
        assert (await held[0][0].read()).startswith(b"HTTP/1.1 408")
        for _, writer in held:
            writer.close()

    run(scenario, timeout_s=0.05)


def test_half_sent_request_stays_while_no_other_needs_its_memory() -> None:
    async def scenario(http_server: Server, port: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(head() + bytes(BODY - 1))
        while not http_server.memory._reserved:
            await asyncio.sleep(0.01)
        await post(port)
        writer.write(b"\0")

        assert (await reader.read()).endswith(b"%d" % BODY)
        writer.close()

    run(scenario, timeout_s=0.0)


def test_small_requests_need_no_reservation() -> None:
    async def scenario(http_server: Server, port: int) -> None:
        held = [await asyncio.open_connection("127.0.0.1", port) for _ in range(BUDGET // BODY + 1)]
        for _, writer in held:
            writer.write(head() + bytes(BODY - 1))
        while not http_server.memory._waiting:
            await asyncio.sleep(0.01)
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        small = SMALL_BYTES // 2
        writer.write(b"POST / HTTP/1.0\r\ncontent-length: %d\r\n\r\n" % small + bytes(small))

        assert (await reader.read()).endswith(b"%d" % small)
        for _, each in (*held, (reader, writer)):
            each.close()

    run(scenario)
