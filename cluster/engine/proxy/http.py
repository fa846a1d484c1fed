"""The proxy's HTTP/1.1 side: forwards JSON gateway requests and health pages to a member.

A request of the gateway is decoded, checked by `Rules`, and encoded again. So the member gets only
what the rules have seen.
"""

from __future__ import annotations

import asyncio
from typing import Final

import h11

from conclave.cluster.engine.proxy.rules import MEMBER_LIST, Rules, method_of
from conclave.cluster.engine.proxy.upstream import Upstream
from conclave.cluster.model.errors import Unsafe
from conclave.node.api.errors import GrpcError
from conclave.node.api.gateway import NOT_FOUND, OLD_PREFIX, PREFIX, all_messages, first_message
from conclave.node.api.json_message import BadRequest, encode
from conclave.node.api.json_response import refuse
from conclave.node.api.route import ROUTES
from conclave.node.api.service import messages_of
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from conclave.transport.http1 import Request, Responder
from conclave.transport.http1_client import Http1Client

PAGES: Final = frozenset({"health", "livez", "readyz", "metrics", "version"})
"""The first segments of the read-only paths."""
REQUEST_HEADERS: Final = ("accept", "authorization", "content-type", "grpc-")
"""Prefixes of the names of the headers that are forwarded."""
ANSWER_HEADERS: Final = (b"content-", b"grpc-", b"www-authenticate", b"x-content-type-options")
"""The same for the member's response."""
CHUNK_BYTES_MAX: Final = 256 << 20
"""Chunks up to this size stay whole, because etcd3gw parses each chunk as a JSON document."""


class HttpProxy:
    """The requests for one member. Each gets a connection of its own."""

    def __init__(self, upstream: Upstream, rules: Rules) -> None:
        self._upstream = upstream
        self._rules = rules
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(self, request: Request, responder: Responder) -> None:
        """Refuse a request, or pass it on."""
        route = ROUTES.get(request.path.removeprefix(PREFIX).removeprefix(OLD_PREFIX))
        method, body = "", b""
        if request.method == "POST" and route is not None:
            method = method_of("/".join(route))
            try:
                body = self._body(route, method, request.body)
            except BadRequest as error:
                return refuse(responder, error.grpc_error)
            except Unsafe as error:
                return refuse(responder, GrpcError(Status.PERMISSION_DENIED, error.message))
        elif request.method != "GET" or request.path[1:].partition("/")[0] not in PAGES:
            return refuse(responder, NOT_FOUND)
        task = asyncio.create_task(self._forward(request, method, body, responder))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

        def cancel() -> None:
            task.cancel()

        responder.on_disconnect, responder.may_wait = cancel, True
        return None

    def _body(self, route: tuple[str, str], method: str, body: bytes) -> bytes:
        kind, _ = messages_of(*route)
        messages = all_messages(kind, body) or [b""]
        allowed = [self._rules.request(method, message) for message in messages]
        return b"\n".join(encode(kind.FromString(message)) for message in allowed)

    async def _forward(
        self, request: Request, method: str, body: bytes, responder: Responder
    ) -> None:
        headers = {
            name: text for name, text in request.headers.items() if name.startswith(REQUEST_HEADERS)
        }
        headers |= {"host": str(self._upstream.address), "connection": "close"}
        try:
            client = await self._upstream.open_http()
            try:
                status = await client.request(request.method, request.target, headers, body)
                await self._answer(client, method, status, responder)
            finally:
                client.close()
        except (OSError, h11.ProtocolError):
            if responder.transport is not None:  # as the member has ended its connection
                responder.transport.abort()

    async def _answer(
        self, client: Http1Client, method: str, status: int, responder: Responder
    ) -> None:
        """Pass the answer on as it arrives. A slow program slows the member down."""
        headers = {
            name.decode().title(): text.decode("latin-1")
            for name, text in client.headers
            if name.startswith(ANSWER_HEADERS)
        }
        if method == MEMBER_LIST and status == 200:
            body = b"".join([piece async for piece in client.content()])
            listed = self._rules.answer(method, first_message(rpc.MemberListResponse, body))
            headers.pop("Content-Length", None)
            body = encode(rpc.MemberListResponse.FromString(listed))
            responder.respond(status, list(headers.items()), body)
            return
        room = asyncio.Event()
        responder.on_drain = room.set
        responder.start(status, list(headers.items()))
        chunked = any(name == b"transfer-encoding" for name, _ in client.headers)
        async for piece in client.chunks(CHUNK_BYTES_MAX) if chunked else client.content():
            room.clear()
            if not responder.write(piece):
                await room.wait()
        responder.end()
