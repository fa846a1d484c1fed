"""The observer: polls a real etcd, so that the supervisor can treat it like one of its own nodes.

conclave's nodes write a *status page* (figures in shared memory) and *reports* (events such as
"leader.elected"). The observer writes both for an etcd:

    request              when                                 gives
    the status           20 times a second                    the page, and most reports
    the members          at the leader, after new entries     the report "members"
    a linearizable read  at a follower, 10 times a second     its contact with the leader
    a linearizable read  at the leader, 10 times a second     by difference, their round trip
    the metrics          at the leader, 4 times a second,     its contact with external members,
                         while there are external members     which the supervisor did not start
    the metrics          every 5 seconds                      disk syncs, other round trips, totals,
                                                              a revision if the status has none

`cluster.observe` has the requests.

It runs on the supervisor's event loop and never blocks it. There is no timeout for a paused member
of this machine, because the end of its process ends the connection.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Container, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from math import inf
from typing import Final, Protocol, TypeVar

import msgspec

from conclave.cluster.engine.figures import Lateness, status_of, totals_of
from conclave.cluster.observe.errors import NeedsUser, Refused
from conclave.cluster.observe.login import Session
from conclave.cluster.observe.metrics import Metrics
from conclave.cluster.observe.observation import MemberList, Observation
from conclave.cluster.observe.prometheus import load_parser
from conclave.cluster.observe.rates import added, middle_ns, percentile_ns
from conclave.cluster.observe.reader import Reader
from conclave.cluster.observe.tls import Tls
from conclave.node.client.connection import Address
from conclave.node.metrics.status_page import NodeStatus as Page
from conclave.node.metrics.status_page import StatusPage
from conclave.node.metrics.totals import Totals
from conclave.node.raft.ready import Role
from conclave.transport.local_socket import is_listening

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
REFUSED_S: Final = 0.2
"""The pause after a refusal that no login has resolved. Each attempt also reads the metrics."""
ALARMS_S: Final = 1.0
"""The time between two readings of the alarms, while etcd refuses the status."""
T = TypeVar("T")


class ReportCallback(Protocol):
    """Receives a report: the name of an event, and its fields."""

    def __call__(self, event: str, **facts: object) -> None: ...


class Outsider(Protocol):
    """Callbacks for a member that others run. They may restart it, or enable authentication."""

    session: Session
    """Has the token for its status."""

    def answered(self, seen: Observation) -> None:
        """Called with each complete observation."""

    def started_at(self, process_start: float) -> None:
        """Called with the start time of the process, each time that its metrics are read."""

    def replaced(self) -> None:
        """Called when another process answers at the endpoint."""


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
        self._metrics = Metrics(asked_s=-inf)
        """The last reading."""
        self._sync_p99_ns = 0
        self._totals = Totals()
        self._lateness = Lateness()
        self._connected = False
        """Whether the present connection has had a status."""
        self._replaced = False
        """Whether another process has responded at the endpoint."""
        self._refusal = ""
        """The last one that was reported."""
        self._read_index = 0
        """The member has served a linearizable read since its commit index was this one."""
        self._listed: dict[int, bool] = {}
        """While it leads: ID of each member → whether it is a learner."""
        self._listed_at = 0
        """The applied index when they were last listed."""

    @cached_property
    def _reader(self) -> Reader:
        """For the status and the metrics. The reads have connections of their own."""
        observed = self._observed
        session = observed.outsider.session if observed.outsider else None
        return Reader(observed.endpoint, self._tls, session, alarms_s=ALARMS_S)

    async def run(self) -> None:
        """Send requests until cancelled, or until another process answers."""
        try:
            if not load_parser.cache_info().currsize:  # while the first etcds start
                await asyncio.to_thread(load_parser)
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
            self._reader.close()
            self._page.close()

    async def _repeat(self, ask: Callable[[], Awaitable[None]], pause_s: float) -> None:
        while not self._replaced:
            if self._observed.leaving():
                await asyncio.sleep(STOPPING_S)
                continue
            with suppress(OSError):
                await ask()
            await asyncio.sleep(pause_s)

    async def _follow_stop(self) -> None:
        """Notice a member that is restarted right after its stop."""
        while not self._replaced:
            await asyncio.sleep(STOPPING_S)
            if self._observed.leaving():
                with suppress(OSError):
                    await self._ask_for_metrics()

    async def _in_time(self, request: Awaitable[T]) -> T:
        async with asyncio.timeout(self._observed.silence_s):
            return await request

    # The status.

    async def _ask_for_status(self) -> None:
        """Repeat the request on one connection until it is lost, or the member refuses."""
        reader, outsider = self._reader, self._observed.outsider
        if outsider is not None:
            await self._ask_for_metrics()  # they show whether it is still the same process
        try:
            await self._in_time(reader.connect())
            while not (self._replaced or self._observed.leaving()):
                # A target has a user, and its limits need the size of the database. For its own
                # etcds, the supervisor has no password.
                seen = await self._in_time(reader.status() if outsider else reader.observe())
                self._time_status(seen)
                self._connected = True
                self._take_observation(seen)
                self._take_refusal(seen.refusal if seen.alarms is None else "")
                if seen.refusal:
                    return  # only a new connection notices that authentication was disabled
                if outsider is not None:
                    outsider.answered(seen)
                else:
                    await self._follow_members(seen)
                await asyncio.sleep(LOOK_S)
        except Refused as refusal:
            self._take_refusal(str(refusal))
            if outsider is not None:
                await outsider.session.renewed()
                await asyncio.sleep(0 if reader.has_new_token else REFUSED_S)
        finally:
            self._connected = False
            reader.disconnect()

    async def _follow_members(self, seen: Observation) -> None:
        if not seen.leads:
            self._listed, self._listed_at = {}, 0
        elif seen.applied != self._listed_at and not self._observed.leaving():
            with suppress(NeedsUser):
                self._take_members(await self._reader.members())
            self._listed_at = seen.applied

    def _time_status(self, seen: Observation) -> None:
        self._lateness.add(round(seen.duration_s * 1e9))
        self._page.publish_totals(self._lateness.added_to(self._totals, self._started_at_ns))

    def _take_refusal(self, refusal: str) -> None:
        if refusal != self._refusal:
            self._refusal = refusal
            self._tell("status.refusal", reason=refusal)

    def _take_members(self, found: MemberList) -> None:
        """Report the members if they have changed, because etcdctl can add some."""
        listed = {member.id: member.is_learner for member in found.members}
        if listed and listed != self._listed:
            self._listed = listed
            self._tell("members", learners=list(listed.items()))

    def _take_observation(self, seen: Observation) -> None:
        observed, before, now_ns = self._observed, self._last, time.monotonic_ns()
        # Members are read at different times, so a follower's lag would look like a rollback.
        if seen.refusal and seen.leads and seen.asked_s < self._metrics.asked_s + REVISION_S:
            seen = replace(seen, revision=self._metrics.revision)
        status = status_of(
            seen, at_ns=now_ns, read_index=self._read_index, sync_p99_ns=self._sync_p99_ns
        )
        request_ns = max(0, now_ns - round(seen.asked_s * 1e9))
        page = Page(
            **msgspec.structs.asdict(status) | {"request_ns": request_ns},
            pid=observed.pid,
            incarnation=observed.incarnation,
            started_at_ns=self._started_at_ns,
        )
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
        """Repeat a linearizable read on one connection, while the member is a follower."""
        self._followed.clear()
        await self._followed.wait()
        with closing(Reader(self._observed.endpoint, self._tls)) as reader:
            await self._in_time(reader.connect())
            while (page := self._last) and _is_follower(page) and not self._observed.leaving():
                began_ns = time.monotonic_ns()
                if page.leader in self._observed.leader_reads_ns:
                    self._page.link(page.leader).log_request(began_ns)
                # A stopping etcd waits for open requests, so none may stay open for long.
                async with asyncio.timeout(READ_S_MAX):
                    if page.is_learner:  # without that page, only its lag shows a lost contact
                        confirmed = await reader.learner_reads() is not False
                    else:
                        await reader.read_key()
                        confirmed = True
                if confirmed:
                    now_ns, self._read_index = time.monotonic_ns(), page.commit
                    self._page.link(page.leader).record_exchange(now_ns, now_ns - began_ns)
                    self._record_round_trip(page, now_ns, now_ns - began_ns)
                await asyncio.sleep(CONTACT_S)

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
        with closing(Reader(self._observed.endpoint, self._tls)) as reader:
            await self._in_time(reader.connect())
            while (page := self._last).role == Role.LEADER and not self._observed.leaving():
                began_ns = time.monotonic_ns()
                async with asyncio.timeout(READ_S_MAX):
                    await reader.read_key()
                self._observed.leader_reads_ns[page.member_id] = time.monotonic_ns() - began_ns
                await asyncio.sleep(CONTACT_S)

    async def _check_external_members(self) -> None:
        """Record contact with each external member whose byte count at the leader keeps growing.

        A member that does not hear the leader sends only an occasional request for votes.
        """
        looks: deque[Mapping[int, float]] = deque(maxlen=3)
        while external := [each for each in self._listed if each not in self._observed.nodes]:
            looks.append((await self._reader.metrics()).received_bytes)
            for member in external:
                if len({look.get(member) for look in looks}) == looks.maxlen:
                    self._page.link(member).record_heard(time.monotonic_ns())
            await asyncio.sleep(EXTERNAL_S)

    # The metrics.

    async def _ask_for_metrics(self) -> None:
        now = await self._in_time(self._reader.metrics())
        if not now.member_id:  # such as an error page
            return
        before, self._metrics = self._metrics, now
        self._take_start(before.started_at, now.started_at)
        self._totals = totals_of(now, time.monotonic_ns())
        # Without new syncs, the old value stays.
        self._sync_p99_ns = percentile_ns(added(before.syncs, now.syncs), 0.99) or self._sync_p99_ns
        self._take_round_trips(before, now)

    def _take_start(self, before: float | None, start: float | None) -> None:
        """Detect a new process by a new start time. While the connection lasts, a new start time
        only shows that the machine's clock was set."""
        outsider = self._observed.outsider
        if outsider is None or start is None or self._replaced:
            return
        outsider.started_at(start)
        if before not in (None, start) and not self._connected:
            self._replaced = True
            outsider.replaced()

    def _take_round_trips(self, before: Metrics, now: Metrics) -> None:
        """Record etcd's own probes for the links to members that the supervisor has not started."""
        for peer, trips in now.round_trips.items():
            if peer in self._observed.nodes:
                continue
            link, new = self._page.link(peer), added(before.round_trips.get(peer), trips)
            for bound, count in new.buckets.items():
                round_trip_ns = middle_ns(new, bound)
                for _ in range(count):
                    link.record_probe(time.monotonic_ns(), round_trip_ns, ETCD_PROBES_PERIOD_NS)


def _is_follower(page: Page) -> bool:
    return page.leader != 0 and page.role != Role.LEADER
