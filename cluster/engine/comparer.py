"""Compares the members of a real etcd while a supervisor runs, and gives the result to its health.

Hashes cost each member a scan of its database, so they are rare:

    a comparison follows                                  with hashes    after at least
    a member's start or return, a CORRUPT alarm, or a     yes            2 s, and 20 scans
      conflict that a backup has found
    the same, if someone asks for the health              yes            2 scans
    one in which a voter's hash was missing or wrong      yes            twice the last pause
    any other with hashes                                 yes            5 minutes, and 1,000 scans
    polls that suggest a conflict, a dispute, or a known  no             5 s
      difference in something other than the hash

A difference stays until a comparison shows that the member agrees, or it has left the cluster.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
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

CHECK_S: Final = 0.5
"""The time between two checks whether a comparison is due."""
SOON_S: Final = 2.0
SOON_FACTOR: Final = 20
ASKED_FACTOR: Final = 2
REGULAR_S: Final = 300.0
REGULAR_FACTOR: Final = 1_000
"""The pauses of the table above. A factor multiplies the duration of the last scan. A member
applies no write during its scan, so the factors limit that to a part of its time: about 5 % while
there is news, a third while callers keep asking for the health, and else 0.1 %."""
REPEATS_MAX: Final = 8
"""The pause doubles at most this often. It is then longer than the regular one, which applies."""
SUSPICION_S: Final = 5.0
HEALTH_WAIT_S: Final = 3.0
"""How long a question about the health waits for a comparison that is due."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Circumstances:
    """The facts whose change makes the last hashes obsolete."""

    has_alarmed_member: bool = False
    """A member reports a CORRUPT alarm."""
    has_unalarmed_member: bool = False
    """A member reports none. Both are true while the members learn of a change."""
    processes: frozenset[tuple[int, object]] = frozenset()
    """The ID of each member, with the identity of its process."""
    responding: frozenset[Candidate] = frozenset()

    def has_news_since(self, earlier: Circumstances) -> bool:
        """Only additions count. A member that has gone changes no other member's data."""
        # A CORRUPT alarm was raised, so a member was found wrong.
        if self.has_alarmed_member and not earlier.has_alarmed_member:
            return True
        # It was disarmed, so that member may have been repaired.
        if self.has_unalarmed_member and not earlier.has_unalarmed_member:
            return True
        # A member has restarted, perhaps with another data directory.
        if not self.processes.issubset(earlier.processes):
            return True
        # A member has joined, returned, moved or got a vote, and was not compared as such.
        return not self.responding.issubset(earlier.responding)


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
        self._running: asyncio.Task[Comparison] | None = None
        self._differing: dict[int, Difference] = {}
        """The members that are known to differ, by their IDs."""
        self._is_disputed = False
        """The last comparison found a conflict that no majority decided."""
        self._compared_s = -inf
        """The end of the last comparison."""
        self._hashed = Comparison()
        """The last comparison with hashes."""
        self._hashed_s = -inf
        """The end of that comparison."""
        self._hashed_under = Circumstances()
        """The circumstances at its start."""
        self._are_hashes_requested = False
        """A member has begun to serve since then, or a backup has suspected one."""
        self._repeats = 0
        """The comparisons with hashes since the last news; at most `REPEATS_MAX`."""

    async def run(self) -> None:
        """Compare whenever that is due, until cancelled."""
        self._supervisor.events.follow(self._note_event)
        try:
            while True:
                await asyncio.sleep(CHECK_S)
                await self._compare_if_due()
        finally:
            if self._running is not None:
                self._running.cancel()

    async def refresh(self) -> None:
        """Wait a short time for a comparison that runs or is due."""
        with suppress(TimeoutError):
            await asyncio.wait_for(self._compare_if_due(is_asked=True), HEALTH_WAIT_S)

    async def compare(self, *, hashes: bool = True) -> Comparison:
        """Compare now, after a comparison that runs."""
        while self._running is not None:
            await asyncio.wait([self._running])
        self._running = asyncio.create_task(self._compare(hashes))
        # A caller that gives up must not waste the scans that have begun.
        return await asyncio.shield(self._running)

    def note_suspects(self, names: Iterable[str]) -> None:
        """Compare soon if another comparison has found a conflict that is not known here."""
        differing = self._differing_by_name(self._candidates())
        for name in names:
            if name not in differing and name not in self._hashed.disputed:
                self._are_hashes_requested = True

    def _note_event(self, event: Event) -> None:
        if event["type"] == "node.serving":  # its data may have changed while it was down
            self._are_hashes_requested = True

    # When to compare.

    async def _compare_if_due(self, *, is_asked: bool = False) -> None:
        if self._running is not None:
            await asyncio.wait([self._running])
        if self._supervisor.closing:
            return
        if not self._polls_with_leader():  # without a leader, no majority confirms a reading
            return
        if self._are_hashes_due(is_asked):
            await self.compare()
        elif time.monotonic() - self._compared_s > SUSPICION_S and self._suspects_conflict():
            await self.compare(hashes=False)

    def _are_hashes_due(self, is_asked: bool) -> bool:
        waited_s = time.monotonic() - self._hashed_s
        scan_s = self._hashed.scan_s
        # Data can be corrupted without any sign.
        if waited_s > max(REGULAR_S, REGULAR_FACTOR * scan_s):
            return True
        has_news = self._has_news()
        # Someone waits for the health, and the last result is obsolete.
        if has_news and is_asked:
            return waited_s > ASKED_FACTOR * scan_s
        # The pause keeps a member that restarts in a loop from causing scans all the time.
        soon_s = max(SOON_S, SOON_FACTOR * scan_s)
        if has_news:
            return waited_s > soon_s
        # The voter may have lagged. The pause doubles, because its hash may never be available.
        if self._has_unverified_voter():
            return waited_s > soon_s * 2.0**self._repeats
        return False

    def _has_news(self) -> bool:
        if self._are_hashes_requested:
            return True
        return self._circumstances().has_news_since(self._hashed_under)

    def _has_unverified_voter(self) -> bool:
        """Whether a voter responds, and did not have the majority's hash the last time."""
        voters = [each for each in self._candidates() if each.is_voter and each.endpoint]
        return any(each.name not in self._hashed.verified for each in voters)

    def _suspects_conflict(self) -> bool:
        """Whether a comparison without hashes, which is cheap, may change what is known."""
        # A majority may respond by now, and decide.
        if self._is_disputed:
            return True
        # A member that differed has left, and only a comparison removes its reason from the health.
        member_ids = {each.id for each in self._candidates()}
        if any(member not in member_ids for member in self._differing):
            return True
        # On a connected cluster, a silent member keeps an endpoint if an etcd of another cluster
        # responds there (`View._compared_at`). A comparison reports that member as `foreign`.
        absent = [node for node in self._supervisor.nodes if node.state is not State.RUNNING]
        if any(self._endpoint_of(node) for node in absent):
            return True
        # The end of such a difference shows without hashes.
        if any(each.aspect != "hash" for each in self._differing.values()):
            return True
        return any(_disagree(a, b) for a, b in combinations(self._polls_with_leader(), 2))

    # What the supervisor knows without a request.

    def _candidates(self) -> list[Candidate]:
        """All members. Those that the supervisor cannot ask still count toward the quorum."""
        nodes = self._supervisor.nodes
        candidates = [
            Candidate(node.name, node.member_id, self._endpoint_of(node), not node.learner)
            for node in nodes
        ]
        for member, is_learner in nodes.external_members.items():
            candidates.append(Candidate(f"{member:x}", member, "", not is_learner))
        return candidates

    def _polls_with_leader(self) -> list[ReportedStatus]:
        """The last polls of the running members that have a leader."""
        running = [node for node in self._supervisor.nodes if node.state is State.RUNNING]
        polls = [node.page.status() for node in running]
        return [poll for poll in polls if poll and poll.leader]

    def _circumstances(self) -> Circumstances:
        alarms = [bool(poll.alarms & AlarmFlag.CORRUPT) for poll in self._polls_with_leader()]
        processes = []
        for node in self._supervisor.nodes:
            totals = node.page.totals()
            if totals and totals.process:
                processes.append((node.member_id, totals.process))
        return Circumstances(
            has_alarmed_member=any(alarms),
            has_unalarmed_member=not all(alarms),
            processes=frozenset(processes),
            responding=frozenset(each for each in self._candidates() if each.endpoint),
        )

    # One comparison, and its result.

    async def _compare(self, hashes: bool) -> Comparison:
        if hashes:
            self._consume_news()
        candidates = self._candidates()
        # `compare` leaves out a member that fails, so only a cancellation or a bug raises here.
        try:
            found = await compare(candidates, self._tls, self._login, hashes=hashes)
        finally:
            self._running = None
            self._compared_s = time.monotonic()
        if hashes:
            self._hashed = found
            self._hashed_s = self._compared_s
        self._update_differing(candidates, found)
        self._is_disputed = bool(found.dispute)
        self._on_result(self._differing)
        reasons = self._reasons(candidates, found)
        self._supervisor.health.note_comparison(reasons, self._hashed.not_seen())
        return found

    def _consume_news(self) -> None:
        """Called before the hashes are requested, so that news during the scan causes another."""
        if self._has_news():
            self._repeats = 0
        else:
            self._repeats = min(self._repeats + 1, REPEATS_MAX)
        self._hashed_under = self._circumstances()
        self._are_hashes_requested = False

    def _update_differing(self, candidates: Sequence[Candidate], found: Comparison) -> None:
        """Record each change as an event. A member that has left the cluster is forgotten."""
        earlier, self._differing = self._differing, {}
        for member in candidates:
            before = earlier.get(member.id)
            now = _difference_after(found, member.name, before)
            if now is not None:
                self._differing[member.id] = now
            if now is not None and before is None:
                self._supervisor.events.append("member.differs", member.name, reason=now.text)
            if now is None and before is not None:
                self._supervisor.events.append("member.agrees", member.name)

    def _differing_by_name(self, candidates: Sequence[Candidate]) -> dict[str, Difference]:
        differing = self._differing
        return {each.name: differing[each.id] for each in candidates if each.id in differing}

    def _reasons(self, candidates: Sequence[Candidate], found: Comparison) -> list[HealthReason]:
        """One reason for each member that differs, and at most one for a dispute."""
        differing = self._differing_by_name(candidates)
        reasons = [_reason(name, difference) for name, difference in differing.items()]
        # A comparison without hashes cannot see a dispute about hashes, so the last one with
        # hashes counts too. A dispute is settled if an earlier majority named the wrong member.
        for comparison in (found, self._hashed):
            if comparison.is_open(differing):
                reasons.append({"member": None, "code": "differs", "text": comparison.dispute})
                break
        return reasons


def _disagree(a: ReportedStatus, b: ReportedStatus) -> bool:
    """Whether two polls suggest a conflict. They are from different moments, so prove none."""
    # Outside an election, two leaders mean two clusters.
    if a.leader != b.leader:
        return True
    # The same log entries must lead to the same revision.
    have_same_entries = a.applied == a.commit == b.applied == b.commit
    return have_same_entries and a.revision != b.revision


def _difference_after(found: Comparison, name: str, before: Difference | None) -> Difference | None:
    """How a member differs after a comparison; None = it is not known to differ."""
    if name in found.differing:
        return found.differing[name]
    if before is None:
        return None
    # Only the majority's hash shows that wrong keys were repaired.
    if before.aspect == "hash":
        return None if name in found.verified else before
    # Silence is not agreement: the member must have responded, without a conflict.
    return None if name in found.consistent else before


def _reason(name: str, difference: Difference) -> HealthReason:
    code: ReasonCode = "differs" if difference.is_of_data else "foreign"
    return {"member": name, "code": code, "text": difference.sentence(name)}
