"""Polls one endpoint of an external etcd, and adds the responses to the evidence.

    request                    when                     shows
    the status                 every 0.6 s              leader, log, alarms, the delay of the link
    a linearizable read        after each status        contact with a majority, and the members
    the metrics                every 5 s, or 1.7 s      see `scraper`

`cluster.observe` has the requests. Times are seconds of the monotonic clock.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from conclave.cluster.engine.external import latency
from conclave.cluster.engine.external.evidence import (
    NEVER,
    STATUSES_MAX,
    Evidence,
    PolledMember,
    Read,
    listed_quorum,
)
from conclave.cluster.engine.external.history import History, Request
from conclave.cluster.engine.external.scraper import Scraper
from conclave.cluster.engine.external.verdict import patience_s
from conclave.cluster.observe.errors import NeedsUser, NotEtcd, Refused, describe
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.observation import MemberList, Observation
from conclave.cluster.observe.reader import Reader
from conclave.cluster.observe.tls import Tls

POLL_S: Final = 0.6
"""With the metrics, a member gets at most five requests a second."""
FOREIGN_S: Final = 10.0
"""The pause after an endpoint has turned out to be `Foreign`."""
ATTEMPTS: Final = 3
"""After so many failed polls in a row, a wait for the endpoint ends."""
FIRST_TIMEOUT_S: Final = 2.0
STALE_S: Final = 5.0
"""After this time without a response, a read counts as stuck, and a member as silent."""
BALANCED_S: Final = 60.0
"""How long an endpoint counts as a load balancer after it has changed its member."""
TOO_OLD: Final = ("3.0.", "3.1.", "3.2.", "3.3.", "3.4.")
"""The releases without a linearizable member list."""


class Foreign(ConnectionError):
    """The endpoint responds, but not as a member of this cluster that can be observed."""

    def __init__(self, text: str, cluster_id: int = 0) -> None:
        super().__init__(text)
        self.cluster_id = cluster_id
        """That of the different cluster to which it belongs; 0 = the reason is another one."""


@dataclass(frozen=True, slots=True)
class Shared:
    """What all routes to a cluster have in common."""

    evidence: Evidence
    history: History
    login: Login
    tls: Tls
    on_news: Callable[[], None]
    """Called when the evidence or a route has changed."""


class SideTasks:
    """The work beside the polls, which must not wait for it. At most one task of each name runs."""

    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[None]] = {}

    def begin(self, name: str, work: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
        """Start a task, unless the last one of this name runs. Raises the last one's error."""
        if not self.runs(name):
            if name in self._tasks:
                self._tasks.pop(name).result()
            self._tasks[name] = asyncio.create_task(work())
        return self._tasks[name]

    def runs(self, name: str) -> bool:
        return name in self._tasks and not self._tasks[name].done()

    def cancel(self, *names: str) -> None:
        for task in filter(None, (self._tasks.pop(name, None) for name in names)):
            if not task.cancel():
                task.exception()  # it is about a connection that is given up


class Route:
    """One endpoint, and the member that it leads to. A tunnel or a load balancer can lead to any
    member, so each response counts for the member whose ID it has."""

    def __init__(self, endpoint: str, shared: Shared, *, is_given: bool) -> None:
        self.endpoint = endpoint
        self.is_given = is_given
        """Whether the user has named the endpoint. Any other gets the password only after it has
        responded as a member."""
        self.member_id = 0
        """The member that has responded to the last successful poll; 0 = none has succeeded."""
        self.error: OSError | None = None
        """Why the last poll has failed; None = it has succeeded, or none has ended."""
        self.scraper = Scraper(endpoint, shared.tls, shared.evidence)
        """Reads the metrics. It starts after a successful poll, and ends with a closed port."""
        self._shared = shared
        self._session = Session(shared.login, self._token_issuers)
        self._reader = Reader(endpoint, shared.tls, self._session)
        self._side_tasks = SideTasks()
        self._failures = 0
        """Failed polls in a row. 0 <= failures <= ATTEMPTS, and 0 exactly if `error` is None."""
        self._responded_s = NEVER
        """The end of the last successful poll."""
        self._durations_s: deque[float] = deque(maxlen=STATUSES_MAX)
        """Those of the last requests for the status, oldest first."""
        self._connected_s = NEVER
        """When the present connection was opened."""
        self._responder = 0
        """The member that has sent the last response on this connection; 0 = none has."""
        self._responder_changed_s = NEVER
        """When one connection has last had responses from two members."""

    def responds(self, now_s: float) -> bool:
        """Whether the last poll has succeeded, and the next is not overdue."""
        limit_s = patience_s(self._delay_s, self.is_balanced(now_s))
        return self.error is None and now_s - self._responded_s < limit_s

    def is_balanced(self, now_s: float) -> bool:
        """Whether a load balancer chooses a member for each request."""
        return now_s - self._responder_changed_s < BALANCED_S

    @property
    def problem(self) -> str:
        """Why the endpoint does not respond."""
        return f"{self.endpoint}: {describe(self.error or TimeoutError())}"

    @property
    def has_failed(self) -> bool:
        """Whether another attempt is unlikely to help."""
        return isinstance(self.error, Foreign) or self._failures >= ATTEMPTS

    @property
    def _delay_s(self) -> float:
        """A high estimate of the round trip to the endpoint."""
        return latency.delay_s(self._durations_s)

    # Connections.

    async def run(self) -> None:
        """Poll until cancelled."""
        self._session.take_newest()
        try:
            while True:
                began_s = time.monotonic()
                try:
                    await self._use_connection()
                except NotEtcd as error:
                    await self._fail(Foreign(str(error)))
                except OSError as error:
                    await self._take_lost_connection(error, began_s)
        finally:
            self._side_tasks.cancel("read", "metrics")
            self._session.close()

    async def _take_lost_connection(self, error: OSError, began_s: float) -> None:
        """A load balancer closes connections that work, and may choose a failed member. So the end
        of such a connection is not a failure while the endpoint still counts as responding."""
        if not isinstance(error, TimeoutError):  # a silent member may still serve its metrics
            self._side_tasks.cancel("metrics")
        elif self._failures and self._session.token:  # see `node.client.token`
            self._session.renew_soon()
        now_s = time.monotonic()
        member = self._shared.evidence.members.get(self.member_id)
        if member is not None and not (isinstance(error, TimeoutError) or self.is_balanced(now_s)):
            member.scraped_s = NEVER  # only the metrics show a restart between two polls
        has_worked = self._responded_s > began_s + POLL_S or self.is_balanced(now_s)
        if has_worked and self.responds(now_s) and not isinstance(error, Foreign):
            await asyncio.sleep(began_s + POLL_S / 2 - now_s)  # limits the rate of connections
        else:
            await self._fail(error)

    async def _fail(self, error: OSError) -> None:
        self.error, self._failures = error, min(self._failures + 1, ATTEMPTS)
        self._shared.on_news()
        await asyncio.sleep(FOREIGN_S if isinstance(error, Foreign) else POLL_S)

    def _timeout_s(self) -> float:
        """Short at first, because the next attempt may reach another member. It grows with each
        failure, because the link may be slow."""
        first_s = POLL_S if self.is_balanced(time.monotonic()) else FIRST_TIMEOUT_S
        return first_s + 4 * self._delay_s + self._failures

    async def _use_connection(self) -> None:
        """Poll until the token changes, or the reads are stuck. A load balancer may then choose a
        member that is not cut off."""
        reader = self._reader
        self._responder, self._connected_s = 0, time.monotonic()
        try:
            async with asyncio.timeout(self._timeout_s()):
                await reader.connect()
            while not reader.has_new_token:
                now_s = time.monotonic()
                member = await self._poll()
                await asyncio.sleep(now_s + POLL_S - time.monotonic())
                if self._are_reads_stuck(member):
                    return
        except NeedsUser:  # it is a failure only if no login helps
            await self._session.renewed()
            if not reader.has_new_token:
                raise
        finally:
            self._side_tasks.cancel("read")
            reader.close()

    def _are_reads_stuck(self, member: PolledMember) -> bool:
        now_s = time.monotonic()
        if self.is_balanced(now_s):  # the read may count for another member than the status
            return self._side_tasks.runs("read")
        read_s = max(self._connected_s, member.reads[-1].ended_s if member.reads else NEVER)
        return now_s - read_s > STALE_S + 4 * self._delay_s

    def _token_issuers(self) -> list[str]:
        """The endpoint itself if it may get the password, or a voter instead of a learner."""
        members = self._shared.evidence.members
        if not (self.is_given or any(each.endpoint == self.endpoint for each in members.values())):
            return []
        voters = [each.endpoint for each in members.values() if each.responds and not each.learner]
        return voters[:1] if voters and self._leads_to_learner() else [self.endpoint]

    def _leads_to_learner(self) -> bool:
        member = self._shared.evidence.members.get(self.member_id)
        return member is not None and member.learner

    # One poll.

    async def _poll(self) -> PolledMember:
        """Observe the member, and begin its read."""
        if self.is_given:
            self._log_in_first()
        async with asyncio.timeout(self._timeout_s()):
            seen = await self._reader.observe(is_learner=self._leads_to_learner())
            self._durations_s.append(seen.duration_s)
            member = await self._identify(seen)
        self.member_id, self._responded_s = member.id, time.monotonic()
        self.error, self._failures = None, 0
        member.take_observation(seen, self._delay_s, min(self._durations_s))
        self._shared.on_news()
        self._log_in_first()
        self._side_tasks.begin("metrics", self.scraper.run)
        if seen.leader:
            read = self._side_tasks.begin("read", lambda: self._read(member, seen))
            # The next status waits, because a slow link may pass one response at a time.
            await asyncio.wait([read], timeout=POLL_S + 2 * self._delay_s)
        return member

    def _log_in_first(self) -> None:
        """The supervisor's commands need a token, even if etcd refuses no poll without one."""
        if not self._shared.login.is_settled:
            self._session.renew_soon()

    async def _identify(self, seen: Observation) -> PolledMember:
        """The member that has responded. The first response decides which cluster this is."""
        evidence = self._shared.evidence
        if seen.version.startswith(TOO_OLD):
            raise Foreign(f"it runs etcd {seen.version}, and 3.5 or later is required")
        self._check_cluster(seen.cluster_id)
        if seen.member_id not in evidence.members:
            await self._list_members()
        if seen.member_id not in evidence.members:
            raise Foreign(f"its member {seen.member_id:x} is not in the cluster's member list")
        self._note_responder(seen.member_id)
        return evidence.members[seen.member_id]

    async def _list_members(self) -> None:
        """Take the member's own list, which needs no quorum but may be old. While other members
        respond, only their linearizable lists count, or one that a larger quorum confirms."""
        evidence, sent_s = self._shared.evidence, time.monotonic()
        listed = await self._reader.members()
        if not listed.cluster_id:
            raise Foreign("it is a gRPC proxy, which hides the members")
        self._check_cluster(listed.cluster_id)
        if all(sent_s - each.observed_s > STALE_S for each in evidence.members.values()):
            evidence.cluster_id = listed.cluster_id
            evidence.take_members(listed.members, sent_s, time.monotonic())
        elif listed_quorum(listed.members) > evidence.quorum:
            with suppress(Refused, TimeoutError):
                async with asyncio.timeout(POLL_S + 2 * self._delay_s):
                    confirmed = await self._reader.read_members()
                if confirmed is not None:  # it replaces even a list that has come meanwhile
                    evidence.take_members(confirmed.members, confirmed.ended_s, time.monotonic())

    def _check_cluster(self, found: int) -> None:
        own = self._shared.evidence.cluster_id
        if own and found and own != found:
            raise Foreign(f"it belongs to a different cluster, {found:x} instead of {own:x}", found)

    def _note_responder(self, member_id: int) -> None:
        if self._responder not in (0, member_id):
            self._responder_changed_s = time.monotonic()
        self._responder = member_id

    async def _read(self, member: PolledMember, seen: Observation) -> None:
        """Make a linearizable read. If it succeeds, it confirms the leader of the observation."""
        evidence, sent_s, leader = self._shared.evidence, time.monotonic(), seen.leader
        history = self._shared.history
        request, is_followed = Request(sent_s, self._connected_s, history.record.reached), False
        if member.learner:
            if (has_read := await self._reader.learner_reads()) is False:
                return
            if has_read is None:  # only its lag can show that it is cut off
                leader = 0
        else:
            try:
                listed = await self._reader.read_members()
            except Refused:
                return
            if listed is not None:
                if not listed.members:  # no member sends that
                    return
                self._check_cluster(listed.cluster_id)
                self._note_responder(listed.member_id)
                if listed.term != seen.term:  # an election has happened since the observation
                    leader = 0
                is_followed = self._follow(listed, request, leader)
                member = evidence.members.get(listed.member_id, member)
                member.is_alone = not is_followed and len(listed.members) == 1
                if not is_followed:
                    leader = 0
        if member.id in evidence.estranged:
            leader, is_followed = 0, False
        now_s = time.monotonic()
        wait_s = latency.wait_s(now_s - sent_s, self._delay_s)
        evidence.take_read(member, Read(sent_s, now_s, leader, wait_s, seen.commit), seen.term)
        if is_followed:
            history.take_read(member, request, now_s)
        self._shared.on_news()

    def _follow(self, listed: MemberList, request: Request, leader: int) -> bool:
        """Take the members of a linearizable list, and return whether it is the cluster's."""
        evidence, now_s = self._shared.evidence, time.monotonic()
        is_direct = not self.is_balanced(now_s)
        if self._shared.history.rejects(listed, request, leader, is_direct=is_direct):
            return False
        if evidence.is_outvoted(listed.member_id, listed.members, now_s):
            return False
        evidence.take_members(listed.members, request.sent_s, now_s)
        return True
