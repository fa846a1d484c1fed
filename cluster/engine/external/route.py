"""Polls one endpoint of an external etcd. No request changes anything.

    request                    when                     shows
    Maintenance.Status         every 0.6 s              leader, log, alarms, the delay of the link
    linearizable MemberList    after each status        contact with a majority, and the members
    /metrics                   every 5 s, or 1.7 s      see `metrics`
    a TLS handshake            every minute             the certificate, which may be renewed

The member list needs no permission for any key. A learner refuses it, but its /health makes a read.
If etcd refuses the status, /debug/vars replaces it, and /health shows the alarms: early releases of
3.6 report the status only to root, and no login works without a quorum.
"""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from google.protobuf.message import DecodeError

from conclave.cluster.engine import figures
from conclave.cluster.engine.external import latency
from conclave.cluster.engine.external.evidence import NEVER, Evidence, Member, Read
from conclave.cluster.engine.external.login import Login
from conclave.cluster.engine.external.metrics import Scraper
from conclave.cluster.engine.external.pages import TIMEOUT_S, Pages
from conclave.cluster.engine.external.verdict import patience_s
from conclave.cluster.engine.observer import MEMBER_LIST, STATUS, Tls
from conclave.cluster.model.errors import USER_NAME_EMPTY
from conclave.node.client.async_connection import AsyncConnection, CallResult, Endpoint
from conclave.node.client.connection import Address, describe_error
from conclave.node.proto import rpc

POLL_S: Final = 0.6
"""With the metrics, a member gets at most five requests a second."""
FOREIGN_S: Final = 10.0
ALARMS_S: Final = 3.0
CERTIFICATE_S: Final = 60.0
LOGIN_PAUSES_S: Final = (2.0, 60.0)
"""The first and the longest pause between two logins that do not help."""
ATTEMPTS: Final = 3
FIRST_TIMEOUT_S: Final = 2.0
BALANCED_S: Final = 60.0
LINEARIZABLE: Final = rpc.MemberListRequest(linearizable=True).SerializeToString()
NEEDS_LOGIN: Final = (USER_NAME_EMPTY, "invalid auth token", "revision of auth store is old")
NEEDS_USER: Final = (*NEEDS_LOGIN, "permission denied")
"""etcd checks the user after a majority has confirmed a read.
Source: etcd server/etcdserver/server.go (MemberList)."""


class Foreign(ConnectionError):
    """The endpoint responds, but not as a member of this cluster that can be observed."""


@dataclass(frozen=True, slots=True)
class Shared:
    """What all routes to a cluster have in common."""

    evidence: Evidence
    login: Login
    tls: Tls
    on_news: Callable[[], None]


class Route:
    """One endpoint, and the member that it leads to."""

    def __init__(self, endpoint: str, shared: Shared, *, is_given: bool) -> None:
        """`is_given`: the user has named the endpoint. Any other gets the password only after it
        has responded as a member."""
        self.endpoint = endpoint
        self.is_given = is_given
        self.member_id = 0
        """The member that has responded last."""
        self.error: OSError | None = None
        """Why the last poll has failed."""
        self.delay_s = 0.0
        self.answered_s = NEVER
        self.certificate = b""
        """The one that the endpoint has presented last, as DER."""
        self._certificate_s = NEVER
        self._failures = 0
        self._shared = shared
        self._evidence = shared.evidence
        self._address = Address.parse(endpoint)
        self._pages = Pages(endpoint, shared.tls)
        self._learner_pages = Pages(endpoint, shared.tls)
        self.scraper = Scraper(endpoint, shared.tls, shared.evidence)
        self._statuses_s: deque[float] = deque(maxlen=10)
        self._responder = 0
        """The member that has responded last on this connection."""
        self._balanced_s = NEVER
        self._token = ""
        self._login_due_s, self._login_pause_s = NEVER, LOGIN_PAUSES_S[0]
        self._refusal = ""
        """Why the member refuses the status on this connection."""
        self._alarms: list[str] | None = None
        self._alarms_s = NEVER
        self._tasks: dict[str, asyncio.Task[None]] = {}
        """The work beside the requests for the status."""

    def responds(self, now_s: float) -> bool:
        limit_s = patience_s(self.delay_s, self.is_balanced(now_s))
        return self.error is None and now_s - self.answered_s < limit_s

    def is_balanced(self, now_s: float) -> bool:
        """Whether a load balancer chooses a member for each request."""
        return now_s - self._balanced_s < BALANCED_S

    @property
    def problem(self) -> str:
        """Why the endpoint does not respond."""
        error = self.error
        if error is None or isinstance(error, TimeoutError):
            return f"{self.endpoint}: timed out"
        is_system = not isinstance(error, ssl.SSLError) and (error.errno or 0) > 0
        text = os.strerror(error.errno or 0).lower() if is_system else describe_error(error)
        return f"{self.endpoint}: {text or 'the connection was closed'}"

    @property
    def has_failed(self) -> bool:
        """Whether another attempt is unlikely to help."""
        return isinstance(self.error, Foreign) or self._failures >= ATTEMPTS

    async def run(self) -> None:
        """Poll until cancelled."""
        self._token = self._shared.login.token
        try:
            while True:
                began_s = time.monotonic()
                try:
                    await self._use_connection()
                except DecodeError:
                    await self._fail(Foreign("it is not etcd"))
                except OSError as error:
                    if not isinstance(error, TimeoutError):
                        self._cancel("metrics")
                    # A load balancer closes connections that work, and may choose a failed member.
                    now_s = time.monotonic()
                    has_worked = self.answered_s > began_s + POLL_S or self.is_balanced(now_s)
                    if has_worked and self.responds(now_s) and not isinstance(error, Foreign):
                        await asyncio.sleep(began_s + POLL_S / 2 - now_s)
                    else:
                        await self._fail(error)
        finally:
            self._cancel(*self._tasks)

    async def _fail(self, error: OSError) -> None:
        self.error, self._failures = error, min(self._failures + 1, ATTEMPTS)
        self._shared.on_news()
        await asyncio.sleep(FOREIGN_S if isinstance(error, Foreign) else POLL_S)

    def _timeout_s(self) -> float:
        """Short at first, because the next attempt may reach another member. It grows with each
        failure, because the link may be slow."""
        first_s = POLL_S if self.is_balanced(time.monotonic()) else FIRST_TIMEOUT_S
        return first_s + 4 * self.delay_s + self._failures

    def _begin(self, name: str, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start a task, unless the last one of this name still runs."""
        if (task := self._tasks.get(name)) is None or task.done():
            if task is not None:
                self._tasks.pop(name).result()
            self._tasks[name] = asyncio.create_task(work())

    def _cancel(self, *names: str) -> None:
        for task in filter(None, (self._tasks.pop(name, None) for name in names)):
            if not task.cancel():
                task.exception()  # it is about a connection that is given up

    def _place(self) -> Endpoint:
        context = self._shared.tls.grpc if self._address.secure else None
        return Endpoint(self._address, context, self._token)

    async def _use_connection(self) -> None:
        """Poll until the token changes, or the reads fail. A load balancer may then choose a
        member that is not cut off."""
        place, began_s = self._place(), time.monotonic()
        connection = AsyncConnection(place)
        self._responder, self._refusal = 0, ""
        try:
            async with asyncio.timeout(self._timeout_s()):
                await connection.connect()
            self.certificate, self._certificate_s = connection.peer_certificate, began_s
            while place.token == self._token:
                if self.certificate and time.monotonic() - self._certificate_s > CERTIFICATE_S:
                    self._begin("certificate", self._read_certificate)
                due_s = time.monotonic() + POLL_S
                member = await self._poll(connection)
                await asyncio.sleep(due_s - time.monotonic())
                if self._are_reads_stuck(member, began_s):
                    return
        except PermissionError:
            if "login" in self._tasks:
                await asyncio.wait([self._tasks["login"]])
            if place.token == self._token:
                raise
        finally:
            self._cancel("read")
            connection.drop()
            self._pages.close()
            self._learner_pages.close()

    async def _read_certificate(self) -> None:
        """The connection of the polls keeps the certificate with which it began."""
        connection, self._certificate_s = AsyncConnection(self._place()), time.monotonic()
        try:
            with suppress(OSError):
                async with asyncio.timeout(self._timeout_s()):
                    await connection.connect()
                self.certificate = connection.peer_certificate or self.certificate
        finally:
            connection.drop()

    def _are_reads_stuck(self, member: Member, began_s: float) -> bool:
        now_s = time.monotonic()
        if self.is_balanced(now_s):
            return "read" in self._tasks and not self._tasks["read"].done()
        read_s = max(began_s, member.reads[-1].ended_s if member.reads else NEVER)
        return now_s - read_s > TIMEOUT_S + 4 * self.delay_s

    async def _poll(self, connection: AsyncConnection) -> Member:
        if not self._shared.login.is_settled and self.is_given:
            self._begin("login", self._log_in)
        sent_s = time.monotonic()
        async with asyncio.timeout(self._timeout_s()):
            status = await self._status(connection)
            self._statuses_s.append(time.monotonic() - sent_s)
            member = await self._identify(connection, status)
        self.delay_s = member.delay_s = latency.delay_s(self._statuses_s)
        self.member_id, self.error, self.answered_s = member.id, None, time.monotonic()
        self._failures, member.fastest_s = 0, min(self._statuses_s)
        member.status, member.status_s = status, sent_s
        member.lateness.add(round(self._statuses_s[-1] * 1e9))
        member.refusal = self._refusal if self._alarms is None else ""
        self._shared.on_news()
        if not self._shared.login.is_settled:
            self._begin("login", self._log_in)
        self._begin("metrics", self.scraper.run)
        if status.leader:
            self._begin("read", lambda: self._read(connection, member, status))
            # The next status waits, because a slow link may pass one response at a time.
            await asyncio.wait([self._tasks["read"]], timeout=POLL_S + 2 * self.delay_s)
        return member

    async def _call(self, connection: AsyncConnection, path: str, request: bytes) -> CallResult:
        result = await connection.request(path, request)
        if result.status is None:
            missing = "a client certificate" if self._address.secure else "https://"
            advice = "" if self.member_id else f"; it may require {missing}"
            raise ConnectionError(f"the connection was closed{advice}")
        if result.error.endswith(NEEDS_LOGIN) and self._shared.login.user:
            self._begin("login", self._log_in)
        elif result.message is not None:
            self._login_pause_s = LOGIN_PAUSES_S[0]
        return result

    async def _log_in(self) -> None:
        login, now_s = self._shared.login, time.monotonic()
        is_members = any(each.endpoint == self.endpoint for each in self._evidence.members.values())
        if login.token != self._token:
            self._token = login.token
        elif (self.is_given or is_members) and now_s >= self._login_due_s:
            self._login_due_s = now_s + self._login_pause_s
            self._login_pause_s = min(2 * self._login_pause_s, LOGIN_PAUSES_S[1])
            self._token = await login.renew(self._login_place())
            self._shared.on_news()

    def _login_place(self) -> Endpoint:
        """A learner issues no token, but accepts that of a voter."""
        members, place = self._evidence.members, self._place()
        voters = [each.endpoint for each in members.values() if each.responds and not each.learner]
        if voters and self.member_id in members and members[self.member_id].learner:
            return replace(place, address=Address.parse(voters[0]))
        return place

    async def _status(self, connection: AsyncConnection) -> rpc.StatusResponse:
        if not self._refusal:
            result = await self._call(connection, STATUS, b"")
            if result.message is not None:
                return rpc.StatusResponse.FromString(result.message)
            if not result.error.endswith(NEEDS_USER):
                raise ConnectionError(result.error)
            self._refusal = result.error
        with suppress(ConnectionError):
            page = await self._pages.get("/debug/vars")
            if (status := figures.status_from_variables(page.body, learner=False)) is not None:
                if time.monotonic() - self._alarms_s > ALARMS_S:
                    page = await self._pages.get("/health?serializable=true")
                    self._alarms = figures.alarms_from_health(page.body)
                    self._alarms_s = time.monotonic()
                status.errors.extend(self._alarms or ())
                return status
        raise PermissionError(self._refusal)

    async def _identify(self, connection: AsyncConnection, status: rpc.StatusResponse) -> Member:
        """The member that a status is from. The first response decides which cluster this is."""
        evidence, header = self._evidence, status.header
        if status.version.startswith(("3.0.", "3.1.", "3.2.", "3.3.", "3.4.")):
            raise Foreign(f"it runs etcd {status.version}, and 3.5 or later is required")
        self._check_cluster(header)
        if header.member_id not in evidence.members:
            await self._list_members(connection)
        if header.member_id not in evidence.members:
            raise Foreign(f"its member {header.member_id:x} is not in the cluster's member list")
        self._note_responder(header.member_id)
        return evidence.members[header.member_id]

    async def _list_members(self, connection: AsyncConnection) -> None:
        """Take the member's own list, which needs no quorum, unless other members respond."""
        evidence, sent_s = self._evidence, time.monotonic()
        result = await self._call(connection, MEMBER_LIST, b"")
        if result.message is None:
            kind = PermissionError if result.error.endswith(NEEDS_USER) else ConnectionError
            raise kind(result.error)
        listed = rpc.MemberListResponse.FromString(result.message)
        if not listed.header.cluster_id:
            raise Foreign("it is a gRPC proxy, which hides the members")
        self._check_cluster(listed.header)
        if all(sent_s - each.status_s > TIMEOUT_S for each in evidence.members.values()):
            evidence.cluster_id = listed.header.cluster_id
            evidence.take_members(listed.members, sent_s, time.monotonic())

    def _check_cluster(self, header: rpc.ResponseHeader) -> None:
        own, found = self._evidence.cluster_id, header.cluster_id
        if own and found and own != found:
            raise Foreign(f"it belongs to a different cluster, {found:x} instead of {own:x}")

    def _note_responder(self, member_id: int) -> None:
        if self._responder not in (0, member_id):
            self._balanced_s = time.monotonic()
        self._responder = member_id

    async def _read(
        self, connection: AsyncConnection, member: Member, status: rpc.StatusResponse
    ) -> None:
        evidence, sent_s, leader = self._evidence, time.monotonic(), status.leader
        if member.learner:
            if (has_read := await self._learner_reads()) is False:
                return
            leader = leader if has_read else 0
        elif (result := await self._call(connection, MEMBER_LIST, LINEARIZABLE)).message:
            listed = rpc.MemberListResponse.FromString(result.message)
            self._check_cluster(listed.header)
            self._note_responder(listed.header.member_id)
            evidence.take_members(listed.members, sent_s, time.monotonic())
            member = evidence.members.get(listed.header.member_id, member)
            if listed.header.raft_term != status.raftTerm:
                leader = 0  # an election has happened since the status
        elif not result.error.endswith(NEEDS_USER):
            return
        now_s = time.monotonic()
        read = Read(
            sent_s, now_s, leader, latency.wait_s(now_s - sent_s, self.delay_s), status.raftIndex
        )
        evidence.take_read(member, read, status.raftTerm)
        self._shared.on_news()

    async def _learner_reads(self) -> bool | None:
        """None = its port serves no HTTP. Only its lag can then show that it is cut off."""
        try:
            page = await self._learner_pages.get("/health?exclude=NOSPACE")
        except OSError as error:
            return False if isinstance(error, TimeoutError) else None
        return {200: True, 503: False}.get(page.status)
