"""The end of a recording, against a real etcd."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from conclave.node.client.async_connection import parse_endpoints
from conclave.tools.check import read_history
from conclave.tools.check.history import WatchEnded
from conclave.tools.drill.probe.connection import ProbeConnection
from conclave.tools.drill.probe.final_read import FinalRead
from conclave.tools.drill.probe.recorder import Recorder
from conclave.tools.drill.probe.watcher import Watcher
from tests.support.etcd_process import running_etcd

KEYS = (b"drill/", b"drill0")


class HoldingRelay:
    """A TCP relay that can hold back what the server sends."""

    def __init__(self, address: str) -> None:
        self._host, _, self._port = address.rpartition(":")
        self.open = asyncio.Event()
        self.open.set()

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_server, to_server = await asyncio.open_connection(self._host, int(self._port))
        with suppress(asyncio.CancelledError):  # at the end of the test
            await asyncio.gather(
                self._pump(reader, to_server), self._pump(from_server, writer, held=True)
            )

    async def _pump(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, held: bool = False
    ) -> None:
        while data := await reader.read(65_536):
            if held:
                await self.open.wait()
            writer.write(data)
        writer.close()


async def record_with_a_held_watch(address: str, recorder: Recorder) -> tuple[bool, list[str]]:
    """Whether the final state is known, and what was missing."""
    relay = HoldingRelay(address)
    async with await asyncio.start_server(relay.accept, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        through, direct = (
            ProbeConnection(endpoint, 5_000)
            for endpoint in parse_endpoints([f"127.0.0.1:{port}", address])
        )
        watcher = Watcher("watcher", [through], KEYS, 0, recorder, 60.0)
        await watcher.wait_created()
        relay.open.clear()
        final_read = FinalRead([direct], recorder, KEYS, 0)
        known = await final_read.look([watcher], b"last", patience_s=1.0)
        relay.open.set()
        through.close()
        direct.close()
    return known, final_read.missing


@pytest.mark.e2e
def test_change_without_time_to_arrive_is_late_and_not_lost(tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd, open(tmp_path / "history", "w+b") as file:
        known, missing = asyncio.run(record_with_a_held_watch(etcd.address, Recorder(file)))
        file.seek(0)
        ends = [record for record in read_history(file).watches if isinstance(record, WatchEnded)]

    assert (known, missing) == (False, ["watcher reached revision 0 of 2 within 1 s"])
    assert [end.due_revision for end in ends if end.stream.startswith("watcher.")] == [0]
