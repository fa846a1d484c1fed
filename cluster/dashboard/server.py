"""The dashboard's port: static pages for everyone on this machine, data for authorised browsers.

    GET  / and its files                      the page
    GET  /hello?nonce=                        {"proof"}: this server knows the secret
    POST /session  {"token"}                  {"cluster", "key", "secret", "body_bytes_max"}
    GET  /ticket/…                            the path of a ticket
    GET  /health, /metrics, /livez, /readyz   as on the management socket

    with authorization: Bearer KEY
    GET  /session                             the same, after a reload
    POST /ticket   {"path"}                   {"path"}: an address for a new tab
    /v3/…                                     a member's JSON API (`keyspace`)
    POST /undo                                the command that undoes a deletion (`keyspace`)
    /drills…                                  drills and their reports (`drills`)
    anything else                             as on the management socket

The number and idle time of connections are limited, because other users can connect too.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Mapping
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import Annotated, NamedTuple, TypeVar

import msgspec

from conclave.cluster.dashboard.browser_auth import NONCE_CHARS_MAX, BrowserAuth
from conclave.cluster.host.kept_code import KEPT
from conclave.cluster.management.boundary import Boundary, Query, decode, read_query, send_json
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict, Forbidden
from conclave.cluster.model.hints import Hint, command
from conclave.transport.http1 import Handle, Headers, Http1Protocol, Limits, Request, Responder
from conclave.transport.request_memory import RequestMemory

T = TypeVar("T")
HOST = "127.0.0.1"
CONNECTIONS_MAX = 64
IDLE_S = 120.0
ARRIVING_BYTES_MAX = 8 << 20
"""Limit of all incomplete requests together; at least twice the largest request."""
TYPES: Mapping[str, str] = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
OPEN = frozenset({"/health", "/metrics", "/livez", "/readyz"})
"""For Prometheus and health checks. Members publish the same without authorisation."""
SANDBOX = "sandbox allow-scripts allow-popups"
"""For pages that a ticket opens. They must not read this page's key."""
ALWAYS: Headers = (
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
)


class HelloQuery(Query, frozen=True):
    """The query of `/hello`. The dashboard's other routes have no query parameters."""

    nonce: str = ""


class Token(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """Body of `POST /session`."""

    token: str


class Path(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """Body of `POST /ticket`."""

    path: Annotated[str, msgspec.Meta(pattern="^/")]


class File(NamedTuple):
    """One file of the page."""

    kind: str
    content: bytes


class Dashboard:
    """One open port.

    Args:
        handlers: for authorised requests, by the first part of the path; "" is for all others.
            Only that one takes query parameters. A handler may raise `ClusterError`.
        body_bytes_max: limit of one request.
    """

    def __init__(
        self, secret: str, handlers: Mapping[str, Handle], body_bytes_max: int, boundary: Boundary
    ) -> None:
        self._boundary = boundary
        self._secret = secret
        self._handlers = handlers
        self._connections: set[BrowserConnection] = set()
        self._limits = Limits(body_bytes_max=body_bytes_max)
        self._request_memory = RequestMemory(
            max(ARRIVING_BYTES_MAX, 2 * self._limits.request_bytes_max)
        )
        self._files: dict[str, File] = {}
        self._server: asyncio.Server | None = None
        self._auth: BrowserAuth
        self.port = 0

    async def open(self, port: int) -> None:
        """Listen on loopback; port 0 = any free one.

        Raises:
            Conflict: another program uses the port.
        """
        loop = asyncio.get_running_loop()
        try:
            self._server = await loop.create_server(self._accept, HOST, port)
        except OSError as error:
            raise Conflict(
                f"the dashboard cannot use port {port}: {error.strerror}",
                hint=Hint(command("dashboard", port=0), " uses any free port"),
            ) from error
        self.port = self._server.sockets[0].getsockname()[1]
        self._auth = BrowserAuth(self.port, self._secret, time.monotonic)
        self._files = read_files()

    def close(self) -> None:
        """Close all connections."""
        if self._server is not None:
            self._server.close()
        for connection in tuple(self._connections):
            connection.leave()

    def invite(self) -> str:
        """The address that authorises one browser."""
        return f"http://{HOST}:{self.port}/#token={self._auth.invite()}"

    def handle(self, request: Request, response: Responder) -> None:
        """Answer one request."""
        response.always = [*ALWAYS, ("content-security-policy", POLICY)]
        try:
            self._route(request, response)
        except ClusterError as error:
            self._boundary.send_error(response, error)

    def _route(self, request: Request, response: Responder) -> None:
        file = self._files.get(request.path)
        if not self._auth.names_this_server(request):
            self._refuse(response, 403, f"this server only serves http://{HOST}:{self.port}/")
        elif file is not None and request.method in ("GET", "HEAD"):
            response.respond(200, [("content-type", file.kind)], file.content)
        elif request.path == "/hello":
            nonce = read_query(request, HelloQuery).nonce[:NONCE_CHARS_MAX]
            send_json(response, 200, {"proof": self._auth.prove(nonce)})
        elif request.path == "/session" and request.method == "POST":
            self._log_in(request, response)
        elif request.path.startswith("/ticket/"):
            self._serve_ticket(request, response)
        elif request.path in OPEN:
            self._forward(request, response)
        elif not self._auth.has_key(request):
            self._refuse(response, 401, "this browser is not authorized")
        elif request.path == "/session":
            read_query(request, Query)
            self._send_key(response)
        elif request.path == "/ticket":
            self._issue_ticket(request, response)
        else:
            self._forward(request, response)

    def _forward(self, request: Request, response: Responder) -> None:
        first = request.path.partition("/")[2].partition("/")[0]
        if first and first in self._handlers:
            read_query(request, Query)
            self._handlers[first](request, response)
        else:
            self._handlers[""](request, response)

    def _refuse(self, response: Responder, status: int, reason: str) -> None:
        """Respond to a request without authorisation."""
        refusal = Forbidden(reason, hint=command("dashboard"))
        self._boundary.send_error(response, refusal, status=status)

    def _log_in(self, request: Request, response: Responder) -> None:
        read_query(request, Query)
        if self._auth.admit(read_body(request, Token).token):
            self._send_key(response)
        else:
            self._refuse(response, 401, "the link was already used, or has expired")

    def _send_key(self, response: Responder) -> None:
        keys = {
            "cluster": self._boundary.cluster,
            "key": self._auth.key,
            "secret": self._auth.secret,
        }
        send_json(response, 200, {**keys, "body_bytes_max": self._limits.body_bytes_max})

    def _issue_ticket(self, request: Request, response: Responder) -> None:
        read_query(request, Query)
        ticket = self._auth.issue(read_body(request, Path).path)
        send_json(response, 200, {"path": f"/ticket/{ticket}"})

    def _serve_ticket(self, request: Request, response: Responder) -> None:
        path = self._auth.redeem(request.path.removeprefix("/ticket/"))
        response.always = [*ALWAYS, ("content-security-policy", SANDBOX)]
        if path is None or request.method != "GET":
            self._refuse(response, 401, "this link has expired; open it from the dashboard again")
        else:
            self._forward(msgspec.structs.replace(request, path=path, target=path), response)

    def _accept(self) -> BrowserConnection:
        return BrowserConnection(self.handle, self._connections, self._limits, self._request_memory)


class BrowserConnection(Http1Protocol):
    """One connection. It is closed when it has been idle for too long, or when there are too many
    and it has been idle longest. So idle connections cannot lock the owner out."""

    def __init__(
        self, handle: Handle, present: set[BrowserConnection], limits: Limits, places: RequestMemory
    ) -> None:
        super().__init__(handle, limits, places)
        self._present = present
        self.heard_at = asyncio.get_running_loop().time()
        """When the browser connected, or last sent data."""
        self._quiet = True
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept the connection if there is room."""
        super().connection_made(transport)
        if len(self._present) >= CONNECTIONS_MAX:
            idle = [connection for connection in self._present if not connection.busy]
            if not idle:
                self._transport.abort()
                return
            min(idle, key=lambda connection: connection.heard_at).leave()
        self._present.add(self)
        self._close_if_idle()

    def data_received(self, data: bytes) -> None:
        """Note the time, and read the data."""
        self._quiet = False
        self.heard_at = asyncio.get_running_loop().time()
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        """Free its place."""
        if self._timer is not None:
            self._timer.cancel()
        self._present.discard(self)
        super().connection_lost(exc)

    def leave(self) -> None:
        """Close the connection at once."""
        self._present.discard(self)
        self._transport.abort()

    def _close_if_idle(self) -> None:
        """Close the connection if nothing has arrived since the last check."""
        if self._timer is not None and self._quiet and not self.busy:
            self._transport.close()
        self._quiet = True
        self._timer = asyncio.get_running_loop().call_later(IDLE_S, self._close_if_idle)


def read_body(request: Request, kind: type[T]) -> T:
    """The body of a POST request. Raises `BadRequest` for another method or another form."""
    if request.method != "POST":
        raise BadRequest(f"{request.path} requires POST")
    return decode(request.body, kind, "the request body")


def read_files() -> dict[str, File]:
    """All files of the page by path; `/` is index.html."""
    page = KEPT.folder("conclave/cluster/dashboard/page") or dict(
        _files(files("conclave.cluster.dashboard").joinpath("page"), "/")
    )
    found = {
        path: File(kind, content)
        for path, content in page.items()
        if (kind := TYPES.get(path[path.rfind(".") :]))
    }
    return {**found, "/": found["/index.html"]}


def _files(folder: Traversable, path: str) -> Iterator[tuple[str, bytes]]:
    for entry in folder.iterdir():
        if entry.is_dir():
            yield from _files(entry, f"{path}{entry.name}/")
        elif entry.is_file():
            yield path + entry.name, entry.read_bytes()
