"""Measures outages, rates and latencies from the operations of the clients. Pure.

An outage of one client is a *window*. In this example, ✓ is a timely success and ✗ a failure:

    writes of one client   ✓ ✓ ✗ ✗ late ✓ ✓ ✓ ✓
                               └ window ┘

A window begins when the first failed or late operation was due. It ends with the answer to the
first timely success that three more follow. If all operations of a window succeeded, only its
longest time without an answer counts.

The loss of a leader begins a new window if the previous leader has answered in between. If the
client was slow already, this window ends when the client gets answers again, however late.

All times are milliseconds since the load began. Figures that need the supervisor's events are None
for a foreign etcd.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, pairwise, takewhile
from math import ceil, inf
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

from conclave.percentile import percentile
from conclave.tools.check import Operation
from conclave.tools.check.history import DeleteRange, Put, Range, Txn
from conclave.tools.drill.judge.lateness import PUNCTUAL, Lateness
from conclave.tools.drill.judge.leader_loss import LeaderLoss, cause_of
from conclave.tools.drill.report.document import (
    FAILOVER,
    Injection,
    LoadFigures,
    Phase,
    Slice,
    Window,
)

STALL_MS: Final = 25.0
"""An answer that takes longer counts as an outage."""
USUAL_FACTOR: Final = 2.0
"""On a slow cluster, the limit is this many times the 99th percentile before the first fault."""
CALM_WRITES: Final = 3
"""Successes after the first one that end an outage."""
PHASE_MIN_MS: Final = 25.0
"""A phase shorter than this has no rate."""
SLICES_MAX: Final = 240
SLICE_STEPS_MS: Final = (100, 250, 500, 1_000, 5_000, 10_000, 60_000, 600_000)
Kind: TypeAlias = Literal["write", "read"]


class Sample(msgspec.Struct, frozen=True, gc=False):
    """One operation of the load, reduced to what the figures need."""

    client: str
    """`FAILOVER`, the client that changes endpoints, or the endpoint that a client is bound to."""
    kind: Kind | None
    """None for serializable reads and lease calls, which do not show whether the cluster serves."""
    due_ms: float
    end_ms: float | None
    """None = no answer."""
    acked: bool
    took_ms: float
    """Time since the request was sent. It leaves out the probe's own delay."""
    revision: int
    """The revision in the answer; 0 = none."""
    endpoint: str

    @property
    def sent_ms(self) -> float:
        """When the request was sent; without an answer, when it was due."""
        return self.due_ms if self.end_ms is None else self.end_ms - self.took_ms

    @property
    def latency_ms(self) -> float:
        """Time from when the operation was due until its answer."""
        return (self.end_ms or self.due_ms) - self.due_ms


def samples_of(operations: Iterable[Operation], began_ns: int, ended_ns: int) -> list[Sample]:
    """Return the operations that were due while the load ran, ordered by that time.

    The drill's own compactions have no endpoint, and are left out.
    """
    samples = [
        _sample(operation, began_ns)
        for operation in operations
        if operation.endpoint and began_ns <= operation.intended_ns <= ended_ns
    ]
    return sorted(samples, key=lambda sample: sample.due_ms)


def _sample(operation: Operation, began_ns: int) -> Sample:
    end_ns = operation.end_ns
    return Sample(
        client=FAILOVER if operation.client == FAILOVER else operation.endpoint,
        kind=_kind(operation),
        due_ms=(operation.intended_ns - began_ns) / 1e6,
        end_ms=None if end_ns is None else (end_ns - began_ns) / 1e6,
        acked=operation.outcome == "ok",
        took_ms=((end_ns or operation.start_ns) - operation.start_ns) / 1e6,
        revision=operation.response.revision if operation.response else 0,
        endpoint=operation.endpoint,
    )


def probe_lateness_ms(samples: Iterable[Sample]) -> float:
    """Return how late the probe sent its requests (p99), which limits the precision of all
    latencies."""
    late = sorted(each.latency_ms - each.took_ms for each in samples if each.acked)
    return round(percentile(late, 0.99), 3) if late else 0.0


def _kind(operation: Operation) -> Kind | None:
    match operation.request:
        case Put() | Txn() | DeleteRange():
            return "write"
        case Range(serializable=False):
            return "read"
        case _:
            return None


# Outages.


class Outage(NamedTuple):
    """A time in which one client was not served, and the operations that show it."""

    began_ms: float
    ended_ms: float
    samples: Sequence[Sample]
    slow_ms: float
    """The latency just before it, if the client was slow already; else 0."""


def stall_of(samples: Iterable[Sample], until_ms: float, share: float = 0.99) -> float:
    """Return the latency above which an answer counts as an outage.

    Args:
        until_ms: time of the first fault. Latencies before it are normal for this cluster.
        share: the percentile that counts as usual.
    """
    usual = sorted(each.took_ms for each in samples if each.acked and each.due_ms < until_ms)
    return max(STALL_MS, USUAL_FACTOR * percentile(usual, share)) if usual else STALL_MS


def windows_of(
    samples: Iterable[Sample],
    injections: Sequence[Injection],
    ended_ms: float,
    stall_ms: float = STALL_MS,
    losses: Sequence[LeaderLoss] = (),
    leaderless_ms: float = STALL_MS,
    lateness: Lateness = PUNCTUAL,
) -> list[Window]:
    """Find the outages of each client, ordered by their beginning.

    Args:
        stall_ms: an answer that takes longer counts as an outage.
        losses: the times without a leader.
        leaderless_ms: the same limit for operations that were under way in these times.
    """
    losses = [loss for loss in losses if loss.direct]

    def served(sample: Sample) -> bool:
        met = [loss for loss in losses if loss.overlaps(sample.due_ms, sample.end_ms or inf)]
        timely = sample.acked and sample.took_ms <= (leaderless_ms if met else stall_ms)
        return timely and all(_leaderless_ms(sample, loss) <= STALL_MS for loss in met)

    def cause(outage: Outage) -> int | None:
        # The operation may have been sent before the fault. A fault that comes when clients are
        # already waiting is not the cause.
        spared = {loss.injection for loss in losses if _is_older(outage, loss)}
        return cause_of(
            (each for each in injections if each.number not in spared),
            (loss for loss in losses if loss.injection not in spared),
            outage.began_ms,
            min(outage.began_ms + outage.slow_ms + stall_ms, outage.ended_ms),
        )

    def window(client: str, kind: Kind, outage: Outage) -> Window:
        # A write that is under way fails with its leader. Its wait until then was a usual latency.
        number = cause(outage)
        faults_ms = (loss.began_ms for loss in losses if loss.injection == number)
        began_ms = max([outage.began_ms, *faults_ms])
        return Window(
            client=client,
            kind=kind,
            began_ms=began_ms,
            ended_ms=outage.ended_ms,
            injection=number,
            probe_late_ms=lateness.within(began_ms, outage.ended_ms),
        )

    clients: dict[tuple[str, Kind], list[Sample]] = defaultdict(list)
    for sample in samples:
        if sample.kind is not None:
            clients[sample.client, sample.kind].append(sample)
    windows = [
        window(client, kind, outage)
        for (client, kind), own in clients.items()
        for began_ms, end_ms in _gaps(own, ended_ms, served)
        for outage in _outages(_between(own, began_ms, end_ms), began_ms, end_ms, losses)
    ]
    return sorted(windows, key=lambda window: window.began_ms)


def uncounted_ms(
    samples: Iterable[Sample], faults: Sequence[Injection], stall_ms: float, lateness: Lateness
) -> float:
    """Return the slowest write of the client that fails over which would be an outage on a fast
    cluster, but is below `stall_ms`; 0 = none. Without faults, the whole run counts."""
    spans = [(each.at_ms, each.ended_ms or inf) for each in faults] or [(0.0, inf)]
    waits_ms = (
        lateness.waited_ms(each.sent_ms, each.sent_ms + each.took_ms)
        for each in samples
        if STALL_MS < each.took_ms <= stall_ms
        if each.acked and (each.client, each.kind) == (FAILOVER, "write")
        if any(lo - each.took_ms < each.sent_ms < hi for lo, hi in spans)
    )
    return max((ms for ms in waits_ms if ms > STALL_MS), default=0.0)


def _leaderless_ms(sample: Sample, loss: LeaderLoss) -> float:
    """Return how long an operation waited while no member led. No usual latency excuses that."""
    return min(sample.end_ms or inf, loss.led_ms) - max(sample.sent_ms, loss.lost_ms)


def _precedes(sample: Sample, loss: LeaderLoss) -> bool:
    """Return whether an operation succeeded under the leader that was then lost."""
    return sample.acked and sample.due_ms < loss.lost_ms and (sample.end_ms or inf) < loss.led_ms


def _is_older(outage: Outage, loss: LeaderLoss) -> bool:
    """Return whether the lost leader has answered all operations of an outage, or whether most of
    the outage lay before the fault and the rest before the campaign."""
    if all(_precedes(each, loss) and each.due_ms < loss.began_ms for each in outage.samples):
        return True
    mostly_before = loss.began_ms - outage.began_ms > outage.ended_ms - loss.began_ms
    return mostly_before and outage.ended_ms < (loss.campaign_ms or loss.lost_ms)


def _gaps(
    samples: Iterable[Sample], ended_ms: float, served: Callable[[Sample], bool]
) -> Iterator[tuple[float, float]]:
    began_ms: float | None = None
    served_ms, calm = ended_ms, 0
    for sample in samples:
        if not served(sample):
            began_ms = sample.due_ms if began_ms is None else began_ms
            served_ms, calm = ended_ms, 0
        elif began_ms is not None:
            if calm == 0:
                served_ms = sample.end_ms or sample.due_ms
            calm += 1
            if calm > CALM_WRITES:
                yield began_ms, served_ms
                began_ms = None
    if began_ms is not None:
        yield began_ms, served_ms


def _outages(
    samples: Sequence[Sample], began_ms: float, ended_ms: float, losses: Iterable[LeaderLoss]
) -> Iterator[Outage]:
    """Split the operations of a gap at the leader losses. Each part without a failure is shortened
    to its longest time without an answer, because a slow cluster still serves."""
    cuts = sorted({cut for loss in losses for cut in _cuts(samples, loss) if cut < len(samples)})
    answers = sorted(each.end_ms or inf for each in samples if each.acked)
    counted_ms = began_ms
    for first, last in pairwise([0, *cuts, len(samples)]):
        part = samples[first:last]
        lo_ms = max(counted_ms, part[0].due_ms) if first else began_ms
        ends = [each.end_ms or inf for each in takewhile(lambda each: each.acked, reversed(part))]
        failed = len(ends) < len(part)
        if failed:
            hi_ms = min(ends) if ends and last in cuts else ended_ms
        else:
            hi_ms = max(ends) if last in cuts else ended_ms
            lo_ms, hi_ms = longest_silence(answers, lo_ms, hi_ms)
        if not cuts or hi_ms - lo_ms > (0.0 if failed else STALL_MS):
            counted_ms = hi_ms
            yield Outage(lo_ms, hi_ms, part, samples[first - 1].took_ms if first else 0.0)


def longest_silence(
    responses_ms: Iterable[float], lo_ms: float, hi_ms: float
) -> tuple[float, float]:
    """Return the longest part of an interval without a response. The responses are sorted."""
    moments = [lo_ms, *(at_ms for at_ms in responses_ms if lo_ms < at_ms < hi_ms), hi_ms]
    return max(pairwise(moments), key=lambda pair: pair[1] - pair[0])


def _cuts(samples: Sequence[Sample], loss: LeaderLoss) -> Iterator[int]:
    """Yield the index of the first operation that a leader loss has hit, if others precede it. If
    the client was slow already, also yield the index from which it is answered steadily again."""

    def steady(until: int) -> bool:
        latest = samples[max(0, until - CALM_WRITES - 1) : until]
        return len(latest) > CALM_WRITES and all(each.acked for each in latest)

    if not samples or not loss.overlaps(samples[0].due_ms, samples[-1].due_ms):
        return
    hit = max((place for place, each in enumerate(samples, 1) if _precedes(each, loss)), default=0)
    if hit:
        yield hit
    if steady(hit):
        places = range(hit + CALM_WRITES + 1, len(samples))
        after = (place for place in places if samples[place].due_ms > loss.ended_ms)
        yield from islice(filter(steady, after), 1)


# Load.


def load_of(
    samples: Sequence[Sample],
    injections: Iterable[Injection],
    ended_ms: float,
    lateness: Lateness = PUNCTUAL,
) -> list[LoadFigures]:
    """Compute rates and latencies before, during and after the faults."""
    figures = []
    for phase, (lo_ms, hi_ms) in phases(injections, ended_ms).items():
        within = _between(samples, lo_ms, hi_ms)
        for kind in ("write", "read"):
            latencies = sorted(
                lateness.waited_ms(each.due_ms, each.end_ms or each.due_ms)
                for each in within
                if each.acked and each.kind == kind
            )
            if latencies:
                rate = len(latencies) * 1e3 / (hi_ms - lo_ms)
                figures.append(_figures(phase, kind, rate, latencies))
    return figures


def phases(injections: Iterable[Injection], ended_ms: float) -> dict[Phase, tuple[float, float]]:
    """Return the half-open interval of each phase. Without a fault, the whole run is "before"."""
    faults = [each for each in injections if each.harmful]
    first_ms = min([ended_ms, *(fault.at_ms for fault in faults)])
    last_ms = max([first_ms, *(ended_ms if f.ended_ms is None else f.ended_ms for f in faults)])
    spans: dict[Phase, tuple[float, float]] = {
        "before": (0.0, first_ms),
        "during": (first_ms, min(last_ms, ended_ms)),
        "after": (last_ms, ended_ms),
    }
    if ended_ms - last_ms < PHASE_MIN_MS:
        del spans["after"]
    return {phase: (lo, hi) for phase, (lo, hi) in spans.items() if hi > lo}


def _between(samples: Sequence[Sample], lo_ms: float, hi_ms: float) -> Sequence[Sample]:
    first = bisect_left(samples, lo_ms, key=lambda sample: sample.due_ms)
    return samples[first : bisect_left(samples, hi_ms, key=lambda sample: sample.due_ms)]


def _figures(phase: Phase, kind: Kind, rate: float, latencies: Sequence[float]) -> LoadFigures:
    return LoadFigures(
        phase=phase,
        kind=kind,
        rate=rate,
        p50_ms=percentile(latencies, 0.5),
        p90_ms=percentile(latencies, 0.9),
        p99_ms=percentile(latencies, 0.99),
        p999_ms=percentile(latencies, 0.999),
        max_ms=latencies[-1],
    )


def slices_of(samples: Sequence[Sample], ended_ms: float) -> list[Slice]:
    """Split the run into intervals for plots."""
    width_ms = next(
        (step for step in SLICE_STEPS_MS if ended_ms / step <= SLICES_MAX), SLICE_STEPS_MS[-1]
    )
    return [
        _slice(float(at_ms), _between(samples, at_ms, at_ms + width_ms))
        for at_ms in range(0, ceil(ended_ms), width_ms)
    ]


def _slice(at_ms: float, samples: Sequence[Sample]) -> Slice:
    latencies = sorted(sample.latency_ms for sample in samples if sample.acked)
    return Slice(
        at_ms=at_ms,
        acked=len(latencies),
        failed=len(samples) - len(latencies),
        p50_ms=percentile(latencies, 0.5) if latencies else None,
        p99_ms=percentile(latencies, 0.99) if latencies else None,
    )
