"""The observer: polls a real etcd, so that the supervisor can treat it like one of its own nodes.

conclave's nodes write a *status page* (figures in shared memory) and *reports* (events such as
"leader.elected"). The observer writes both for an etcd:

    request              when                                 gives
    Maintenance.Status   20 times a second                    the page, and most reports
    /debug/vars          instead, while that needs a user     the same, without alarms and revision
    /health              then also once a second              the alarms
    Cluster.MemberList   at the leader, after new entries     the report "members"
    linearizable read    at a follower, 10 times a second     its contact with the leader
    linearizable read    at the leader, 10 times a second     by difference, their round trip
    /metrics             at the leader, 4 times a second,     its contact with external members,
                         while there are external members     which the supervisor did not start
    /metrics             every 5 seconds                      disk syncs, other round trips, totals,
                                                              a revision for /debug/vars

It runs on the supervisor's event loop and never blocks it. There is no timeout for a paused member
of this machine, because the end of its process ends the connection.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Container
from contextlib import suppress
from dataclasses import dataclass, field, replace
from ssl import SSLContext
from typing import Final, Protocol

import msgspec

from conclave.cluster.engine import figures
from conclave.cluster.engine.totals import Lateness, totals_of
from conclave.cluster.model.errors import USER_NAME_EMPTY
from conclave.node.client.async_connection import AsyncConnection, Endpoint
from conclave.node.client.connection import Address, ClientError, tls_context
from conclave.node.client.http import http_context
from conclave.node.metrics.status_page import NodeStatus as Page
from conclave.node.metrics.status_page import StatusPage
from conclave.node.metrics.totals import Totals
from conclave.node.proto import rpc
from conclave.node.raft.ready import Role
from conclave.transport.errors import ConnectionLost
from conclave.transport.grpc import Status
from conclave.transport.http1_client import Answer, fetch
from conclave.transport.local_socket import is_listening
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.stamp import file_stamp

LOOK_S: Final = 0.05
"""Time between two requests, and so the delay until a new leader is noticed."""
CONTACT_S: Final = 0.1
NOISE_NS: Final = 1_000_000
"""Two reads differ by this much without a reason in the network."""
ETCD_PROBES_PERIOD_NS: Final = 60_000_000_000
"""The period of the round trips from etcd's metrics. etcd probes a peer up to 30 s apart."""
READ_S_MAX: Final = 2.0
METRICS_S: Final = 5.0
REVISION_S: Final = 1.5
"""How long a page shows the revision of the metrics. The supervisor reads it once a second, and
takes it for the present one."""
EXTERNAL_S: Final = 0.25
STOPPING_S: Final = 0.25
ALARMS_S: Final = 1.0
"""During an alarm, etcd logs each request for /health."""
STATUS: Final = "/etcdserverpb.Maintenance/Status"
MEMBER_LIST: Final = "/etcdserverpb.Cluster/MemberList"
RANGE: Final = "/etcdserverpb.KV/Range"
READ: Final = rpc.RangeRequest(key=b"health", count_only=True).SerializeToString()
NOT_PERMITTED: Final = (Status.INVALID_ARGUMENT, Status.PERMISSION_DENIED)
"""A read without a user or without rights. etcd checks that after the leader has confirmed it.
Source: etcd server/etcdserver/v3_server.go (Range)."""


class ReportCallback(Protocol):
    """Receives a report: the name of an event, and its fields."""

    def __call__(self, event: str, **facts: object) -> None: ...


class Outsider(Protocol):
    """Callbacks for a member that others run. They may restart it, or enable authentication."""

    def token(self) -> str:
        """The token for requests; "" = none."""

    async def refused(self, token: str) -> None:
        """Called when the member has refused a request with this token."""

    def answered(self, status: rpc.StatusResponse) -> None:
        """Called with each answer."""

    def started_at(self, process_start: float) -> None:
        """Called with the start time of the process, each time that its metrics are read."""

    def replaced(self) -> None:
        """Called when another process answers at the endpoint."""


class Refused(ConnectionLost):
    """The member has answered with an error."""


class Tls:
    """A context for gRPC, and one for HTTP/1: etcd expects the protocol of the handshake."""

    def __init__(self, files: ClientFiles) -> None:
        self._files = files
        self._stamps = self._file_stamps()
        self._contexts = tls_context(files), http_context(files)

    @property
    def grpc(self) -> SSLContext:
        return self._current()[0]

    @property
    def http(self) -> SSLContext:
        return self._current()[1]

    def _current(self) -> tuple[SSLContext, SSLContext]:
        """Follow renewed files, but keep the contexts while the files are unusable."""
        if (stamps := self._file_stamps()) != self._stamps:
            self._stamps = stamps
            with suppress(ClientError):
                self._contexts = tls_context(self._files), http_context(self._files)
        return self._contexts

    def _file_stamps(self) -> list[tuple[int, int, int]]:
        return [*map(file_stamp, (self._files.cacert, self._files.cert, self._files.key))]


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """One process of etcd."""

    pid: int
    incarnation: int
    """The number of this start of the member."""
    endpoint: str
    page_path: str
    leaving: Callable[[], bool]
    """Whether it was told to stop. etcd 3.5 panics if it is asked for its status after that."""
    clients_served: asyncio.Event
    """Set once clients can connect. The member does not count as serving before."""
    relay: Address | None = None
    """The relay's port for clients, which opens a moment after the member's. It is awaited too."""
    silence_s: float | None = None
    """Reconnect to a member on another machine after this time without an answer: the end of a
    machine or of its network does not end the connection. None = never."""
    outsider: Outsider | None = None
    nodes: Container[int] = ()
    """The IDs of the members that the supervisor has started. All others are external."""
    leader_reads_ns: dict[int, int] = field(default_factory=dict)
    """The duration of the last read at each leader, by its ID. All observers share it."""


class Observer:
    """Observes one process from its start to its end; then `run` is cancelled."""

    def __init__(self, observed: Observed, tell: ReportCallback, tls: Tls | None) -> None:
        """`tell` takes the reports that etcd does not write."""
        self.pid = observed.pid
        self._observed = observed
        self._address = Address.parse(observed.endpoint)
        self._tls = tls
        self._tell = tell
        self._page = StatusPage(observed.page_path)
        self._started_at_ns = time.monotonic_ns()
        self._last: Page | None = None
        self._next_led_term = 0
        """The first term in which this member may be leader."""
        self._campaigned = False
        """Whether it has known no leader since it led."""
        self._followed = asyncio.Event()
        """Set by each status that names another member as the leader."""
        self._syncs: figures.Buckets = {}
        self._trips: dict[str, dict[float, int]] = {}
        self._sync_p99_ns = 0
        self._totals = Totals()
        self._revision, self._revision_until_s = 0, 0.0
        """That of the last metrics, and the time from which it is too old."""
        self._lateness = Lateness()
        self._process_start: float | None = None
        """When the process has started, by its own metrics."""
        self._connected = False
        self._replaced = False
        self._refusal = ""
        self._alarms: list[str] | None = None
        self._alarms_due = 0.0
        self._read_index = 0
        """The member has served a linearizable read since its commit index was this one."""
        self._listed: dict[int, bool] = {}
        """While it leads: ID of each member → whether it is a learner."""
        self._listed_at = 0
        """The applied index when they were last listed."""

    async def run(self) -> None:
        """Send requests until cancelled, or until another process answers."""
        try:
            await self._observed.clients_served.wait()
            relay = self._observed.relay
            while relay is not None and is_listening(relay.host, relay.port) is False:
                await asyncio.sleep(LOOK_S)
            async with asyncio.TaskGroup() as group:
                group.create_task(self._repeat(self._ask_for_status, LOOK_S))
                group.create_task(self._repeat(self._check_contact, 0))
                group.create_task(self._repeat(self._ask_for_metrics, METRICS_S))
                if self._observed.outsider is not None:
                    group.create_task(self._follow_stop())
                else:
                    group.create_task(self._repeat(self._check_external_members, EXTERNAL_S))
                    group.create_task(self._repeat(self._time_leader_reads, CONTACT_S))
        finally:
            self._page.close()

    async def _repeat(self, ask: Callable[[], Awaitable[None]], pause_s: float) -> None:
        while not self._replaced:
            if self._observed.leaving():
                await asyncio.sleep(STOPPING_S)
                continue
            with suppress(OSError, ConnectionLost):
                await ask()
            await asyncio.sleep(pause_s)

    async def _follow_stop(self) -> None:
        """Notice a member that is restarted right after its stop."""
        while not self._replaced:
            await asyncio.sleep(STOPPING_S)
            if self._observed.leaving():
                with suppress(OSError):
                    await self._ask_for_metrics()

    async def _connect(self, token: str = "") -> AsyncConnection:
        address = replace(self._address, secure=self._tls is not None)
        connection = AsyncConnection(
            Endpoint(address, self._tls.grpc if self._tls else None, token)
        )
        async with asyncio.timeout(self._observed.silence_s):
            await connection.connect()
        return connection

    async def _get(self, path: str) -> Answer:
        address, tls = self._address, self._tls.http if self._tls else None
        async with asyncio.timeout(self._observed.silence_s):
            return await fetch(address.host, address.port, "GET", path, tls=tls)

    # The status.

    async def _ask_for_status(self) -> None:
        """Repeat the request on one connection until it is lost."""
        outsider = self._observed.outsider
        if outsider is not None:
            await self._ask_for_metrics()  # they show whether it is still the same process
        token = outsider.token() if outsider else ""
        connection = await self._connect(token)
        try:
            while not (self._replaced or self._observed.leaving()):
                began_ns = time.monotonic_ns()
                async with asyncio.timeout(self._observed.silence_s):
                    status = rpc.StatusResponse.FromString(await _ask(connection, STATUS))
                self._time_status(began_ns)
                self._connected = True
                self._handle_status(status)
                self._take_refusal("")
                if outsider is not None:
                    outsider.answered(status)
                elif status.leader != status.header.member_id:
                    self._listed, self._listed_at = {}, 0
                elif status.raftAppliedIndex != self._listed_at and not self._observed.leaving():
                    self._take_members(await _ask(connection, MEMBER_LIST, also=NOT_PERMITTED))
                    self._listed_at = status.raftAppliedIndex
                await asyncio.sleep(LOOK_S)
        except Refused as refusal:
            needs_user = outsider is None and str(refusal).endswith(USER_NAME_EMPTY)
            is_known = needs_user and not self._observed.leaving() and await self._ask_for_pages()
            self._take_refusal("" if is_known else str(refusal))
            if outsider is not None:
                await outsider.refused(token)
        finally:
            self._connected = False
            connection.drop()

    async def _ask_for_pages(self) -> bool:
        """Take the status from pages that need no user, and return whether it is complete. With
        users, etcd 3.7 refuses Maintenance.Status to the supervisor, which has no password."""
        if time.monotonic() > self._alarms_due:
            health = await self._get("/health?serializable=true")
            self._alarms = figures.alarms_from_health(health.body)
            self._alarms_due = time.monotonic() + ALARMS_S
        learner = self._last is None or bool(self._last.is_learner)
        if learner:  # a voter never becomes a learner
            learner = bool(figures.gauge((await self._get("/metrics")).body, figures.LEARNER))
        began_ns = time.monotonic_ns()
        text = (await self._get("/debug/vars")).body
        self._time_status(began_ns)
        if (status := figures.status_from_variables(text, learner=learner)) is not None:
            status.errors.extend(self._alarms or ())
            # Members are read at different times, so a follower's lag would look like a rollback.
            if status.leader == status.header.member_id and began_ns < self._revision_until_s * 1e9:
                status.header.revision = self._revision
            self._handle_status(status)
        return status is not None and self._alarms is not None

    def _time_status(self, began_ns: int) -> None:
        self._lateness.add(time.monotonic_ns() - began_ns)
        self._page.publish_totals(self._lateness.added_to(self._totals, self._started_at_ns))

    def _take_refusal(self, refusal: str) -> None:
        if refusal != self._refusal:
            self._refusal = refusal
            self._tell("status.refusal", reason=refusal)

    def _take_members(self, answer: bytes) -> None:
        """Report the members if they have changed, because etcdctl can add some."""
        members = rpc.MemberListResponse.FromString(answer).members
        listed = {member.ID: member.isLearner for member in members}
        if listed and listed != self._listed:
            self._listed = listed
            self._tell("members", learners=list(listed.items()))

    def _handle_status(self, answer: rpc.StatusResponse) -> None:
        observed, before = self._observed, self._last
        page = figures.page_of(
            answer,
            pid=observed.pid,
            incarnation=observed.incarnation,
            started_at_ns=self._started_at_ns,
            now_ns=time.monotonic_ns(),
        )
        # After a snapshot from the leader, etcd reports its old applied index until the next entry.
        applied = max(page.applied, min(self._read_index, page.commit))
        page = msgspec.structs.replace(page, sync_p99_ns=self._sync_p99_ns, applied=applied)
        if page.role != Role.LEADER:
            # A member of conclave reports the term in which it campaigns, and may win that term.
            if page.leader or before is None:
                self._next_led_term = page.term + 1
            elif before.role == Role.LEADER:
                self._next_led_term = before.term + 1
        elif page.term < self._next_led_term:
            # It already leads, but reports the new term only after it has applied a write of that
            # term.
            return
        self._last = page
        self._page.publish(page)
        if _is_follower(page):
            self._followed.set()
        self._report_changes(before, page)

    def _report_changes(self, before: Page | None, page: Page) -> None:
        if before is None:
            self._tell("serving")
            self._tell("published")  # an etcd serves after that
        led_term = page.term if page.role == Role.LEADER else 0
        led_term_before = before.term if before is not None and before.role == Role.LEADER else 0
        if before is not None and before.leader and not page.leader:
            self._campaigned = True
            self._tell("raft.campaign", term=page.term, observed=True)
        elif page.leader and not led_term:
            self._campaigned = False  # another member has won
        if led_term and led_term != led_term_before:
            if before is not None and not self._campaigned:  # it was shorter than LOOK_S
                self._tell("raft.campaign", term=led_term, observed=True)
            self._campaigned = False
            self._tell("leader.elected", term=led_term)
        elif led_term_before and not led_term:
            self._tell("raft.stepdown", term=page.term)

    def take_hits(self, fault: int, met: int) -> None:
        """Take the relay's count of how often a fault has acted on this member's links."""
        hits = self._page.hits
        first, hits[fault] = fault not in hits, max(met, hits.get(fault, 0))
        self._page.publish_hits(hits)
        if first:
            self._tell("fault.hit", fault=fault)

    # The contact with the leader.

    async def _check_contact(self) -> None:
        """Repeat a linearizable read on one connection, while the member is a follower.

        The status of a member that is cut off in one direction still names the leader. A read needs
        both directions.
        """
        self._followed.clear()
        await self._followed.wait()
        connection = await self._connect()
        try:
            while (page := self._last) and _is_follower(page) and not self._observed.leaving():
                began_ns = time.monotonic_ns()
                if page.leader in self._observed.leader_reads_ns:
                    self._page.link(page.leader).log_request(began_ns)
                # A stopping etcd waits for open requests, so none may stay open for long.
                async with asyncio.timeout(READ_S_MAX):
                    if page.is_learner:  # it refuses reads, but its /health makes one
                        confirmed = (await self._get("/health?exclude=NOSPACE")).status == 200
                    else:
                        await _ask(connection, RANGE, READ, also=NOT_PERMITTED)
                        confirmed = True
                if confirmed:
                    now_ns, self._read_index = time.monotonic_ns(), page.commit
                    self._page.link(page.leader).record_exchange(now_ns, now_ns - began_ns)
                    self._record_round_trip(page, now_ns, now_ns - began_ns)
                await asyncio.sleep(CONTACT_S)
        finally:
            connection.drop()

    def _record_round_trip(self, before: Page, now_ns: int, read_ns: int) -> None:
        """A follower's read takes a round trip to the leader, plus what a read at the leader takes:
        the wait for a majority. `before` is the page at the start of the read."""
        leader_read_ns = self._observed.leader_reads_ns.get(before.leader)
        if leader_read_ns is None or self._last is None or self._last.term != before.term:
            return
        round_trip_ns = max(read_ns - leader_read_ns, min(read_ns // 2, NOISE_NS))
        self._page.probed(before.leader, now_ns, round_trip_ns)
        self._page.link(before.leader).log_response(now_ns - read_ns, round_trip_ns)

    async def _time_leader_reads(self) -> None:
        """Repeat a linearizable read on one connection, while the member leads."""
        if self._last is None or self._last.role != Role.LEADER:
            return
        connection = await self._connect()
        try:
            while (page := self._last).role == Role.LEADER and not self._observed.leaving():
                began_ns = time.monotonic_ns()
                async with asyncio.timeout(READ_S_MAX):
                    await _ask(connection, RANGE, READ, also=NOT_PERMITTED)
                self._observed.leader_reads_ns[page.member_id] = time.monotonic_ns() - began_ns
                await asyncio.sleep(CONTACT_S)
        finally:
            connection.drop()

    async def _check_external_members(self) -> None:
        """Record contact with each external member whose byte count at the leader keeps growing.

        A member that does not hear the leader sends only an occasional request for votes.
        """
        looks: deque[dict[int, float]] = deque(maxlen=3)
        while external := [each for each in self._listed if each not in self._observed.nodes]:
            looks.append(figures.received_bytes((await self._get("/metrics")).body))
            for member in external:
                if len({look.get(member) for look in looks}) == looks.maxlen:
                    self._page.link(member).record_heard(time.monotonic_ns())
            await asyncio.sleep(EXTERNAL_S)

    # The metrics.

    async def _ask_for_metrics(self) -> None:
        text = (await self._get("/metrics")).body
        self._take_start(figures.gauge(text, figures.STARTED))
        self._revision = int(figures.gauge(text, figures.REVISION) or 0)
        self._revision_until_s = time.monotonic() + REVISION_S
        self._totals = totals_of(text, time.monotonic_ns())
        with suppress(ValueError):  # another release may have another format
            self._take_syncs(figures.buckets(text, figures.SYNCS).get("", {}))
            self._take_round_trips(figures.buckets(text, figures.ROUND_TRIPS))

    def _take_start(self, start: float | None) -> None:
        """Detect a new process by a new start time. While the connection lasts, a new start time
        only shows that the machine's clock was set."""
        outsider, before = self._observed.outsider, self._process_start
        if outsider is None or start is None or self._replaced:
            return
        self._process_start = start
        outsider.started_at(start)
        if before not in (None, start) and not self._connected:
            self._replaced = True
            outsider.replaced()

    def _take_syncs(self, now: dict[float, int]) -> None:
        """Update the disk sync times. Without new syncs, the old values stay."""
        counted = figures.since(self._syncs, now)
        if counted:
            self._syncs = now
            self._sync_p99_ns = figures.percentile_ns(counted, 0.99)

    def _take_round_trips(self, now: dict[str, dict[float, int]]) -> None:
        """Record etcd's own probes for the links to members that the supervisor has not started."""
        for peer, counts in now.items():
            if int(peer, 16) in self._observed.nodes:
                continue
            link = self._page.link(int(peer, 16))
            for bound, count in figures.since(self._trips.get(peer, {}), counts).items():
                round_trip_ns = figures.middle_ns(bound, counts)
                for _ in range(count):
                    link.record_probe(time.monotonic_ns(), round_trip_ns, ETCD_PROBES_PERIOD_NS)
        self._trips = now


def _is_follower(page: Page) -> bool:
    return page.leader != 0 and page.role != Role.LEADER


async def _ask(
    connection: AsyncConnection, path: str, request: bytes = b"", also: Container[int] = ()
) -> bytes:
    """The response to a call. It is empty if the call fails with a status in `also`.

    Raises:
        Refused: it fails with another status.
        ConnectionLost: the connection ended first.
    """
    result = await connection.request(path, request)
    if result.status is None:
        raise ConnectionLost
    if result.message is None and result.status not in also:
        raise Refused(result.error)
    return result.message or b""
