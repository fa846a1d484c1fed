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
    duration,
    found_at,
    listed,
    moving_leader,
    percent,
)
from conclave.cluster.diagnosis.sample import Sample
from conclave.cluster.diagnosis.signals import Member, Signals

DELAY_MS: Final = 12.0
"""The least unexplained delay of a slow link."""
LOST_MS: Final = 50.0
"""A read that takes this much longer than the fastest has waited for a retransmission."""
UNANSWERED: Final = 0.1
SLOW_SAMPLES_MIN: Final = 3
"""A link must be slow in so many samples, or in half of them."""
WAITS: Final = 3.0
"""A read can wait this many times for each pause or sync at the ends of its link."""
ALIKE: Final = 0.25
"""A link with this fraction of the worst delay is affected too."""


@dataclass(frozen=True, slots=True)
class Link:
    """The link between a leader and one follower, during one term."""

    follower: str
    delays_ms: list[list[float]]
    """By sample: the follower's reads without the way to the observer, or else round trips."""
    explained_ms: float
    unanswered: float
    is_cut: bool

    @property
    def all_ms(self) -> list[float]:
        return [ms for each in self.delays_ms for ms in each]

    @property
    def mean_ms(self) -> float:
        return fmean(self.all_ms or [0.0])

    @property
    def excess_ms(self) -> float:
        return OUTAGE_MS if self.is_cut else max(self.mean_ms - self.explained_ms, 0.0)

    @property
    def is_slow(self) -> bool:
        limit_ms = DELAY_MS + self.explained_ms
        slow = sum(max(each) >= limit_ms for each in self.delays_ms)
        lasts = slow >= min(SLOW_SAMPLES_MIN, len(self.delays_ms) / 2)
        return self.is_cut or self.is_lossy or (lasts and self.excess_ms >= DELAY_MS)

    @property
    def is_lossy(self) -> bool:
        return self.unanswered >= UNANSWERED


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    found: dict[str | None, Finding] = {}
    for (leader, _), group in groupby(seen.samples, lambda each: (each.leader, each.term)):
        samples = list(group)
        if samples[0] is not seen.samples[0]:
            del samples[0]  # its reads have waited for the election
        if samples and leader in seen.members and not _is_stopped(earlier, leader):
            for each in _judge(seen, seen.members[leader], samples, earlier):
                found[each.node] = max(each, found.get(each.node, each), key=lambda f: f.weight_ms)
    yield from found.values()


def _is_stopped(earlier: Sequence[Finding], name: str | None) -> bool:
    """Whether another cause keeps a member from responding for seconds."""
    stalled = [each for each in found_at(earlier, name, "disk") if each.details["kind"] != "slow"]
    return bool(stalled or found_at(earlier, name, "down"))


def _judge(
    seen: Signals, leader: Member, samples: list[Sample], earlier: Sequence[Finding]
) -> Iterator[Finding]:
    followers = [e for e in seen.others(leader) if not _is_stopped(earlier, e.name)]
    links = [_link(seen, leader, each, samples, earlier) for each in followers]
    links = [each for each in links if each.delays_ms or each.is_cut]
    if not (slow := [each for each in links if each.is_slow]):
        return
    least_ms = max(ALIKE * max(each.excess_ms for each in slow), DELAY_MS / 2)
    affected = [each for each in links if each in slow or each.excess_ms >= least_ms]
    if len(affected) > max(1, len(links) / 2):
        yield _finding(seen, leader.name, leader.name, affected, links)
    else:
        yield from (_finding(seen, each.follower, leader.name, [each], links) for each in slow)


def _link(
    seen: Signals, leader: Member, member: Member, samples: list[Sample], earlier: Sequence[Finding]
) -> Link:
    delays_ms, unanswered, cut = [], [], 0
    for sample in samples:
        own, led = sample.members.get(member.name), sample.members.get(leader.name)
        if own is None or led is None or own.presence != "running":
            continue
        trips = led.round_trips.get(member.name) or own.round_trips.get(leader.name)
        if own.reads_ms:
            delays_ms.append([ms - member.link_ms for ms in own.reads_ms])
        elif trips and trips.count:
            delays_ms.append([trips.mean_ms])
        unanswered.append(led.unanswered.get(member.name, 0.0))
        cut += not own.has_contact or 0 < own.reads_failed == len(own.reads_ms)
    ends = member, leader
    explained_ms = WAITS * sum(each.syncs.mean_ms + _pause_ms(each, earlier) for each in ends)
    if loads := [each.weight_ms for each in earlier if each.cause == "load"]:
        usual_ms = seen.usual(lambda each: each.wait_ms(each.reads_ms), member)
        is_loaded = found_at(earlier, member.name, "load") or found_at(earlier, leader.name, "load")
        explained_ms += WAITS * (max(loads) if is_loaded or not member.reads_ms else usual_ms)
    if found_at(earlier, member.name, "disk") or found_at(earlier, leader.name, "disk"):
        explained_ms *= WAITS  # a slow disk builds up a queue
    pauses = any(found_at(earlier, each.name, "cpu", "disk", "load") for each in ends)
    if pauses and (explained_ms > 500 or max(each.silence_ms for each in ends) > 400):
        cut, unanswered = 0, []
    return Link(
        member.name,
        delays_ms,
        explained_ms + member.stall_ms + seen.own_lateness_ms,
        fmean(unanswered or [0.0]),
        cut >= max(1, min(SLOW_SAMPLES_MIN, len(samples) // 2))
        or (cut > 0 and not member.pings_ms),
    )


def _pause_ms(member: Member, earlier: Sequence[Finding]) -> float:
    """The pings of a member that is not starved wait for the observer's link."""
    return member.stall_ms if found_at(earlier, member.name, "cpu") or member.processes else 0.0


def _finding(seen: Signals, node: str, leader: str, slow: list[Link], links: list[Link]) -> Finding:
    worst = max(slow, key=lambda each: each.excess_ms)
    all_ms = sorted(worst.all_ms) or [0.0]
    others = {each.follower: each.mean_ms for each in links if each not in slow and each.all_ms}
    what = "Reads at" if seen.members[worst.follower].reads_ms else "Round trips to"
    peers = listed([each.follower for each in slow]) if node == leader else f"the leader {leader}"
    evidence = {"mean_ms": worst.mean_ms, "fastest_ms": all_ms[0], "slowest_ms": all_ms[-1]}
    late = sum(ms - all_ms[0] >= LOST_MS for ms in all_ms) / len(all_ms)
    if worst.is_cut:
        kind, summary = "cut", f"it is cut off from {peers}"
        text = f"{worst.follower} runs, but had no contact with the leader {leader}."
        evidence["failed_reads_count"] = seen.members[worst.follower].count(
            lambda e: e.reads_failed
        )
    elif worst.is_lossy and all_ms[0] < DELAY_MS:
        kind, summary = "loss", f"messages between it and {peers} are lost"
        text = f"{percent(worst.unanswered)} of the heartbeats to {worst.follower} get no response."
        evidence["unanswered_percent"] = 100 * worst.unanswered
    elif all_ms[len(all_ms) // 10] < DELAY_MS and late:
        kind, summary = "loss", f"messages between it and {peers} are lost"
        text = (
            f"{what} {worst.follower} take {duration(all_ms[0])} at best, but {percent(late)} of "
            f"them take up to {duration(all_ms[-1])}, as after a retransmission."
        )
        evidence["late_percent"] = 100 * late
    else:
        kind, summary = "delay", f"messages between it and {peers} are delayed"
        text = f"{what} {worst.follower} take {duration(median(all_ms))}{beside(others)}."
    if others:
        evidence["other_mean_ms"] = max(others.values())
    return Finding(
        cause="network",
        node=node,
        summary=summary,
        text=f"{text} The processes and disks at both ends do not explain that.",
        evidence=evidence,
        details={"kind": kind, **({} if node == leader else {"link": f"{leader}-{node}"})},
        next=f"check the network between {node} and {peers}, for example with mtr"
        + moving_leader(seen.measured, node),
        weight_ms=max(worst.excess_ms, DELAY_MS),
    )
