"""Compares the members of a real etcd while a supervisor runs, and gives the result to its health.

Hashes cost each member a scan of its database, so they are rare:

    a comparison follows                                  with hashes    after at least
    a member's start or return, a CORRUPT alarm, or a     yes            2 s, and 20 scans
      conflict that a backup has found
    the same, if someone asks for the health              yes            2 scans
    one in which a voter's hash was missing or wrong      yes            twice the last pause
    any other with hashes                                 yes            5 minutes, and 1,000 scans
    polls that suggest a conflict, or a known conflict    no             5 s

A difference stays until a comparison shows that the member agrees, or it has left the cluster.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import combinations
from math import inf
from typing import Final

from conclave.cluster.model.document import Event, HealthReason, ReasonCode
from conclave.cluster.model.state import State
from conclave.cluster.observe.agreement import Comparison, Difference
from conclave.cluster.observe.comparison import Candidate, compare
from conclave.cluster.observe.login import Login
from conclave.cluster.observe.tls import Tls
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.status_page import AlarmFlag, ReportedStatus

LOOK_S: Final = 0.5
SOON_S: Final = 2.0
SOON_FACTOR: Final = 20
ASKED_FACTOR: Final = 2
REGULAR_S: Final = 300.0
REGULAR_FACTOR: Final = 1_000
REPEATS_MAX: Final = 8
SUSPICION_S: Final = 5.0
HEALTH_WAIT_S: Final = 3.0
"""How long a question about the health waits for a comparison that is due."""


class Comparer:
    """The comparisons of one cluster. One runs at a time.

    Args:
        endpoint_of: where a node is asked; "" = it does not respond.
        on_result: called with the members that differ, by their IDs.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        tls: Tls | None,
        login: Login,
        endpoint_of: Callable[[Node], str] = lambda node: (
            node.direct_endpoint if node.state is State.RUNNING else ""
        ),
        on_result: Callable[[Mapping[int, Difference]], None] = lambda _: None,
    ) -> None:
        self._supervisor = supervisor
        self._tls = tls
        self._login = login
        self._endpoint_of = endpoint_of
        self._on_result = on_result
        self._differing: dict[int, Difference] = {}
        self._is_disputed = False
        self._hashed = Comparison()
        """The last comparison with hashes."""
        self._running: asyncio.Task[Comparison] | None = None
        self._hashed_s = self._looked_s = -inf
        """The end of the last comparison with hashes, and of any."""
        self._repeats = 0
        """The comparisons with hashes since the last news."""
        self._known: set[object] = set()
        """`_circumstances` at the start of the last comparison with hashes."""
        self._has_occasion = False
        """Whether a member has begun to serve since then, or a backup has suspected one."""

    async def run(self) -> None:
        """Compare whenever that is due, until cancelled."""

        def note(event: Event) -> None:
            self._has_occasion |= event["type"] == "node.serving"

        self._supervisor.events.follow(note)
        try:
            while True:
                await asyncio.sleep(LOOK_S)
                await self._compare_if_due()
        finally:
            if self._running is not None:
                self._running.cancel()

    async def refresh(self) -> None:
        """Wait a short time for a comparison that runs or is due."""
        with suppress(TimeoutError):
            await asyncio.wait_for(self._compare_if_due(is_asked=True), HEALTH_WAIT_S)

    def note_suspects(self, names: Iterable[str]) -> None:
        """Compare soon if another comparison has found a conflict that is not known here."""
        known = {each.name for each in self._candidates() if each.id in self._differing}
        self._has_occasion |= not {*names} <= known | self._hashed.disputed

    async def compare(self, *, hashes: bool = True) -> Comparison:
        """Compare now, after a comparison that runs."""
        while self._running is not None:
            await asyncio.wait([self._running])
        self._running = asyncio.create_task(self._compare(hashes))
        return await asyncio.shield(self._running)

    async def _compare_if_due(self, *, is_asked: bool = False) -> None:
        if self._running is not None:
            await asyncio.wait([self._running])
        if self._supervisor.closing or not self._pages():
            return
        if self._are_hashes_due(is_asked):
            await self.compare()
        elif time.monotonic() - self._looked_s > SUSPICION_S and self._suspects_conflict():
            await self.compare(hashes=False)

    def _candidates(self) -> list[Candidate]:
        nodes = self._supervisor.nodes
        own = [Candidate(e.name, e.member_id, self._endpoint_of(e), not e.learner) for e in nodes]
        others = nodes.external_members.items()
        return own + [Candidate(f"{each:x}", each, "", not learner) for each, learner in others]

    def _pages(self) -> list[ReportedStatus]:
        """The last polls of the members that have a leader."""
        nodes = (node for node in self._supervisor.nodes if node.state is State.RUNNING)
        return [page for node in nodes if (page := node.page.status()) and page.leader]

    def _circumstances(self) -> set[object]:
        """Any new element is a reason for hashes."""
        alarms = {page.alarms & AlarmFlag.CORRUPT for page in self._pages()}
        totals = ((node.member_id, node.page.totals()) for node in self._supervisor.nodes)
        processes = {(member, each.process) for member, each in totals if each and each.process}
        return {*alarms, *processes, *(each for each in self._candidates() if each.endpoint)}

    def _has_news(self) -> bool:
        return self._has_occasion or not self._circumstances() <= self._known

    def _are_hashes_due(self, is_asked: bool) -> bool:
        waited_s, scan_s = time.monotonic() - self._hashed_s, self._hashed.scan_s
        soon_s = max(SOON_S, SOON_FACTOR * scan_s)
        if waited_s > max(REGULAR_S, REGULAR_FACTOR * scan_s):
            return True
        if self._has_news():
            return waited_s > (ASKED_FACTOR * scan_s if is_asked else soon_s)
        voters = {each.name for each in self._candidates() if each.endpoint and each.is_voter}
        return waited_s > soon_s * 2**self._repeats and not voters <= self._hashed.verified

    def _suspects_conflict(self) -> bool:
        has_left = not self._differing.keys() <= {each.id for each in self._candidates()}
        aspects = {each.aspect for each in self._differing.values()}
        nodes = (node for node in self._supervisor.nodes if node.state is not State.RUNNING)
        is_replaced = any(map(self._endpoint_of, nodes))  # by the etcd of another cluster
        if self._is_disputed or has_left or is_replaced or aspects - {"hash"}:
            return True
        return any(
            a.leader != b.leader
            or (a.applied == a.commit == b.applied == b.commit and a.revision != b.revision)
            for a, b in combinations(self._pages(), 2)
        )

    async def _compare(self, hashes: bool) -> Comparison:
        if hashes:
            self._repeats = 0 if self._has_news() else min(self._repeats + 1, REPEATS_MAX)
            self._known, self._has_occasion = self._circumstances(), False
        candidates = self._candidates()
        try:
            found = await compare(candidates, self._tls, self._login, hashes=hashes)
        finally:
            self._running, self._looked_s = None, time.monotonic()
        if hashes:
            self._hashed, self._hashed_s = found, self._looked_s
        self._take(candidates, found)
        return found

    def _take(self, candidates: Sequence[Candidate], found: Comparison) -> None:
        before, self._differing = self._differing, {}
        for name, member, *_ in candidates:
            old = before.get(member)
            repaired = found.verified if old and old.aspect == "hash" else found.consistent
            if difference := found.differing.get(name) or (None if name in repaired else old):
                self._differing[member] = difference
                if old is None:
                    self._supervisor.events.append("member.differs", name, reason=difference.text)
            elif old is not None:
                self._supervisor.events.append("member.agrees", name)
        known = {e.name: self._differing[e.id] for e in candidates if e.id in self._differing}
        reasons = [_reason(name, difference) for name, difference in known.items()]
        # Without a majority now, an earlier one may have decided.
        if text := next((e.dispute for e in (found, self._hashed) if e.is_open(known)), ""):
            reasons.append({"member": None, "code": "differs", "text": text})
        self._is_disputed = bool(found.dispute)
        self._on_result(self._differing)
        self._supervisor.health.note_comparison(reasons, self._hashed.not_seen())


def _reason(name: str, difference: Difference) -> HealthReason:
    code: ReasonCode = "differs" if difference.is_of_data else "foreign"
    return {"member": name, "code": code, "text": difference.sentence(name)}
