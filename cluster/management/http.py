"""The supervisor's management socket: HTTP/1.1 and JSON, for this user and root only.

    GET  /v1/status  /v1/nodes/{n}  /v1/nodes/{n}/log  /v1/faults  /v1/history  /v1/trend?since_ms=
    GET  /v1/leader  /v1/actions  /v1/summary  /v1/events?since=&follow=&status_ms=&summary=
    GET  /health?heartbeat_max_ms=&strict=  /metrics  /livez  /readyz
    POST /v1/rpc     {"id", "method", "params", "deadline_ms"} → {"id", "ok", "result" | "error"}

The socket has mode 0600 in a directory of mode 0700. In addition, the kernel is asked for the user
of each connection, because modes can be changed and descriptors can be passed on. `transport.http1`
reads and writes the connections, and `boundary` the documents. This module routes requests.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import traceback
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import msgspec

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.event import EventLog
from conclave.cluster.host.installation import HINT, OWN
from conclave.cluster.host.ownership import peer_uid
from conclave.cluster.host.refusal import with_limit
from conclave.cluster.management.boundary import (
    Boundary,
    Query,
    decode,
    encode_line,
    read_query,
    send_json,
)
from conclave.cluster.methods.method import Count, Milliseconds, Period
from conclave.cluster.model.document import (
    EVENT_SNAPSHOT,
    ActionsDocument,
    Event,
    HealthDocument,
    HistoryDocument,
    StatusDocument,
    faults_document,
)
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode, WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.request_id import request_id
from conclave.cluster.model.summary import SummaryDocument
from conclave.cluster.operations.caller import command_context, sending_progress
from conclave.transport.http1 import Http1Protocol, Request, Responder

LINES_TYPE = ("content-type", "application/x-ndjson")
TEXT_TYPE = ("content-type", "text/plain; charset=utf-8")
METRICS_TYPE = ("content-type", "text/plain; version=0.0.4; charset=utf-8")
NODE_PATH = re.compile(r"/v1/nodes/(?P<name>[^/]*)(?P<rest>.*)")
DEADLINE_MS = 60_000
BACKLOG_EVENTS_MAX = 10_000
SNAPSHOT_MS_MIN = 100
FORBIDDEN = b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"


class Envelope(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """One call of a command."""

    method: str
    id: int | str = 0
    params: dict[str, Any] | None = None
    deadline_ms: Milliseconds | None = None
    login: tuple[str, str] | None = None


class HealthQuery(Query, frozen=True):
    """The query of `/health`. With any parameter, the route runs the method `health`."""

    heartbeat_max_ms: Period | msgspec.UnsetType = msgspec.UNSET
    strict: bool | msgspec.UnsetType = msgspec.UNSET


class EventsQuery(Query, frozen=True):
    """The query of `/v1/events`."""

    since: Count = 0
    follow: bool = False
    status_ms: Milliseconds = 0
    summary: bool = False


class TrendQuery(Query, frozen=True):
    """The query of `/v1/trend`."""

    since_ms: Count = 0


QUERIES: Mapping[str, type[Query]] = {
    "/health": HealthQuery,
    "/v1/events": EventsQuery,
    "/v1/trend": TrendQuery,
}
"""The other routes have no query parameters."""


class ClusterApi(Protocol):
    """The functions behind the socket."""

    events: EventLog

    def status(self) -> StatusDocument:
        """The status document."""

    def actions(self, status: StatusDocument) -> ActionsDocument:
        """The permitted actions at the moment of a status."""

    def summary(self, status: StatusDocument) -> SummaryDocument:
        """The summary at the moment of a status."""

    def health(self) -> HealthDocument:
        """The health document."""

    def history(self) -> HistoryDocument:
        """The history of leaders."""

    def log_end(self, node: str) -> bytes:
        """The last lines of a node's log."""

    def trend(self, since_ms: int) -> bytes:
        """Samples of the last minutes after a moment, one JSON document per line."""

    def metrics(self) -> bytes:
        """Prometheus text."""

    def alive(self) -> bool:
        """Whether the event loop runs (it answers) and the zygote exists."""

    async def call(self, method: str, params: Mapping[str, Any]) -> Mapping[str, Any]:
        """Run a command.

        Raises:
            ClusterError: as the command says.
        """


class ManagementSocket:
    """Routes requests to a `ClusterApi`."""

    def __init__(self, api: ClusterApi, boundary: Boundary) -> None:
        self._api = api
        self._boundary = boundary
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._streams: set[Stream] = set()
        # Each of these gets the query of its route.
        self._gets: dict[str, Callable[[Any, Responder], None]] = {
            "/v1/status": lambda _, response: send_json(response, 200, self._api.status()),
            "/v1/leader": self._leader,
            "/v1/actions": lambda _, response: send_json(
                response, 200, self._api.actions(self._api.status())
            ),
            "/v1/summary": lambda _, response: send_json(
                response, 200, self._api.summary(self._api.status())
            ),
            "/v1/faults": self._faults,
            "/v1/history": lambda _, response: send_json(response, 200, self._api.history()),
            "/v1/events": self._events,
            "/v1/trend": self._trend,
            "/metrics": lambda _, response: response.respond(
                200, [METRICS_TYPE], self._api.metrics()
            ),
            "/health": self._health,
            "/livez": lambda _, response: send_check(response, self._api.alive()),
            "/readyz": lambda _, response: send_check(
                response, self._api.status()["state"] == "READY"
            ),
        }
        self._node_gets: dict[str, Callable[[str, Responder], None]] = {
            "": lambda name, response: send_json(response, 200, self._node(name)),
            "/log": self._log,
        }

    async def listen(self, path: Path) -> None:
        """Listen at a path that must not exist. There may be several."""
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        listener.bind(str(path))
        path.chmod(0o600)
        loop = asyncio.get_running_loop()
        server = await loop.create_unix_server(
            lambda: OwnUserProtocol(self.handle, os.getuid()), sock=listener
        )
        self._servers.append(server)

    async def close(self) -> None:
        """Refuse new connections, end the event streams, and let running commands answer."""
        for server in self._servers:
            server.close()
        for stream in tuple(self._streams):
            stream.end()
        current = asyncio.current_task()
        pending = [task for task in self._tasks if task is not current]
        if pending:
            await asyncio.wait(pending, timeout=1.0)

    def handle(self, request: Request, response: Responder) -> None:
        """Answer one request. Every error becomes a JSON document."""
        try:
            self._route(request, response)
        except ClusterError as error:
            self._boundary.send_error(response, error)
        except Exception as error:  # a failed read changes no state, so the supervisor goes on
            self._boundary.send_error(response, unexpected_error(request.path, error))

    def _route(self, request: Request, response: Responder) -> None:
        if request.path == "/v1/rpc":
            if request.method != "POST":
                raise BadRequest("/v1/rpc requires POST")
            read_query(request, Query)
            self._rpc(request, response)
        elif request.method not in ("GET", "HEAD"):
            raise BadRequest(f"{request.path} requires GET")
        elif request.path in self._gets:
            query = read_query(request, QUERIES.get(request.path, Query))
            self._gets[request.path](query, response)
        elif (found := NODE_PATH.fullmatch(request.path)) and found["rest"] in self._node_gets:
            read_query(request, Query)
            self._node_gets[found["rest"]](found["name"], response)
        else:
            of_node = [f"/v1/nodes/{{name}}{rest}" for rest in self._node_gets]
            paths = sorted([*self._gets, *of_node, "/v1/rpc"])
            error = BadRequest(f"no such path: {request.path}", data={"paths": paths})
            self._boundary.send_error(response, error, status=404)

    def _log(self, name: str, response: Responder) -> None:
        self._node(name)
        response.respond(200, [TEXT_TYPE], self._api.log_end(name))

    def _node(self, name: str) -> Mapping[str, Any]:
        nodes = self._api.status()["nodes"]
        for node in nodes:
            if node["name"] == name:
                return node
        names = [node["name"] for node in nodes]
        data = {"selector": name, "nodes": names}
        raise NoSuchNode(f"node {name!r} not found", hint=command("status"), data=data)

    def _rpc(self, request: Request, response: Responder) -> None:
        envelope = decode(request.body, Envelope, "the request")
        context = command_context(request, response, envelope.login)
        running = self._run(envelope, response, request.headers.get("progress", ""))
        self._keep(asyncio.create_task(running, context=context), response)

    def _keep(self, task: asyncio.Task[None], response: Responder) -> None:
        """Keep the task of a request until it ends, or its client disconnects."""
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        response.on_disconnect = lambda: _cancel(task)

    async def _run(self, envelope: Envelope, response: Responder, progress: str) -> None:
        """`progress` is the header with which a client asks for reports."""
        deadline = Deadline.of(envelope.deadline_ms, DEADLINE_MS)
        deadline.fixed &= progress != "extend"
        fail = partial(self._boundary.send_error, response, id=envelope.id, ok=False)
        try:
            with (
                sending_progress(response) if progress in ("report", "extend") else nullcontext(),
                request_id(envelope.id if isinstance(envelope.id, str) else ""),
            ):
                async with deadline.enforced():
                    result = await self._api.call(envelope.method, envelope.params or {})
        except TimeoutError:
            fail(WaitTimeout(f"{envelope.method}: {deadline.expiry}"))
        except ClusterError as error:
            fail(error)
        except (OSError, ImportError) as error:  # mostly a full disk; nothing is inconsistent
            fail(unexpected_error(envelope.method, error))
        except Exception as error:
            # The command may be half done, so the supervisor ends after the answer.
            fail(unexpected_error(envelope.method, error))
            raise
        else:
            send_json(response, 200, {"id": envelope.id, "ok": True, "result": result})

    def _leader(self, _: Query, response: Responder) -> None:
        self._get_by_call("leader", {}, response, lambda found: send_json(response, 200, found))

    def _health(self, query: HealthQuery, response: Responder) -> None:
        def send(health: Mapping[str, Any]) -> None:
            send_json(response, 200 if health["state"] == "healthy" else 503, health)

        if params := msgspec.to_builtins(query):
            self._get_by_call("health", params, response, send)
        else:
            send(self._api.health())

    def _get_by_call(
        self,
        method: str,
        params: Mapping[str, Any],
        response: Responder,
        send: Callable[[Mapping[str, Any]], None],
    ) -> None:
        """Respond to a GET with the result of a command, which may have to wait."""

        async def run() -> None:
            try:
                send(await self._api.call(method, params))
            except ClusterError as error:
                self._boundary.send_error(response, error)
            except Exception as error:  # as in `handle`
                self._boundary.send_error(response, unexpected_error(method, error))

        self._keep(asyncio.create_task(run()), response)

    def _faults(self, _: Query, response: Responder) -> None:
        status = self._api.status()
        send_json(response, 200, faults_document(status["faults"], status["uptime_ms"]))

    def _trend(self, query: TrendQuery, response: Responder) -> None:
        response.respond(200, [LINES_TYPE], self._api.trend(query.since_ms))

    def _events(self, query: EventsQuery, response: Responder) -> None:
        if not query.follow:
            lines = b"".join(encode_line(event) for event in self._api.events.since(query.since))
            response.start(200, [LINES_TYPE])
            response.write(lines)
            response.end()
            return
        stream = Stream(response, partial(self._snapshot, query), self._streams.discard)
        self._streams.add(stream)
        stream.begin(self._api.events, query.since, query.status_ms)

    def _snapshot(self, query: EventsQuery) -> Event:
        status = self._api.status()  # first, because it may record a change of the health
        seq, actions = self._api.events.seq, self._api.actions(status)
        summary = {"summary": self._api.summary(status)} if query.summary else {}
        return {"type": EVENT_SNAPSHOT, "seq": seq, "status": status, "actions": actions, **summary}


class Stream:
    """One client that follows the events.

    A client that reads too slowly is disconnected when its backlog is full. It can continue after
    the last `seq` that it has received.
    """

    def __init__(
        self, response: Responder, snapshot: Callable[[], Event], on_end: Callable[[Stream], None]
    ) -> None:
        self._response = response
        self._snapshot = snapshot
        self._on_end = on_end
        self._timer: asyncio.TimerHandle | None = None
        self._unfollow: Callable[[], None] = lambda: None
        self._backlog: list[bytes] = []
        self._blocked = False

    def begin(self, events: EventLog, since: int, every_ms: int) -> None:
        """Send a snapshot, then the events after `since` (0 = none), then new events. `every_ms`
        repeats the snapshot (0 = never)."""
        first = encode_line(self._snapshot())  # an error here can still be answered
        self._response.on_disconnect = self._on_disconnect
        self._response.on_drain = self._on_drain
        self._response.start(200, [LINES_TYPE])
        self._send(first)
        if every_ms:
            self._schedule_snapshot(max(every_ms, SNAPSHOT_MS_MIN) / 1e3)
        for event in events.since(since) if since else ():
            self._send(encode_line(event))
        self._unfollow = events.follow(lambda event: self._send(encode_line(event)))

    def end(self) -> None:
        self._on_disconnect()
        if not self._blocked:
            self._response.end()

    def _schedule_snapshot(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(seconds, self._send_snapshot, seconds)

    def _send_snapshot(self, seconds: float) -> None:
        if not self._blocked:  # a slow client needs no more snapshots
            self._send(encode_line(self._snapshot()))
        self._schedule_snapshot(seconds)

    def _send(self, line: bytes) -> None:
        if not self._blocked:
            self._blocked = not self._response.write(line)
        elif len(self._backlog) < BACKLOG_EVENTS_MAX:
            self._backlog.append(line)
        else:
            self._backlog.clear()
            self._on_disconnect()
            self._response.end()  # after what it has not read yet

    def _on_drain(self) -> None:
        self._blocked = False
        backlog, self._backlog = self._backlog, []
        if backlog:
            self._blocked = not self._response.write(b"".join(backlog))

    def _on_disconnect(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._unfollow()
        self._on_end(self)


class OwnUserProtocol(Http1Protocol):
    """HTTP for one user and root."""

    def __init__(self, handle: Callable[[Request, Responder], None], uid: int) -> None:
        super().__init__(handle)
        self._allowed = {uid, 0}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Check the user of the connection. Others get a refusal, and nothing that they send is
        read."""
        peer: socket.socket = transport.get_extra_info("socket")
        if peer_uid(peer) in self._allowed:
            super().connection_made(transport)
            return
        assert isinstance(transport, asyncio.Transport)
        transport.set_protocol(asyncio.Protocol())
        transport.write(FORBIDDEN)
        transport.close()


def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()


def unexpected_error(what: str, error: Exception) -> ClusterError:
    """The answer to a request that failed because of the system or a defect."""
    if isinstance(error, OSError):
        where = f": {error.filename}" if error.filename else ""
        reason = with_limit(error.strerror or str(error))
        return ClusterError(f"{what}: {reason}{where}", hint=command("doctor"))
    traceback.print_exception(error)
    if isinstance(error, ImportError):
        return ClusterError(f"{what}: {OWN.change() or error}", hint=HINT)
    return ClusterError(
        f"{what}: the supervisor failed: {type(error).__name__}: {error}",
        hint=Hint(command("logs", "supervisor"), ", for the traceback"),
        data={"cause": "this is a bug in conclave, not a problem with your command"},
    )


def send_check(response: Responder, well: bool) -> None:
    """Answer /livez or /readyz in the form that etcd uses."""
    response.respond(200 if well else 503, [TEXT_TYPE], b"ok\n" if well else b"not ok\n")
