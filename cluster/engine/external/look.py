"""Takes a single look at an external etcd, in the caller's process. It writes no file.

The supervisor's classes do the work, so the results are those of a connected cluster.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NoReturn, TypeVar

import msgspec

from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.engine.external.history import Record
from conclave.cluster.engine.external.monitor import Monitor
from conclave.cluster.engine.external.route import Foreign, Route
from conclave.cluster.engine.external.tracker import REFRESH_MS, Tracker
from conclave.cluster.engine.external.view import View
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import HealthDocument, LeaderDocument, StatusDocument
from conclave.cluster.model.errors import (
    USER_NAME_EMPTY,
    BadRequest,
    Conflict,
    Degraded,
    InvariantViolated,
    WaitTimeout,
)
from conclave.cluster.model.hints import Hint, again
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.status import leader_document, status_document
from conclave.cluster.supervisor.supervisor import Hooks, Supervisor

NAME: Final = "etcd"
"""The name of the cluster in the results."""
ENDPOINTS_S: Final = 1.5
"""How long a silent endpoint is awaited while others respond. It may lead to another cluster."""
HASHED_BYTES_MAX: Final = 64 * 2**20
"""The largest database that a look scans. Nothing limits how often a user takes a look."""
MISTAKES: Final = {
    USER_NAME_EMPTY: "add --user NAME, and set ETCDCTL_PASSWORD",
    "permission denied": "use a user with the role root: this etcd reports its status to no other",
    "not supported for learner": "name the endpoint of a voter: a learner lists no members",
}
"""Errors of etcd that say nothing about its health, with their hints."""
T = TypeVar("T")


class Look:
    """The questions that a look can answer."""

    def __init__(
        self, cluster: ExternalCluster, password: str, events: EventLog, record: Record
    ) -> None:
        self._began_s = time.monotonic()
        self._monitor = Monitor(cluster, password, record)
        self.view = View(self._monitor, NAME, has_name=False)
        hooks = Hooks(fork=_never, probe=_never)
        self.supervisor = Supervisor(cluster.config(NAME), (), events, hooks, self.view)
        self.tracker = Tracker(self.view, self.supervisor)
        self.comparer = self.view.comparer(self.supervisor)

    @property
    def cluster(self) -> ExternalCluster:
        return self._monitor.cluster

    def token(self) -> str:
        """The token that the polls keep valid; "" = none."""
        return self._monitor.login.token

    async def status(self) -> StatusDocument:
        not_seen = await self._compare()
        status = self._status()
        status["health"]["not_seen"] += not_seen
        return status

    def _status(self) -> StatusDocument:
        credentials, nowhere = self._monitor.cluster.credentials(), ClusterPaths(Path(), Path())
        tls = credentials.document() if credentials else None
        status = status_document(self.supervisor, nowhere, None, {}, time.monotonic_ns(), tls)
        return self.tracker.status({**status, "directory": ""})

    async def health(self, limit_ms: float | None = None) -> HealthDocument:
        not_seen = await self._compare()
        health = await self.supervisor.measured_health(limit_ms, since_ns=0)
        health["not_seen"] += not_seen
        return health

    async def _compare(self) -> list[str]:
        """Compare the members, and return what that has left out."""
        await self._await_details()
        members = self._monitor.evidence.members.values()
        seen = (each.observation for each in members)
        is_small = all(each.in_use_bytes <= HASHED_BYTES_MAX for each in seen if each)
        await self.comparer.compare(hashes=is_small)
        is_whole = is_small or len(members) == 1
        return [] if is_whole else ["the members' hashes, which `conclave diagnose` compares"]

    async def _await_details(self) -> None:
        """Wait for the certificates, and for the metrics: before etcd 3.6, they have the quota."""

        def has_tried() -> bool:
            return self._monitor.has_tried_metrics() and self.view.certificates.has_tried()

        with suppress(WaitTimeout):
            await self.supervisor.until(has_tried, ENDPOINTS_S * 1e3, "metrics")

    async def leader(self) -> LeaderDocument:
        """Raises `Degraded` if no majority has confirmed a leader."""
        if not self.supervisor.nodes.has_confirmed_quorum:
            raise Degraded(
                self.supervisor.with_obstacles("no leader is confirmed"),
                hint=Hint(again(), " after an election"),
            )
        return leader_document(self.supervisor, self._status())

    async def description(self) -> ExternalCluster:
        """The cluster with its members.

        Raises:
            Conflict: only another cluster responds.
            Degraded: none responds.
        """
        if not self._monitor.responding():
            for route in self._monitor.routes.values():
                if isinstance(route.error, Foreign):
                    raise Conflict(f"cannot use the endpoint {route.problem}")
            raise Degraded(
                f"cannot connect: {'; '.join(route.problem for route in self._monitor.given())}",
                hint="check the endpoints and the certificates; a login also needs a quorum",
            )
        return self.view.description()

    async def settle(self) -> None:
        """Wait for a verdict on each member.

        Raises:
            BadRequest: the user is wrong, or an endpoint cannot report.
        """
        with suppress(WaitTimeout):
            await self.supervisor.until(self._has_tried_all, REFRESH_MS, "endpoints")
        self._check_login()
        if self._monitor.responding():
            with suppress(WaitTimeout):
                tried = self._monitor.has_tried_members
                await self.supervisor.until(tried, ENDPOINTS_S * 1e3, "members")
            self.tracker.update()
            if not self.majority_elsewhere():
                await self.tracker.refresh(self._began_s)
            self._check_login()

    def majority_elsewhere(self) -> int:
        """The ID of a cluster that has more of the endpoints than the one that has responded first;
        0 = there is none, or the cluster was known before."""
        errors = (route.error for route in self._monitor.given())
        others = Counter(e.cluster_id for e in errors if isinstance(e, Foreign) and e.cluster_id)
        own = sum(route.error is None for route in self._monitor.given())
        found = (other for other, count in others.items() if count > own)
        return 0 if self.cluster.cluster_id else next(found, 0)

    def check_endpoints(self) -> None:
        """Raises `BadRequest` for an endpoint of another cluster, unless it is that of a member
        and the majority responds. That member is then a reason in the health."""
        evidence = self._monitor.evidence
        members = evidence.members.values()
        has_majority = sum(e.responds and not e.learner for e in members) >= evidence.quorum
        own = {self._monitor.foreign_endpoint(each) for each in members if has_majority}
        for route in self._monitor.given():
            if isinstance(route.error, Foreign) and route.endpoint not in own:
                raise BadRequest(
                    f"cannot use the endpoint {route.problem}",
                    hint="name only endpoints of the members of one cluster",
                )

    def _has_tried_all(self) -> bool:
        login, given = self._monitor.login, self._monitor.given()
        # Silent endpoints may be the majority of a member under --force-new-cluster.
        is_outnumbered = len(given) > len(self._monitor.evidence.members) > 0
        has_waited = time.monotonic() - self._began_s > ENDPOINTS_S and not is_outnumbered

        def has_tried(route: Route) -> bool:
            if route.member_id:
                return login.is_settled or has_waited
            is_over = has_waited or (route.error is not None and not is_outnumbered)
            return route.has_failed or (is_over and bool(self._monitor.responding()))

        return bool(login.rejection) or (bool(given) and all(map(has_tried, given)))

    def _check_login(self) -> None:
        login, given = self._monitor.login, self._monitor.given()
        for route in given:
            for ending, hint in () if self._monitor.responding() else MISTAKES.items():
                # Without a quorum, a user has no token, and etcd sees none.
                if route.problem.endswith(ending) and not (
                    ending == USER_NAME_EMPTY and login.user
                ):
                    raise BadRequest(f"cannot use the endpoint {route.problem}", hint=hint)
        if login.rejection:
            text = f"cannot log in as {login.user}: {login.rejection}"
            file = self._monitor.cluster.password_file
            raise BadRequest(text, hint=f"check the user and the password{file and f' in {file}'}")


def look(
    cluster: ExternalCluster,
    password: str,
    ask: Callable[[Look], Awaitable[T]],
    record: Record | None = None,
) -> T:
    """Observe a cluster until each member has a verdict, and ask one question.

    Args:
        record: that of a connected cluster, so that the look keeps members that were forced out.

    Raises:
        ClusterError: as `Look.settle`, `Look.check_endpoints` and the question.
    """

    async def observe(events: EventLog, cluster_id: int) -> T:
        known = msgspec.structs.replace(cluster, cluster_id=cluster_id)
        found = Look(known, password, events, record or Record())
        polling = asyncio.create_task(found.tracker.run())
        try:
            await found.settle()
            if not (cluster_id := found.majority_elsewhere()):
                if not cluster.cluster_id:  # for a known cluster, that is only a reason
                    found.check_endpoints()
                return await ask(found)
        finally:
            polling.cancel()
            with suppress(asyncio.CancelledError):
                await polling
        return await observe(events, cluster_id)

    with closing(EventLog(Path(os.devnull), time.time, time.monotonic)) as events:
        return asyncio.run(observe(events, cluster.cluster_id))


def _never(_: str) -> NoReturn:
    raise InvariantViolated("a look starts no process, and writes nothing")
