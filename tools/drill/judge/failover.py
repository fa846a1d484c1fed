"""Splits the failover after each fault into its parts. Pure.

    part      from                        until
    detect    the fault                   the first campaign
    elect     the first campaign          a leader is elected
    commit    the election                the first write of the new term is committed
    client    that commit                 the client that changes endpoints is served again
    recover   the end of the fault        every endpoint shows all writes acknowledged by that end

The first four need the supervisor's events. The last follows from the clients' answers, so it is
known for any etcd.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, islice
from math import inf
from typing import Any, Final, TypeAlias

from conclave.tools.drill.judge.leader_loss import LeaderLoss, cause_of
from conclave.tools.drill.judge.measure import Sample
from conclave.tools.drill.report.document import FAILOVER, Failover, Injection, Window, gaps_of

Event: TypeAlias = Mapping[str, Any]
"""An event of the supervisor, with `at_ms`."""


LATE_MS: Final = 250.0
"""How late an election of a real etcd may be noticed. It does not report elections, so the
supervisor observes them, perhaps later than the clients."""


class AcknowledgedOperations:
    """Acknowledged operations, ordered by the time of their answer."""

    def __init__(self, samples: Iterable[Sample]) -> None:
        self._ordered = sorted(
            (sample for sample in samples if sample.acked), key=lambda sample: sample.end_ms or 0.0
        )
        self._highest = list(accumulate((sample.revision for sample in self._ordered), max))

    def since(self, at_ms: float) -> Iterator[Sample]:
        """Yield the operations answered at `at_ms` or later."""
        return islice(self._ordered, self._place(at_ms), None)

    def first_write(self, since_ms: float, client: str | None = None) -> float | None:
        """Return when the first write after `since_ms` was acknowledged, to any client or to the
        given one."""
        for sample in self.since(since_ms):
            if sample.kind == "write" and client in (None, sample.client):
                return sample.end_ms
        return None

    def caught_up(self, since_ms: float) -> float | None:
        """Return when every endpoint had shown the writes acknowledged by `since_ms`; None = never.

        An endpoint that never answers again is left out, because its member may have been removed.
        """
        place = self._place(since_ms)
        needed = self._highest[place - 1] if place else 0
        missing = {sample.endpoint for sample in self.since(since_ms)}
        for sample in self.since(since_ms):
            if sample.revision >= needed:
                missing.discard(sample.endpoint)
                if not missing:
                    return sample.end_ms
        return None

    def _place(self, at_ms: float) -> int:
        return bisect_left(self._ordered, at_ms, key=lambda sample: sample.end_ms or 0.0)


def failovers_of(
    samples: Sequence[Sample],
    windows: Iterable[Window],
    injections: Iterable[Injection],
    events: Sequence[Event],
    ended_ms: float,
    losses: Sequence[LeaderLoss] = (),
) -> list[Failover]:
    """Follow each fault until the next one, or until the end of the run."""
    answers = AcknowledgedOperations(samples)
    faults = [each for each in injections if each.harmful]
    gaps = tuple(windows)
    own: dict[int | None, list[Event]] = defaultdict(list)
    for event in events:
        at_ms = event["at_ms"]
        if at_ms < ended_ms:
            own[cause_of(faults, losses, at_ms, at_ms)].append(event)
    return [
        _failover(fault, gaps_of(gaps, fault.number), own[fault.number], answers)
        for fault in faults
    ]


def _failover(
    fault: Injection,
    gaps: Sequence[Window],
    events: Sequence[Event],
    answers: AcknowledgedOperations,
) -> Failover:
    campaign_ms = _first(events, "raft.campaign", fault.at_ms)
    elected_ms = _first(events, "leader.elected", campaign_ms)
    commit_ms = client_ms = None
    if elected_ms is None:
        campaign_ms = None  # an isolated member campaigns, and the leader stays
    else:
        # The supervisor commits a write to confirm a new leader. A client's write may come first.
        proofs = _first(events, "cluster.ready", elected_ms), answers.first_write(elected_ms)
        commit_ms = min((proof for proof in proofs if proof is not None), default=None)
    if commit_ms is not None:
        client_ms = answers.first_write(commit_ms, FAILOVER)
    if gaps and campaign_ms is not None:
        last_ms = commit_ms or elected_ms or inf
        observed = any(event.get("observed") for event in events)
        since_ms = campaign_ms - (LATE_MS if observed else 0.0)
        ended = [gap for gap in gaps if gap.began_ms <= last_ms and gap.ended_ms >= since_ms]
        if not ended and gaps[0].ended_ms < campaign_ms:
            # The client was served before this election began, so the election did not end its
            # outage.
            campaign_ms = elected_ms = commit_ms = client_ms = None
        elif ended and commit_ms is not None:
            client_ms = ended[0].ended_ms
            # The supervisor may learn of the leader after the client was served.
            campaign_ms = min(campaign_ms, client_ms)
            elected_ms, commit_ms = min(elected_ms or inf, client_ms), min(commit_ms, client_ms)
    recovered_ms = None if fault.ended_ms is None else answers.caught_up(fault.ended_ms)
    return Failover(
        injection=fault.number,
        elections=sum(event["type"] == "leader.elected" for event in events),
        detect_ms=_difference(campaign_ms, fault.at_ms),
        elect_ms=_difference(elected_ms, campaign_ms),
        commit_ms=_difference(commit_ms, elected_ms),
        client_ms=_difference(client_ms, commit_ms),
        unavailable_ms=max((gap.length_ms for gap in gaps), default=0.0),
        recover_ms=_difference(recovered_ms, fault.ended_ms),
    )


def _first(events: Sequence[Event], kind: str, since_ms: float | None) -> float | None:
    if since_ms is None:
        return None
    moments = (e["at_ms"] for e in events if e["type"] == kind and e["at_ms"] >= since_ms)
    return next(moments, None)


def _difference(later_ms: float | None, earlier_ms: float | None) -> float | None:
    return None if later_ms is None or earlier_ms is None else later_ms - earlier_ms
