"""The relay between etcd members, with real sockets and an echo in the place of a member."""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from conclave.cluster.traffic.relay import Relay, Route, encode_routes
from conclave.node.faults.schema import CLIENTS, LinkFault, encode_faults
from conclave.transport.local_socket import is_listening
from conclave.transport.mesh.fault import Impairment
from conclave.transport.shared_memory.document import (
    DocumentReader,
    DocumentWriter,
    create_document,
)
from tests.support.etcd_cluster import free_ports

DIALLER, MEMBER = 0xA, 0xB
HEAD = f"GET /raft/stream HTTP/1.1\r\nX-Server-From: {DIALLER:x}\r\n\r\n".encode()
NAMELESS = b"GET /members HTTP/1.1\r\n\r\n"
"""The request of a member that is about to join."""
PATIENCE_S = 20.0
"""Only a hang reaches it."""
HOLD_S = 0.15
"""Many times what a byte takes that nothing holds back."""


class Harness:
    """A relay, an echo server as the member behind it, and the published faults."""

    def __init__(self, directory: Path) -> None:
        self.port, self.client_port, self.hidden_port = free_ports(3)
        self.socket = str(directory / "member")
        paths = [str(directory / name) for name in ("routes", "faults")]
        for path in paths:
            create_document(path)
        self.faults = DocumentWriter(paths[1])
        routes = [
            Route(
                host="127.0.0.1",
                port=self.client_port,
                callers="clients",
                member=MEMBER,
                to=self.hidden_port,
            ),
            Route(host="127.0.0.1", port=self.port, callers="peers", member=MEMBER, to=self.socket),
        ]
        DocumentWriter(paths[0]).post(encode_routes(routes))
        self.report, writer = os.pipe2(os.O_NONBLOCK)
        self._faults_reader = DocumentReader(paths[1])
        self.relay = Relay(DocumentReader(paths[0]), self._faults_reader, writer)
        self.heard = bytearray()
        """By the member."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Act as the member: echo all data."""
        while data := await reader.read(65_536):
            self.heard += data
            writer.write(data)
        writer.close()

    async def dial(self, head: bytes = HEAD) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect as soon as the relay listens, and send the name of the dialling member."""
        async with asyncio.timeout(PATIENCE_S):
            while True:
                with suppress(ConnectionRefusedError):
                    reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
                    writer.write(head)
                    return reader, writer
                await asyncio.sleep(0.005)

    def impair(self, sender: int, to: int, **wrong: float | bool) -> None:
        """Put one fault in force, in the place of all others."""
        impairment = Impairment(**wrong)  # type: ignore[arg-type]
        self.faults.post(
            encode_faults([LinkFault(id=3, sender=sender, to=to, impairment=impairment)])
        )

    def heal(self) -> None:
        """End the fault."""
        self.faults.post(encode_faults([]))

    async def obeyed(self) -> None:
        """Wait until the relay has read the published faults."""
        async with asyncio.timeout(PATIENCE_S):
            while self._faults_reader.changed():
                await asyncio.sleep(0.001)


@asynccontextmanager
async def harness(directory: Path, *, member: bool = True) -> AsyncIterator[Harness]:
    made = Harness(directory)
    work = asyncio.create_task(made.relay.work())
    server = await asyncio.start_unix_server(made.serve, made.socket) if member else None
    try:
        yield made
    finally:
        work.cancel()
        if server is not None:
            server.close()


async def exactly(reader: asyncio.StreamReader, count: int) -> bytes:
    async with asyncio.timeout(PATIENCE_S):
        return await reader.readexactly(count)


def test_bytes_pass_both_ways(tmp_path: Path) -> None:
    async def run() -> None:
        async with harness(tmp_path) as on:
            reader, writer = await on.dial()
            writer.write(b"x" * 100_000)

            assert await exactly(reader, len(HEAD)) == HEAD
            assert await exactly(reader, 100_000) == b"x" * 100_000

    asyncio.run(run())


def test_sockets_are_closed_when_both_sides_have_ended(tmp_path: Path) -> None:
    async def run() -> None:
        async with harness(tmp_path) as on:
            reader, writer = await on.dial()
            await exactly(reader, len(HEAD))
            before = len(os.listdir("/proc/self/fd"))

            for _ in range(20):
                reader, other = await on.dial()
                other.write_eof()
                assert await reader.read() == HEAD
                other.close()

            await asyncio.sleep(HOLD_S)
            assert len(os.listdir("/proc/self/fd")) <= before
            writer.close()

    asyncio.run(run())


@pytest.mark.parametrize("to_member", [True, False])
def test_blocked_link_holds_data_until_it_is_healed(tmp_path: Path, to_member: bool) -> None:
    async def run() -> None:
        async with harness(tmp_path) as on:
            reader, writer = await on.dial()
            await exactly(reader, len(HEAD))
            on.impair(*((DIALLER, MEMBER) if to_member else (MEMBER, DIALLER)), blocked=True)
            await on.obeyed()
            writer.write(b"held")

            with pytest.raises(TimeoutError):
                async with asyncio.timeout(HOLD_S):
                    await reader.read(1)
            assert on.heard.endswith(b"held") is not to_member
            on.heal()
            assert await exactly(reader, 4) == b"held"
            connection_and_data = 2
            told = json.loads(os.read(on.report, 4096).splitlines()[-1])
            assert told[0][1:] == [3, connection_and_data]

    asyncio.run(run())


def test_fault_of_clients_spares_a_member_that_has_no_name_yet(tmp_path: Path) -> None:
    async def run() -> None:
        async with harness(tmp_path) as on:
            on.impair(CLIENTS, MEMBER, blocked=True)
            await on.obeyed()
            reader, _ = await on.dial(NAMELESS)

            assert await exactly(reader, len(NAMELESS)) == NAMELESS

    asyncio.run(run())


@pytest.mark.parametrize("wrong", [{"delay_ms": 100.0}, {"rate_bytes": 10_000}], ids=str)
def test_slow_link_delays_data(tmp_path: Path, wrong: dict[str, float]) -> None:
    async def run() -> float:
        async with harness(tmp_path) as on:
            reader, writer = await on.dial()
            await exactly(reader, len(HEAD))
            on.impair(DIALLER, MEMBER, **wrong)
            await on.obeyed()
            began = time.monotonic()
            writer.write(b"x" * 1_000)
            await exactly(reader, 1_000)
            return time.monotonic() - began

    assert asyncio.run(run()) >= 0.1


def test_new_connection_of_a_client_takes_one_more_round_trip(tmp_path: Path) -> None:
    async def run() -> float:
        async with harness(tmp_path) as on:
            await on.dial()  # the relay listens
            on.impair(CLIENTS, MEMBER, delay_ms=100.0)
            await on.obeyed()
            member = await asyncio.start_server(on.serve, "127.0.0.1", on.hidden_port)
            async with member, asyncio.timeout(PATIENCE_S):
                while is_listening("127.0.0.1", on.client_port) is False:
                    await asyncio.sleep(0.005)
                began = time.monotonic()
                reader, writer = await asyncio.open_connection("127.0.0.1", on.client_port)
                writer.write(b"x")
                await exactly(reader, 1)
                took_s = time.monotonic() - began
                writer.close()
            return took_s

    assert asyncio.run(run()) >= 0.2


def test_connection_is_closed_if_the_member_does_not_listen(tmp_path: Path) -> None:
    async def run() -> None:
        async with harness(tmp_path, member=False) as on:
            reader, _ = await on.dial()
            async with asyncio.timeout(PATIENCE_S):
                with suppress(ConnectionResetError):
                    assert await reader.read() == b""

    asyncio.run(run())
