"""The client's side of an HTTP/1.1 connection, on asyncio streams.

    client = Http1Client(*await asyncio.open_connection(host, port))
    status = await client.request("GET", "/health", {"Host": host})
    async for piece in client.content(): ...

One request at a time; `fetch` makes one on a connection of its own. All raise OSError if the
connection ends too early, and its subclass `NotHttp` if the answer cannot be read.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import h11

if TYPE_CHECKING:
    from ssl import SSLContext

READ_BYTES: Final = 64 * 1024


class NotHttp(ConnectionError):
    """The answer is not HTTP, or ends before its announced length."""


class Answer(NamedTuple):
    status: int
    headers: Sequence[tuple[bytes, bytes]]
    body: bytes


class Http1Client:
    """One connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._http = h11.Connection(h11.CLIENT)
        self.headers: Sequence[tuple[bytes, bytes]] = ()
        """The headers of the last answer."""
        self.ends_at: float | None = None
        """The time of the event loop after which reading fails."""

    async def request(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b""
    ) -> int:
        """Send a request, and return the status of the answer."""
        head = dict(headers)
        if body or method != "GET":
            head["Content-Length"] = str(len(body))
        events = (
            h11.Request(method=method, target=target, headers=list(head.items())),
            h11.Data(data=body),
            h11.EndOfMessage(),
        )
        self._writer.write(b"".join(self._http.send(event) or b"" for event in events))
        await self._writer.drain()
        while not isinstance(event := await self._next_event(), h11.Response):
            pass  # such as 100 Continue
        self.headers = event.headers
        return event.status_code

    async def content(self) -> AsyncIterator[bytes]:
        """Yield the body of the answer as it arrives."""
        while isinstance(event := await self._next_event(), h11.Data):
            yield bytes(event.data)

    def reuse(self) -> bool:
        """Prepare the next request. Returns whether the connection allows one."""
        if self._http.our_state is not h11.DONE or self._http.their_state is not h11.DONE:
            return False
        self._http.start_next_cycle()
        return True

    @property
    def ended(self) -> bool:
        """Whether the connection is closed."""
        return self._reader.at_eof() or self._writer.is_closing()

    def close(self) -> None:
        self._writer.transport.abort()

    async def _next_event(self) -> h11.Event:
        while (event := self._parsed_event()) is h11.NEED_DATA:
            async with asyncio.timeout_at(self.ends_at):
                content = await self._reader.read(READ_BYTES)
            if not content and self._http.their_state is h11.SEND_RESPONSE:
                raise ConnectionError("the connection was closed without a response")
            self._http.receive_data(content)
        if not isinstance(event, h11.Event):
            raise ConnectionError("the connection was closed")
        return event

    def _parsed_event(self) -> object:
        try:
            return self._http.next_event()
        except h11.RemoteProtocolError as error:
            raise NotHttp(str(error)) from error


async def fetch(
    host: str,
    port: int,
    method: str,
    path: str,
    *,
    tls: SSLContext | None = None,
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    bytes_max: int | None = None,
) -> Answer:
    """Send one request and read its whole answer, without a time limit.

    Args:
        path: with the query, if there is one.
        bytes_max: the body of the answer is cut to this size.
    """
    authority = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    head = {"Host": authority, "User-Agent": "conclave", "Connection": "close", **(headers or {})}
    client = Http1Client(*await asyncio.open_connection(host, port, ssl=tls))
    try:
        status = await client.request(method, path, head, body)
        content = bytearray()
        async for piece in client.content():
            content += piece if bytes_max is None else piece[: bytes_max - len(content)]
    finally:
        client.close()
    return Answer(status, client.headers, bytes(content))
