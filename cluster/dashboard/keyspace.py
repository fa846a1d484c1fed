"""Forwards the dashboard's requests for keys and leases to the JSON API of a member.

A browser cannot call a member directly: that is another origin, and may need a certificate, a user
and a password. So the supervisor forwards requests and responses unchanged, watches included.
Members accept the supervisor's token instead of a user.

A watch ends when another member becomes the one to use, because its own may be paused or cut off.
The page then resumes it. A member without a leader refuses at once, instead of timing out.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Final

import msgspec

from conclave.cluster.dashboard.server import read_body
from conclave.cluster.keys.request import Request as Restore
from conclave.cluster.management.boundary import JSON_TYPE, Boundary, send_json
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, Degraded, OutcomeUnknown
from conclave.cluster.model.external import check_may_write
from conclave.cluster.model.hints import command
from conclave.node.client.connection import Address
from conclave.transport.http1 import Request, Responder
from conclave.transport.http1_client import Http1Client

WRITE: Final = "/v3/kv/txn"
"""The page writes a key only if it is unchanged."""
PATHS: Final = {WRITE, "/v3/kv/range", "/v3/watch", "/v3/lease/leases", "/v3/lease/timetolive"}
CONNECT_S: Final = 2.0
RESPONSE_S: Final = 15.0
"""Longer than etcd's own timeout, whose error says more."""
CHECK_S: Final = 0.5


class Deletion(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """Body of `POST /undo`: a key in base64, and the revision that has deleted it."""

    key: bytes
    revision: int


class Keyspace:
    """Forwards requests.

    Args:
        endpoint: the member to use now; None = none serves.
        tls: the TLS context for https:// endpoints.
        token: the supervisor's token; "" = members do not use one.
        status: returns the cluster's status.
    """

    def __init__(
        self,
        endpoint: Callable[[], str | None],
        tls: Callable[[], ssl.SSLContext | None],
        token: Callable[[], str],
        status: Callable[[], StatusDocument],
        boundary: Boundary,
    ) -> None:
        self._boundary = boundary
        self._status = status
        self._endpoint = endpoint
        self._tls = tls
        self._token = token
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(self, request: Request, response: Responder) -> None:
        """Answer one request. A watch continues until the page disconnects."""
        task = asyncio.create_task(self._forward(request, response))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        response.on_disconnect = lambda: _cancel(task)

    def send_undo(self, request: Request, response: Responder) -> None:
        """Respond with the `kv restore` that undoes a deletion: its command and its parameters."""
        deletion = read_body(request, Deletion)
        restore = Restore(key=deletion.key, revision=deletion.revision - 1, until=deletion.revision)
        undo = self._boundary.named(restore.command())
        revisions = {"revision": restore.revision, "until": restore.until}
        params = {"key_base64": msgspec.to_builtins(deletion.key), **revisions}
        send_json(response, 200, {"command": str(undo), "params": params})

    async def _forward(self, request: Request, response: Responder) -> None:
        try:
            if request.path not in PATHS or request.method != "POST":
                raise BadRequest(
                    f"unsupported request: use POST with one of {', '.join(sorted(PATHS))}"
                )
            if request.path == WRITE:
                check_may_write(self._status())
            if (endpoint := self._endpoint()) is None:
                raise Degraded("no member is serving", hint=command("health"))
            client = await self._connect(endpoint)
        except ClusterError as error:
            self._boundary.send_error(response, error)
            return
        headers = {"Host": "member", "Connection": "close", "Grpc-Metadata-Hasleader": "true"}
        if token := self._token():
            headers["Authorization"] = token
        begun = False
        guard = None
        if request.path == "/v3/watch":
            guard = asyncio.create_task(self._close_when_replaced(endpoint, client))
        try:
            async with asyncio.timeout(RESPONSE_S):
                status = await client.request("POST", request.path, headers, request.body)
            begun = True
            response.start(status, [JSON_TYPE])
            await _copy(client, response)
        except OSError as error:
            if begun:
                response.end()  # the member has disconnected; incomplete JSON shows that
            else:
                self._boundary.send_error(response, _no_response(request, endpoint, error))
        finally:
            if guard is not None:
                guard.cancel()
            client.close()

    async def _close_when_replaced(self, endpoint: str, client: Http1Client) -> None:
        while self._endpoint() in (endpoint, None):
            await asyncio.sleep(CHECK_S)
        client.close()

    async def _connect(self, endpoint: str) -> Http1Client:
        address = Address.parse(endpoint)
        host, port, context = address.host, address.port, self._tls() if address.secure else None
        try:
            async with asyncio.timeout(CONNECT_S):
                return Http1Client(*await asyncio.open_connection(host, port, ssl=context))
        except (OSError, TimeoutError) as error:
            raise Degraded(f"{endpoint} is not responding: {error}") from error


def _no_response(request: Request, endpoint: str, error: OSError) -> ClusterError:
    text = f"the member has disconnected: {error}"
    if isinstance(error, TimeoutError):
        text = f"{endpoint} did not respond within {RESPONSE_S:g} s"
    if request.path == WRITE:
        return OutcomeUnknown(f"{text}; the write may have been committed", hint=command("health"))
    return Degraded(text, hint=command("health"))


async def _copy(client: Http1Client, response: Responder) -> None:
    """Forward the body as it arrives. A slow browser slows the member down."""
    room = asyncio.Event()
    response.on_drain = room.set
    async for piece in client.content():
        room.clear()
        if not response.write(piece):
            await room.wait()
    response.end()


def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
