"""The connection for asyncio, with a small gRPC server on a real socket."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest

from conclave.node.client.async_connection import AsyncConnection, CallResult, parse_endpoints
from conclave.transport.grpc import Status
from tests.support.grpc_echo import BIDI, ECHO, FAIL, HANG, METADATA, Echo, serve_echo


@pytest.fixture
def echo() -> Iterator[Echo]:
    with serve_echo() as server:
        yield server


@asynccontextmanager
async def connected(echo: Echo, token: str = "") -> AsyncIterator[AsyncConnection]:
    connection = AsyncConnection(*parse_endpoints([f"127.0.0.1:{echo.port}"], token=token))
    async with asyncio.timeout(30):
        await connection.connect()
        try:
            yield connection
        finally:
            connection.drop()


def test_requests_at_the_same_time_get_their_own_answers(echo: Echo) -> None:
    messages = [b"", b"small", bytes(300_000)]  # the last one needs several frames

    async def ask() -> list[CallResult]:
        async with connected(echo) as connection:
            return await asyncio.gather(*(connection.request(ECHO, each) for each in messages))

    results = asyncio.run(ask())

    assert [(each.message, each.status) for each in results] == [(m, Status.OK) for m in messages]


def test_refusal_has_status_and_text(echo: Echo) -> None:
    async def ask() -> CallResult:
        async with connected(echo) as connection:
            return await connection.request(FAIL, b"too old")

    result = asyncio.run(ask())

    assert (result.message, result.status, result.error) == (None, Status.OUT_OF_RANGE, "too old")


def test_calls_carry_the_token(echo: Echo) -> None:
    async def ask() -> CallResult:
        async with connected(echo, token="abc") as connection:
            return await connection.request(METADATA, b"")

    assert b"token=abc" in (asyncio.run(ask()).message or b"")


def test_lost_connection_ends_calls_and_streams_and_can_be_opened_again(echo: Echo) -> None:
    ends: list[CallResult] = []

    async def use() -> tuple[bytes, CallResult, CallResult]:
        async with connected(echo) as connection:
            heard = asyncio.Queue[bytes]()
            stream = connection.open_stream(BIDI, lambda m, _: heard.put_nowait(m), ends.append)
            assert stream is not None
            connection.send(stream, b"hello")
            connection.call(HANG, b"", ends.append)
            message = await heard.get()
            connection.drop()
            while connection.connected:
                await asyncio.sleep(0)
            unsent = await connection.request(ECHO, b"")
            await connection.connect()
            return message, unsent, await connection.request(ECHO, b"again")

    message, unsent, again = asyncio.run(use())

    assert (message, unsent.sent, again.message) == (b"hello", False, b"again")
    assert [(end.error, end.sent, end.status) for end in ends] == [
        ("connection lost", True, None)
    ] * 2


def test_cancelled_call_ends_once_and_the_server_hears_of_it(echo: Echo) -> None:
    ends: list[CallResult] = []
    given_up = CallResult(None, "timed out")

    async def use() -> None:
        async with connected(echo) as connection:
            call_id = connection.call(HANG, b"", ends.append)
            assert call_id is not None
            await connection.request(ECHO, b"")
            connection.cancel(call_id, given_up)
            await connection.request(ECHO, b"")

    asyncio.run(use())

    assert ends == [given_up]
    assert echo.cancelled.is_set()
