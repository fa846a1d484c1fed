"""Plain HTTP on the client port: health checks, metrics and the JSON gateway.

    /health /livez /readyz   see `node.api.probe`
    /version                 the server's version, by which clients choose features
    /metrics                 Prometheus text
    /debug/vars              figures as JSON, see `node.api.debug`
    /debug/callers           the clients that cause the member's work, see `node.api.callers`
    /v3/…                    see `node.api.gateway`

Preflight requests of browsers (OPTIONS) are answered for any path. `node.api.browser` decides which
web pages may send requests.

Only `node.api.server` imports this module, when the first HTTP client connects.
Source: etcd server/embed/serve.go (accessController), server/etcdserver/api/etcdhttp/version.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from html import escape
from posixpath import normpath
from shlex import quote
from typing import Final

import msgspec

from conclave.node.api import callers, debug
from conclave.node.api.browser import HINT_OF_CLUSTER, HINT_OF_MEMBER, PageRules, host_of
from conclave.node.api.gateway import PREFIX, Gateway
from conclave.node.api.identity import token_of
from conclave.node.api.json_body import BASE64_GROWTH
from conclave.node.api.json_message import TooLarge
from conclave.node.api.json_response import refuse
from conclave.node.api.metrics import CONTENT_TYPE, KeyTotal, Metrics
from conclave.node.api.port import Port
from conclave.node.api.probe import JSON, TEXT, Endpoint, Probes
from conclave.node.options.settings import LOOPBACK, items_of
from conclave.transport.guest_network import is_program_here
from conclave.transport.http1 import (
    Headers,
    Http1Protocol,
    Limits,
    Request,
    Responder,
    split_target,
)
from conclave.transport.request_memory import RequestMemory

ANY_ORIGIN: Final = "*"
ANY_HOST: Final = "*"
HOST_NOT_ALLOWED: Final = (
    "this server does not accept the host name {0}\n\n"
    "To allow it, add it to --host-whitelist, or use TLS. Without TLS, any website could point "
    "its own name at this machine (DNS rebinding).\n"
)
COMMON_NAME_IGNORED: Final = (
    b"CommonName of client sending a request against gateway will be ignored "
    b"and not used as expected\n"
)
"""etcd's words. Through the gateway, only a token identifies a user. A client whose certificate
names a user might expect otherwise."""
PAGE_NOT_FOUND: Final = (404, TEXT, b"404 page not found\n")
HEAD_BYTES_MAX: Final = 256 * 1024
"""Headers of one request. Go's servers accept 1 MiB, but parsing blocks the event loop."""
INCOMPLETE_BYTES_MAX: Final = 32 << 20
"""Incomplete requests of all clients together; at least twice the largest request."""
SLICE_BYTES: Final = 2 << 10
LINGER_SECONDS: Final = 10.0
"""See `Limits` for both."""
FREE_EVENTS: Final = 8
"""Events of the parser that do not wait for the intake: enough for one small request."""


class HttpConnection(Http1Protocol):
    """A client that speaks HTTP/1.1."""

    def __init__(
        self,
        transport: asyncio.Transport,
        handle: Callable[[Request, Responder], None],
        limits: Limits,
        memory: RequestMemory,
        port: Port,
        gateway: Gateway,
        on_disconnect: Callable[[asyncio.Transport, HttpConnection], None],
    ) -> None:
        """Take over an open transport."""
        super().__init__(handle, limits, memory, gateway.has_open_body)
        self._port = port
        self._gateway = gateway
        self.transport = transport
        self._active_at = port.member.now()
        self._unread = 0
        """Unsent bytes of answers at the last call of `stuck_since`."""
        self._now = port.member.now
        self._on_disconnect = on_disconnect

    @property
    def active_at(self) -> float:
        """When the client last sent a request or read some of an answer."""
        return self._active_at

    def stuck_since(self, now: float) -> float:
        """Since when the client has read nothing of a finished answer; `now` = it is reading, or
        there is none. Call it regularly."""
        unread = self.transport.get_write_buffer_size()
        if unread < self._unread:
            self._active_at = now
        self._unread = unread
        return self._active_at if self.waits_for_client and unread else now

    def data_received(self, data: bytes) -> None:
        self._active_at = self._now()
        super().data_received(data)

    def has_time(self, events: int) -> bool:
        intake = self._port.intake
        return (events < FREE_EVENTS and intake.has_time_for_small()) or intake.has_time()

    def defer(self, resume: Callable[[], None]) -> None:
        self._port.intake.defer(resume)

    def refuse_large_body(self, request: Request, responder: Responder, size: int) -> None:
        """A client of the gateway gets etcd's error for a large message."""
        if self._gateway.serves(request.path):
            limit = self._port.member.limits.message_bytes_max
            refuse(responder, TooLarge.of(size, limit).grpc_error)
        else:
            super().refuse_large_body(request, responder, size)

    def resume_writing(self) -> None:
        """The client has read most of what was sent, and gets the next part of its answer."""
        self._active_at = self._now()
        super().resume_writing()

    def complete_answer(self) -> None:
        """The client's time for reading the rest of its answer begins now."""
        self._active_at = self._now()
        super().complete_answer()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._on_disconnect(self.transport, self)


class HttpEndpoints:
    """Answers HTTP/1.1 requests about one member."""

    def __init__(self, port: Port) -> None:
        member = self._member = port.member
        self._port = port
        probes = Probes(member)
        self._metrics = Metrics(member, port.services.methods, port, probes, KeyTotal(member, port))
        self._gateway = Gateway(port)
        self._callers = callers.CallersPage(port)
        self._limits = Limits(
            body_bytes_max=BASE64_GROWTH * member.limits.message_bytes_max,
            head_bytes_max=HEAD_BYTES_MAX,
            slice_bytes=SLICE_BYTES,
            linger_s=LINGER_SECONDS,
        )
        room = max(INCOMPLETE_BYTES_MAX, 2 * self._limits.request_bytes_max)
        self._memory = RequestMemory(room)
        self._hosts = frozenset(member.limits.host_whitelist or (ANY_HOST,))
        self._rules = page_rules(port)
        self._endpoints: dict[str, Endpoint] = {
            **probes.endpoints,
            "/version": self._serve_version,
            "/metrics": self._serve_metrics,
            "/debug/vars": self._serve_variables,
        }
        self._metrics_paths = {"/metrics", *probes.endpoints}

    def connect(
        self,
        transport: asyncio.Transport,
        common_name: str,
        on_disconnect: Callable[[asyncio.Transport, HttpConnection], None],
        *,
        secure: bool,
        metrics_only: bool,
    ) -> HttpConnection:
        """The protocol for a client that has sent its first bytes.

        Args:
            secure: the client speaks TLS.
            metrics_only: the client may only see metrics and health checks.
        """
        client, here = map(transport.get_extra_info, ("peername", "sockname"))
        outside = isinstance(client, tuple) and not is_program_here(client[0], here[0])
        return HttpConnection(
            transport,
            partial(self.handle_metrics_only, secure=secure)
            if metrics_only
            else partial(self.handle, common_name=common_name, secure=secure, outside=outside),
            self._limits,
            self._memory,
            self._port,
            self._gateway,
            on_disconnect,
        )

    def handle(
        self,
        request: Request,
        responder: Responder,
        common_name: str = "",
        *,
        secure: bool = False,
        outside: bool = False,
    ) -> None:
        """Answer a request, now or when its result is known.

        `common_name`: the user that the client's certificate names; "" = none.
        `outside`: the client is in a container or on another machine.
        """
        host = host_of(request.headers.get("host", ""))
        if not secure and self._hosts.isdisjoint((ANY_HOST, host)):
            responder.respond(421, TEXT, HOST_NOT_ALLOWED.format(quote(host)).encode())
            return
        if self._refuses_page(request, responder, secure=secure):
            return
        if (
            outside
            and request.path == "/debug/vars"
            and not self._is_authenticated(request, common_name)
        ):
            responder.respond(401, TEXT, b"this page needs a user's token in Authorization\n")
            return
        self._serve(request, responder, common_name)

    def _refuses_page(self, request: Request, responder: Responder, *, secure: bool) -> bool:
        """Answer the request of a web page that is not allowed; False = it is another request."""
        refusal = self._rules.refusal(request.headers, secure=secure) if self._rules else ""
        if refusal:
            responder.respond(403, TEXT, refusal.encode())
        return bool(refusal)

    def _is_authenticated(self, request: Request, common_name: str) -> bool:
        """Whether a client has a certificate or a token. Without users, every client counts."""
        auth = self._member.machine.auth
        token = token_of({b"authorization": request.headers.get("authorization", "").encode()})
        return bool(
            not auth.enabled
            or common_name
            or (token and self._member.tokens.find(token, auth.revision))
        )

    def _serve(self, request: Request, responder: Responder, common_name: str = "") -> None:
        gateway = self._member.limits.gateway and self._gateway.serves(request.path)
        if gateway and common_name and self._member.machine.auth.enabled:
            responder.respond(400, TEXT, COMMON_NAME_IGNORED)
            return
        responder.always = self._cors_headers(request.headers.get("origin", ""))
        location = clean_location(request.target)
        if request.method == "OPTIONS":
            responder.respond(200)
        elif location:
            redirect(request, responder, location)
        elif gateway:
            self._gateway.handle(request, responder)
        elif request.path == callers.PATH and request.method == "GET":
            self._callers.serve(request, responder, common_name)
        elif request.path not in self._endpoints:
            responder.respond(*PAGE_NOT_FOUND)
        elif request.method != "GET" and request.path != "/metrics":  # accepts any method in etcd
            responder.respond(405, (("Allow", "GET"), *TEXT), b"Method Not Allowed\n")
        else:
            self._endpoints[request.path](request, responder)

    def handle_metrics_only(self, request: Request, responder: Responder, *, secure: bool) -> None:
        """Answer a client that may only see metrics and health checks."""
        if request.path not in self._metrics_paths:
            responder.respond(*PAGE_NOT_FOUND)
        elif not self._refuses_page(request, responder, secure=secure):
            self._serve(request, responder)

    def _cors_headers(self, origin: str) -> Headers:
        """Headers that allow a page of this origin to read the answer; empty = it may not."""
        if self._rules is None:
            return cors_headers(ANY_ORIGIN)
        return (*cors_headers(origin), ("Vary", "origin")) if self._rules.admits(origin) else ()

    def _serve_version(self, request: Request, responder: Responder) -> None:
        version = self._member.identity.version
        cluster = self._member.machine.downgrade.cluster_version(version)
        body = {"etcdserver": version, "etcdcluster": cluster, "storage": cluster}
        responder.respond(200, JSON, msgspec.json.encode(body))

    def _serve_metrics(self, request: Request, responder: Responder) -> None:
        responder.respond(200, (("Content-Type", CONTENT_TYPE),), self._metrics.render())

    def _serve_variables(self, request: Request, responder: Responder) -> None:
        content_type = (("Content-Type", debug.CONTENT_TYPE),)
        responder.respond(200, content_type, debug.variables(self._member))


def page_rules(port: Port) -> PageRules | None:
    """The rules for web pages; None = all are allowed.

    `conclave up --cors` adds to the pages on loopback. The flag of `conclave-etcd` replaces them,
    because etcd lets no other page read an answer.
    """
    limits = port.member.limits
    if port.page_origins is not None:
        return PageRules((LOOPBACK, *port.page_origins), limits.host_whitelist, HINT_OF_CLUSTER)
    origins = items_of(limits.cors)
    if not origins or ANY_ORIGIN in origins:
        return None
    return PageRules(origins, limits.host_whitelist, HINT_OF_MEMBER)


def clean_location(target: str) -> str:
    """The clean form of an unclean path such as `//v3/kv/put`, as in Go's ServeMux; "" = it is
    clean."""
    raw, query = split_target(target)
    path = normpath("/" + raw.lstrip("/"))
    if path != "/" and (raw.endswith("/") or path == PREFIX.rstrip("/")):
        path += "/"
    if path == (raw or "/"):
        return ""
    return f"{path}?{query}" if query else path


def redirect(request: Request, responder: Responder, location: str) -> None:
    """Redirect a client to another path. After 307, it repeats a POST as a POST."""
    headers: Headers = (("Location", location),)
    body = b""
    if request.method in ("GET", "HEAD"):
        headers = (*headers, ("Content-Type", "text/html; charset=utf-8"))
        body = f'<a href="{escape(location)}">Temporary Redirect</a>.\n\n'.encode()
    responder.respond(307, headers, body)


def cors_headers(origin: str) -> Headers:
    """Headers that allow pages of an origin to read an answer."""
    return (
        ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
        ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
        ("Access-Control-Allow-Origin", origin),
    )
