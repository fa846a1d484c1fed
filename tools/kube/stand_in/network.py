"""Relays TCP connections between the loopback of a pod and that of this machine."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, TypeVar

from conclave.tools.kube.control_plane.kubeconfig_file import HOST

PIECE_BYTES: Final = 1 << 16
LISTEN: Final = "0A"
"""A socket's state in /proc/net/tcp."""
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Some = TypeVar("Some")


class Side:
    """A thread, with the namespaces that it is in. A socket stays in its creator's network.

    Args:
        address: on which it listens.
    """

    def __init__(self, address: str = HOST) -> None:
        self._address = address
        self.targets = [HOST]
        """The addresses that `connect` tries, in this order."""
        self._thread = ThreadPoolExecutor(1)
        self._relays = set[object]()
        """The event loop does not keep its tasks alive."""

    def call(self, function: Callable[[], Some]) -> Some:
        """Call a function in the thread."""
        return self._thread.submit(function).result()

    def listening(self) -> set[int]:
        """Return the ports on which a program listens."""
        return self.call(_listening)

    async def connect(self, port: int) -> Streams:
        """Connect to a port. Raises `OSError`."""
        for address in self.targets[:-1]:
            with suppress(ConnectionRefusedError):
                return await self._connect(address, port)
        return await self._connect(self.targets[-1], port)

    async def _connect(self, address: str, port: int) -> Streams:
        connection = self.call(_new_socket)
        connection.setblocking(False)
        try:
            await asyncio.get_running_loop().sock_connect(connection, (address, port))
        except BaseException:
            connection.close()
            raise
        return await asyncio.open_connection(sock=connection)

    async def forward(
        self, port: int, connect: Callable[[], Awaitable[Streams]], cut: Path | None = None
    ) -> None:
        """Listen on a port from now on, and `relay` each connection to a new one."""

        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(OSError):
                await self.relay((reader, writer), await connect(), cut)

        listener = self.call(_new_socket)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((self._address, port))
        await asyncio.start_server(accept, sock=listener, backlog=socket.SOMAXCONN)

    async def relay(self, first: Streams, second: Streams, cut: Path | None = None) -> None:
        """Copy both ways until both have ended, or one fails. Nothing passes once `cut` exists."""
        copies = asyncio.gather(_copy(first[0], second[1], cut), _copy(second[0], first[1], cut))
        self._relays.add(copies)
        with closing(first[1]), closing(second[1]), suppress(OSError):
            await copies
        self._relays.discard(copies)


def _new_socket() -> socket.socket:
    """asyncio sets TCP_NODELAY only if the protocol is named."""
    return socket.socket(proto=socket.IPPROTO_TCP)


async def _copy(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, cut: Path | None
) -> None:
    while piece := await reader.read(PIECE_BYTES):
        if not (cut and cut.exists()):
            writer.write(piece)
            await writer.drain()
    writer.write_eof()


def _listening() -> set[int]:
    tables = Path("/proc/thread-self/net").glob("tcp*")
    rows = (line.split() for table in tables for line in table.read_text().splitlines())
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == LISTEN}
