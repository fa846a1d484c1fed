"""Splits the failover after each fault into its parts. Pure.

    part      from                        until
    detect    the fault                   the first campaign
    elect     the first campaign          a leader is elected
    commit    the election                the first write of the new term is committed
    client    that commit                 the client that changes endpoints is served again
    recover   the end of the fault        every endpoint shows all writes acknowledged by that end

The first four need the supervisor's events. The last follows from the clients' answers, so it is
known for any etcd. A fault with several elections shows the parts of its first. If the new
leader is lost before its first commit, that of a later term counts.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, islice
from math import inf
from typing import Final, NamedTuple

from conclave.tools.drill.judge.lateness import PUNCTUAL, Lateness
from conclave.tools.drill.judge.leader_loss import Event, LeaderLoss
from conclave.tools.drill.judge.measure import Sample
from conclave.tools.drill.report.document import FAILOVER, Failover, Injection, Window, write_gaps

LATE_MS: Final = 250.0
"""How late an election of a real etcd may be noticed. It does not report elections, so the
supervisor observes them, perhaps later than the clients."""

# The values of `Failover.note`.
REGAINED: Final = "the leader recovered before an election"
NOT_ELECTED: Final = "no leader was elected before the end of the run"
NOT_COMMITTED: Final = "no write was committed before the end of the run"
NOT_SERVED: Final = "no client write was acknowledged before the end of the run"
UNRELATED: Final = "the fault did not affect the leader, and its outage ended before the election"
SEEN_LATE: Final = "the election was observed late, so its times are upper bounds"


class Moments(NamedTuple):
    """When the parts of a failover ended, in order; None = not known, and `note` says why."""

    campaign_ms: float | None = None
    elected_ms: float | None = None
    commit_ms: float | None = None
    client_ms: float | None = None
    note: str = ""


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

    def first_write(
        self, since_ms: float, client: str | None = None, sent_ms: float = -inf
    ) -> float | None:
        """Return when the first write after `since_ms` was acknowledged, to any client or to the
        given one. Writes that were sent before `sent_ms` do not count."""
        for sample in self.since(since_ms):
            own = sample.kind == "write" and client in (None, sample.client)
            if own and sample.sent_ms >= sent_ms:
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
    lateness: Lateness = PUNCTUAL,
) -> list[Failover]:
    """Return the consequences of each fault, until the end of the run."""
    answers = AcknowledgedOperations(samples)
    gaps = write_gaps(windows)
    late_ms = LATE_MS if any(event.get("observed") for event in events) else 0.0
    found = []
    for fault in (each for each in injections if each.harmful):
        own = [
            each for each in losses if each.injection == fault.number and each.lost_ms < ended_ms
        ]
        caused = [gap for gap in gaps if gap.injection == fault.number or _prolongs(own, gap)]
        found.append(_failover(fault, caused, own, answers, late_ms, lateness))
    return found


def _prolongs(losses: Iterable[LeaderLoss], gap: Window) -> bool:
    """Return whether an outage lasted through an election, whichever fault began it."""
    return any(loss.direct and gap.began_ms <= loss.led_ms <= gap.ended_ms for loss in losses)


def _failover(
    fault: Injection,
    gaps: Sequence[Window],
    losses: Sequence[LeaderLoss],
    answers: AcknowledgedOperations,
    late_ms: float,
    lateness: Lateness,
) -> Failover:
    elections = [loss for loss in losses if loss.elected]
    if elections:
        moments = _moments(elections[0], gaps, answers, late_ms)
    elif losses:
        moments = Moments(note=NOT_ELECTED if losses[-1].led_ms == inf else REGAINED)
    else:
        moments = Moments()
    recover_ms = None
    if fault.ended_ms is not None and (recovered_ms := answers.caught_up(fault.ended_ms)):
        recover_ms = lateness.waited_ms(fault.ended_ms, recovered_ms)
    return Failover(
        injection=fault.number,
        elections=len(elections),
        detect_ms=_difference(moments.campaign_ms, fault.at_ms),
        elect_ms=_difference(moments.elected_ms, moments.campaign_ms),
        commit_ms=_difference(moments.commit_ms, moments.elected_ms),
        client_ms=_difference(moments.client_ms, moments.commit_ms),
        unavailable_ms=max((gap.length_ms for gap in gaps), default=0.0),
        recover_ms=recover_ms,
        note=moments.note,
        probe_late_ms=max((gap.probe_late_ms for gap in gaps), default=0.0),
    )


def _moments(
    loss: LeaderLoss, gaps: Sequence[Window], answers: AcknowledgedOperations, late_ms: float
) -> Moments:
    """Return the moments of one election.

    Args:
        gaps: the outages that the fault caused for the client that fails over.
        late_ms: how late the supervisor may have noticed the campaign.
    """
    elected_ms = loss.led_ms
    campaign_ms = elected_ms if loss.campaign_ms is None else loss.campaign_ms
    # The supervisor commits a write to confirm a new leader. A client's write may come first, but
    # the answer to an older write may be from the lost leader.
    written_ms = answers.first_write(elected_ms, sent_ms=loss.lost_ms)
    commit_ms = min(loss.ended_ms, inf if written_ms is None else written_ms)
    if commit_ms == inf:
        return Moments(campaign_ms, elected_ms, note=NOT_COMMITTED)
    earliest_ms = loss.lost_ms if loss.signalled else max(loss.began_ms, campaign_ms - late_ms)
    ended = [gap for gap in gaps if gap.began_ms <= commit_ms and gap.ended_ms >= earliest_ms]
    if not loss.direct and not ended and gaps and gaps[0].ended_ms < campaign_ms:
        return Moments(note=UNRELATED)
    client_ms = answers.first_write(commit_ms, FAILOVER, loss.lost_ms)
    if client_ms is None:
        return Moments(campaign_ms, elected_ms, commit_ms, note=NOT_SERVED)
    if ended:
        client_ms = next((gap for gap in ended if gap.ended_ms >= commit_ms), ended[-1]).ended_ms
    # The supervisor may learn of the leader after the client was served.
    late = loss.campaign_ms is None or client_ms < elected_ms
    return Moments(
        min(campaign_ms, client_ms),
        min(elected_ms, client_ms),
        min(commit_ms, client_ms),
        client_ms,
        SEEN_LATE if late else "",
    )


def _difference(later_ms: float | None, earlier_ms: float | None) -> float | None:
    return None if later_ms is None or earlier_ms is None else later_ms - earlier_ms
