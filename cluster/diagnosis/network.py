"""`network`: the messages between the leader and a member are late, lost or blocked.

A linearizable read at a follower needs a round trip to the leader. The part of its duration that
the processes and disks of the two do not explain is that of their link.

    slow followers     the cause lies at
    some               each of them, or its link to the leader
    most               the leader

Only the links of the leader carry messages, so each leader's samples are judged apart.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from statistics import fmean, median
from typing import Final

from conclave.cluster.diagnosis.finding import (
    OUTAGE_MS,
    Finding,
    beside,
    found_at,
    percent,
)
from conclave.cluster.diagnosis.sample import Sample
from conclave.cluster.diagnosis.signals import Member, Signals, lacks_contact
from conclave.wording import format_measured, listed

DELAY_MS: Final = 12.0
"""The least unexplained delay of a slow link."""
LOST_MS: Final = 50.0
"""A read that takes this much longer than the fastest has waited for a retransmission."""
UNANSWERED: Final = 0.1
"""A link loses messages if this fraction of its heartbeats gets no response."""
SLOW_SAMPLES_MIN: Final = 3
"""A link must be slow in so many samples, or in half of them."""
ELECTION_SAMPLES: Final = 3
"""The samples before an election in which the followers lose their leader one by one."""
WAITS: Final = 3.0
"""A read can wait this many times for each pause or sync at the ends of its link."""
STALLS: Final = 8.0
"""On a busy machine, a read waits for a CPU about so many times as often as a ping."""
RETRANSMISSION_MS: Final = 150.0
"""Linux sends a lost segment again after 200 ms, or a little earlier if more segments follow."""
STEADY: Final = 3.0
"""With a plain delay, the median is at most so many times the fastest."""
LONG_WAIT_MS: Final = 400.0
"""A process or a disk that waits so long loses contact by itself."""
EFFECTS: Final = {"cut": "blocks", "loss": "loses", "delay": "delays", "uneven": "delays or loses"}
ALIKE: Final = 0.25
"""A link with this fraction of the worst delay is affected too."""


@dataclass(frozen=True, slots=True)
class Link:
    """The link between a leader and one follower, during one term."""

    follower: str
    delays_ms: list[list[float]]
    """By sample: the follower's reads without the way to the observer, or else round trips."""
    explained_ms: float
    """The part of their mean that the ends of the link may cause."""
    always_explained_ms: float
    """The same for the fastest ones. A busy machine delays most requests, but not all."""
    unanswered: float
    is_cut: bool

    @property
    def all_ms(self) -> list[float]:
        """The fastest first."""
        return sorted(ms for each in self.delays_ms for ms in each) or [0.0]

    @property
    def mean_ms(self) -> float:
        return fmean(self.all_ms)

    @property
    def fast_ms(self) -> float:
        """The tenth percentile."""
        return (all_ms := self.all_ms)[len(all_ms) // 10]

    @property
    def excess_ms(self) -> float:
        """The delay that only the network explains."""
        excess_ms = self.mean_ms - self.explained_ms, self.fast_ms - self.always_explained_ms
        return OUTAGE_MS if self.is_cut else max(*excess_ms, 0.0)

    @property
    def is_slow(self) -> bool:
        least_ms = max(DELAY_MS, self.mean_ms / 2)
        slow = sum(max(each) >= least_ms for each in self.delays_ms)
        lasts = slow >= min(SLOW_SAMPLES_MIN, len(self.delays_ms) / 2)
        # A rare loss changes the mean little, but shows in many samples.
        late_ms = max(LOST_MS, WAITS * self.explained_ms)
        is_often_late = sum(max(each) >= late_ms for each in self.delays_ms) > SLOW_SAMPLES_MIN
        is_delayed = lasts and self.excess_ms >= DELAY_MS
        return self.is_cut or self.is_lossy or is_delayed or is_often_late

    @property
    def is_lossy(self) -> bool:
        return self.unanswered >= UNANSWERED

    def is_worse_than(self, other: Link) -> bool:
        """In an overloaded cluster all links look slow, and some cross the threshold by chance."""
        is_slower = self.mean_ms >= 2 * other.mean_ms or self.fast_ms >= 2 * other.fast_ms
        return self.is_cut or self.is_lossy or is_slower


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    found: dict[str | None, Finding] = {}
    # A member gets one finding, that of its worst term.
    for (leader, _), group in groupby(seen.samples, lambda each: (each.leader, each.term)):
        samples = list(group)
        if samples[0] is not seen.samples[0]:
            del samples[0]  # its reads have waited for the election
        if samples and leader in seen.members and not _is_stopped(seen.members[leader], earlier):
            for each in _judge(seen, seen.members[leader], samples, earlier):
                found[each.node] = max(each, found.get(each.node, each), key=lambda f: f.weight_ms)
    yield from found.values()


def _is_stopped(member: Member, earlier: Sequence[Finding]) -> bool:
    """Whether a member may fail to respond for seconds on any link."""
    disks = found_at(earlier, member.name, "disk")
    has_stalled = any(each.details["kind"] != "slow" for each in disks)
    is_down = bool(found_at(earlier, member.name, "down"))
    return member.is_stuck or member.has_untimed_pauses or has_stalled or is_down


def _judge(
    seen: Signals, leader: Member, samples: list[Sample], earlier: Sequence[Finding]
) -> Iterator[Finding]:
    followers = [e for e in seen.others(leader) if not _is_stopped(e, earlier)]
    links = [_link(seen, leader, each, samples, earlier) for each in followers]
    links = [each for each in links if each.delays_ms or each.is_cut]
    if not (slow := [each for each in links if each.is_slow]):
        return
    least_ms = max(ALIKE * max(each.excess_ms for each in slow), DELAY_MS / 2)
    least_unanswered = ALIKE * max(each.unanswered for each in slow)
    affected = [
        each
        for each in links
        if each in slow or each.excess_ms >= least_ms or each.unanswered > least_unanswered > 0
    ]
    if samples[-1] is not seen.samples[-1] and any(each.is_cut for each in slow):
        # A leader is replaced when it has lost its followers. They notice that one by one.
        before = (_link(seen, leader, e, samples[:-ELECTION_SAMPLES], earlier) for e in followers)
        affected = affected if any(each.is_cut for each in before) else links
    if len(affected) > max(1, len(links) / 2):
        yield _finding(seen, leader.name, leader.name, affected, links)
        return
    best = min((e for e in links if e not in slow), key=lambda each: each.mean_ms, default=None)
    for each in slow:
        if best is None or each.is_worse_than(best):
            yield _finding(seen, each.follower, leader.name, [each], links)


def _link(
    seen: Signals, leader: Member, member: Member, samples: list[Sample], earlier: Sequence[Finding]
) -> Link:
    delays_ms, unanswered, cut = [], [], 0
    for sample in samples:
        own, led = sample.members.get(member.name), sample.members.get(leader.name)
        if own is None or led is None or {own.presence, led.presence} != {"running"}:
            continue
        trips = led.round_trips.get(member.name) or own.round_trips.get(leader.name)
        if own.reads_ms:
            delays_ms.append([ms - member.link_ms for ms in own.reads_ms])
        elif trips and trips.count:
            delays_ms.append([trips.mean_ms])
        unanswered.append(led.unanswered.get(member.name, 0.0))
        cut += lacks_contact(own)
    ends = member, leader
    # A slow link to the observer can pass the larger response of a read in two round trips.
    syncs_ms = sum(each.syncs.mean_ms for each in ends) + member.link_ms
    troubles_ms = sum(_trouble_ms(seen, each, member, earlier) for each in ends)
    stalls_ms = sum(each.stall_ms for each in ends if not each.is_lossy)
    if max([troubles_ms, *(e.silence_ms for e in ends if not e.is_lossy)]) >= LONG_WAIT_MS:
        cut, unanswered = 0, []  # an end explains the lost contact
    cut_min = max(1, min(SLOW_SAMPLES_MIN, len(samples) // 2)) if member.pings_ms else 1
    observing_ms = member.stall_ms + seen.own_lateness_ms
    return Link(
        follower=member.name,
        delays_ms=delays_ms,
        explained_ms=WAITS * syncs_ms + troubles_ms + STALLS * stalls_ms + observing_ms,
        always_explained_ms=syncs_ms + troubles_ms + WAITS * stalls_ms,
        unanswered=fmean(unanswered or [0.0]),
        is_cut=cut >= cut_min,
    )


def _trouble_ms(seen: Signals, end: Member, follower: Member, earlier: Sequence[Finding]) -> float:
    """The delay of a follower's reads that the findings at one end of its link can cause."""
    found = found_at(earlier, end.name, "cpu", "load")
    # The pings already count for a busy machine.
    found_ms = sum(each.weight_ms for each in found if each.node or each.cause == "load")
    # A slow disk builds up a queue.
    found_ms += 2 * sum(each.weight_ms for each in found_at(earlier, end.name, "disk"))
    if load_ms := sum(e.weight_ms for e in earlier if e.cause == "load"):  # it may slow all members
        usual_ms = seen.usual(lambda each: each.wait_ms(each.reads_ms) or each.stall_ms, follower)
        found_ms += min(usual_ms, load_ms)
    return WAITS * found_ms


def _finding(seen: Signals, node: str, leader: str, slow: list[Link], links: list[Link]) -> Finding:
    worst = max(slow, key=lambda each: each.excess_ms)
    all_ms, member = worst.all_ms, seen.members[worst.follower]
    others = {e.follower: median(e.all_ms) for e in links if e not in slow and e.delays_ms}
    what = f"{'Reads at' if member.reads_ms else 'Round trips to'} {member.name}"
    evidence = {"median_ms": median(all_ms), "fastest_ms": all_ms[0], "slowest_ms": all_ms[-1]}
    late = sum(ms - all_ms[0] >= LOST_MS for ms in all_ms) / len(all_ms)
    if worst.is_cut:
        kind, text = "cut", f"{member.name} ran, but had no contact with the leader {leader}."
        evidence = {"failed_reads_count": member.count(lambda each: each.reads_failed)}
    elif worst.is_lossy and all_ms[0] < DELAY_MS:
        kind = "loss"
        text = f"{percent(worst.unanswered)} of the heartbeats to {member.name} got no response."
        evidence["unanswered_percent"] = 100 * worst.unanswered
    elif all_ms[0] >= median(all_ms) / STEADY and all_ms[0] >= DELAY_MS / 2:
        kind, text = "delay", f"{what} took {format_measured(median(all_ms))}{beside(others)}."
    else:
        kind = "loss" if all_ms[0] < DELAY_MS and all_ms[-1] >= RETRANSMISSION_MS else "uneven"
        least, most = format_measured(all_ms[0]), format_measured(all_ms[-1])
        text = f"{what} took {least} at best, but up to {most}."
        evidence["late_percent"] = 100 * late
    if others:
        evidence["other_median_ms"] = max(others.values())
    peers = listed([each.follower for each in slow]) if node == leader else f"the leader {leader}"
    return Finding(
        cause="network",
        node=node,
        summary=f"the network {EFFECTS[kind]} its messages to and from {peers}",
        text=f"{text} The processes and disks at both ends do not explain that.",
        evidence=evidence,
        details={"kind": kind, **({} if node == leader else {"link": f"{leader}-{node}"})},
        next=f"check the network from {node} to {peers}, for example with mtr",
        weight_ms=max(worst.excess_ms, DELAY_MS),
        has_ended=worst.is_cut
        and not any(lacks_contact(e.last) for e in seen.running)
        and seen.leader is not None,
    )
