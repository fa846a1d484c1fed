"""A small client of the Kubernetes API: JSON over HTTP/1.1.

    client = KubeClient(load_kubeconfig(Path("kubeconfig")))
    await client.create("/api/v1/namespaces", {"metadata": {"name": "mine"}})
    async for event in client.watch("/api/v1/pods", revision):
        print(event["type"], event["object"]["metadata"]["name"])

Requests run at the same time on connections of their own. Idle connections are used again.
The coroutines belong to one event loop. `read_page` blocks, and works in any thread.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack
from typing import Any, Final

import h11

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.kubeconfig import Server
from conclave.tools.kube.errors import Refused, Unavailable
from conclave.transport.http1_blocking import Response, encode_request
from conclave.transport.http1_client import Http1Client

CALL_S: Final = 30.0
IDLE_MAX: Final = 16
"""Connections that are kept for later requests."""
BODY_BYTES_MAX: Final = 1 << 28
"""Limit of a response, and of one line in a watch."""
WATCH_S: Final = 60
"""The API server is asked to end a watch after this time. `informer` then starts the next one."""
WATCH_GRACE_S: Final = 10
"""A watch that is still open this long after `WATCH_S` has lost its server."""
STRATEGIC_MERGE: Final = "application/strategic-merge-patch+json"
MERGE: Final = "application/merge-patch+json"
NETWORK_ERRORS: Final = (OSError, TimeoutError, h11.ProtocolError)


class ApiConnection(Http1Client):
    """A connection to an API server."""

    def __init__(self, server: Server, *streams: Any) -> None:
        super().__init__(*streams)
        self._head = _headers(server)

    @classmethod
    async def open(cls, server: Server) -> ApiConnection:
        name = (server.tls_name or server.host) if server.tls else None
        streams = await asyncio.open_connection(
            server.host, server.port, ssl=server.tls, server_hostname=name
        )
        return cls(server, *streams)

    async def send(self, method: str, target: str, body: bytes, kind: str) -> int:
        """Send a request, and return the status of the response."""
        return await self.request(method, target, {**self._head, "Content-Type": kind}, body)


class KubeClient:
    """Sends requests to one API server, or reads the pages of another component."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self._idle: list[ApiConnection] = []
        self._idle_sockets: list[socket.socket] = []
        """The connections of `read_page`."""

    async def get(self, path: str, timeout_s: float = CALL_S) -> Document:
        """Return an object or a list. Errors are those of `request`."""
        return await self.request("GET", path, timeout_s=timeout_s)

    async def create(self, path: str, content: Mapping[str, Any]) -> Document:
        """Create an object in the collection `path`."""
        return await self.request("POST", path, content)

    async def patch(
        self, path: str, content: Mapping[str, Any], kind: str = STRATEGIC_MERGE
    ) -> Document:
        """Change an object."""
        return await self.request("PATCH", path, content, kind)

    async def delete(self, path: str, **options: Any) -> Document:
        """Delete an object.

        Args:
            options: fields of Kubernetes' `DeleteOptions`.
        """
        return await self.request("DELETE", path, options)

    async def request(
        self,
        method: str,
        path: str,
        content: Mapping[str, Any] | list[Document] | None = None,
        kind: str = "application/json",
        timeout_s: float = CALL_S,
    ) -> Document:
        """Send one request, without a second attempt.

        Raises:
            Refused: the API server answered with an error.
            Unavailable: the API server did not respond in time.
        """
        body = b"" if content is None else json.dumps(content).encode()
        connection: ApiConnection | None = None
        try:
            async with asyncio.timeout(timeout_s):
                connection = await self._connection()
                status = await connection.send(method, path, body, kind)
                answer = await _whole(connection.content())
        except NETWORK_ERRORS as error:
            raise Unavailable(_reason(error, f"no response within {timeout_s:g} s")) from error
        finally:
            if connection is not None:
                self._put_back(connection)
        return _checked(status, answer)

    async def watch(self, path: str, revision: str) -> AsyncIterator[Document]:
        """Yield events after a revision, until the API server ends the watch.

        The last event may have the type ERROR. Its object is then a `Status`.

        Raises:
            Refused: the API server refused the watch.
            Unavailable: the connection failed.
        """
        mark = "&" if "?" in path else "?"
        target = (
            f"{path}{mark}watch=1&allowWatchBookmarks=true"
            f"&timeoutSeconds={WATCH_S}&resourceVersion={revision}"
        )
        connection: ApiConnection | None = None
        try:
            async with asyncio.timeout(CALL_S):
                connection = await ApiConnection.open(self.server)
                status = await connection.send("GET", target, b"", "application/json")
                if status >= 300:
                    _checked(status, await _whole(connection.content()))
            # A timeout around a `yield` would interrupt the caller.
            connection.ends_at = asyncio.get_running_loop().time() + WATCH_S + WATCH_GRACE_S
            async for line in _lines(connection.content()):
                yield _parsed(line)
        except NETWORK_ERRORS as error:
            raise Unavailable(
                _reason(error, "the watch lost its connection to the API server")
            ) from error
        finally:
            if connection is not None:
                connection.close()

    def read_page(self, path: str, accept: str, timeout_s: float) -> tuple[int, bytes]:
        """Return the status and body of a page in any format, such as /metrics.

        This method uses no event loop, because the blocking Python API may be called inside one.

        Args:
            timeout_s: limit of each step, such as the connection or one read.

        Raises:
            OSError: the server did not respond.
        """
        request = encode_request("GET", path, _headers(self.server) | {"Accept": accept})
        if idle := self._take_socket():
            try:
                return self._exchange(idle, request, timeout_s)
            except TimeoutError:
                raise
            except OSError:
                pass  # the server has closed the idle connection
        return self._exchange(_open_socket(self.server, timeout_s), request, timeout_s)

    def close(self) -> None:
        """Close all idle connections."""
        while self._idle:
            self._idle.pop().close()
        while idle := self._take_socket():
            idle.close()

    def _take_socket(self) -> socket.socket | None:
        try:
            return self._idle_sockets.pop()  # one step, because threads share the list
        except IndexError:
            return None

    def _exchange(
        self, connection: socket.socket, request: bytes, timeout_s: float
    ) -> tuple[int, bytes]:
        with ExitStack() as exits, connection.makefile("rb") as stream:
            exits.enter_context(connection)
            connection.settimeout(timeout_s)
            connection.sendall(request)
            response = Response(stream)
            body = response.body()
            if response.headers.get("connection") != "close":
                exits.pop_all()
                self._idle_sockets.append(connection)
        return response.status, body

    async def _connection(self) -> ApiConnection:
        while self._idle:
            connection = self._idle.pop()
            if not connection.ended:
                return connection
            connection.close()
        return await ApiConnection.open(self.server)

    def _put_back(self, connection: ApiConnection) -> None:
        if connection.reuse() and len(self._idle) < IDLE_MAX:
            self._idle.append(connection)
        else:
            connection.close()


def _headers(server: Server) -> dict[str, str]:
    headers = {"Host": f"{server.host}:{server.port}", "User-Agent": "conclave"}
    if server.token:
        headers["Authorization"] = f"Bearer {server.token}"
    return headers


def _open_socket(server: Server, timeout_s: float) -> socket.socket:
    connection = socket.create_connection((server.host, server.port), timeout_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if server.tls is None:
        return connection
    return server.tls.wrap_socket(connection, server_hostname=server.tls_name or server.host)


async def _whole(content: AsyncIterator[bytes]) -> bytes:
    body = bytearray()
    async for piece in content:
        body += piece
        if len(body) > BODY_BYTES_MAX:
            raise OSError(f"the response exceeds {BODY_BYTES_MAX >> 20} MiB")
    return bytes(body)


async def _lines(content: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    rest = bytearray()
    async for piece in content:
        *lines, last = piece.split(b"\n")
        if lines:
            yield bytes(rest) + lines[0]
            for line in lines[1:]:
                yield line
            rest.clear()
        rest += last
        if len(rest) > BODY_BYTES_MAX:
            raise OSError(f"a watch event exceeds {BODY_BYTES_MAX >> 20} MiB")


def _checked(status: int, body: bytes) -> Document:
    """Return the document of a successful response.

    Raises:
        Refused: the response is an error.
    """
    if status < 300:
        return _parsed(body)
    try:
        message = str(json.loads(body)["message"])
    except (ValueError, KeyError, TypeError):  # a proxy, or the API server before it is ready
        message = body[:200].decode(errors="replace").strip()
    raise Refused(status, message or "no reason given")


def _parsed(body: bytes) -> Document:
    try:
        document = json.loads(body)
    except ValueError as error:
        raise Unavailable(f"the response is not valid JSON: {error}") from error
    if not isinstance(document, dict):
        raise Unavailable("the response is not a JSON object")
    return document


def _reason(error: BaseException, late: str) -> str:
    if isinstance(error, TimeoutError) and not error.errno:
        return late
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the API server's certificate is not valid: {error.verify_message}"
    if isinstance(error, OSError) and error.errno and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno)  # asyncio's own text has only the address
    return str(error) or type(error).__name__
