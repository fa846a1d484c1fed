"""Real members that record the CPU time of the long passes of their event loops."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from tests.sequences.stalls.client import Client
from tests.support import timed_member
from tests.support.dropin import Fixture, Seat, Started

FLAGS = (
    "--bcrypt-cost=4",
    "--unsafe-no-fsync",
    "--watch-progress-notify-interval=2s",
    # Other programs may take the CPU. An election would fail the load, and prove nothing.
    "--election-timeout=3000",
)


class TimedCluster:
    """Call `close` at the end."""

    def __init__(self, directory: Path, *, stacks: bool = False) -> None:
        """With `stacks`, the members also record where they are during a long pass."""
        self.endpoint = ""
        """That of the leader."""
        self.followers: list[Started] = []
        self._directory = directory
        self._environment = {timed_member.WANTS_STACKS: "1"} if stacks else {}
        self._fixtures: list[Fixture] = []
        self._clients: list[Client] = []

    async def start(self, members: int = 1) -> Client:
        """Start the members, and return a client of the leader."""
        seats = [Seat(f"m{number}") for number in range(members)]
        started = {}
        for seat in seats:
            (directory := self._directory / seat.name).mkdir()
            fixture = Fixture(directory, (sys.executable, "-P", timed_member.__file__))
            self._fixtures.append(fixture)
            started[seat.endpoint] = fixture.start(*seat.flags(*seats), *FLAGS, **self._environment)
        for member in started.values():
            member.ready()
        for seat in seats:
            with seat.client() as client:
                status = client.status()
            if status.leader == status.header.member_id:
                self.endpoint = seat.endpoint
        self.followers = [started[each] for each in started if each != self.endpoint]
        for fixture in self._fixtures:  # the start loads modules before the loop has clients
            (fixture.directory / timed_member.PASSES).write_text("")
            (fixture.directory / timed_member.STACKS).write_text("")
        return await self.connect()

    async def connect(self, token: str = "") -> Client:
        """Return a new client of the leader."""
        client = Client(self.endpoint, token)
        await client.connection.connect()
        self._clients.append(client)
        return client

    async def disconnect(self) -> None:
        """Drop all clients, and wait until the leader has cleaned up after them."""
        for client in self._clients:
            client.connection.drop()
        while await self._watchers():
            await asyncio.sleep(0.1)

    def longest_pass(self) -> float:
        """The longest pass of any member, in seconds of CPU time."""
        return max(map(float, self._read(timed_member.PASSES).split()), default=0.0)

    def stacks(self) -> str:
        return self._read(timed_member.STACKS)

    def close(self) -> None:
        for fixture in self._fixtures:
            fixture.close()

    def _read(self, name: str) -> str:
        return "".join((fixture.directory / name).read_text() for fixture in self._fixtures)

    async def _watchers(self) -> float:
        reader, writer = await asyncio.open_connection(*self.endpoint.split(":"))
        writer.write(b"GET /metrics HTTP/1.0\r\n\r\n")
        page = await reader.read()
        writer.close()
        return float(page.partition(b"\netcd_debugging_mvcc_watcher_total ")[2].split()[0])
