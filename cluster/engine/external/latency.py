"""Estimates the heartbeat latency in an external etcd, which does not report it. Pure.

    a status               takes the way to the supervisor
    a read at the leader   also waits for a majority
    a read at a follower   also takes one round trip to the leader

The differences give that round trip. If the way to the supervisor is slow or missing, etcd's own
probes count too. They follow a change only after minutes.
"""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median_low
from typing import Final

from conclave.cluster.engine.external.evidence import PolledMember, Read
from conclave.cluster.supervisor.heartbeats import Heartbeats
from conclave.node.metrics.heartbeat_log import SentHeartbeat

RECENT_READS: Final = 5
NOISE_S: Final = 0.001
ROUND_TRIP_S_MIN: Final = 0.000_05
SLOW_LINK_S: Final = 0.05


def delay_s(statuses_s: Sequence[float]) -> float:
    """The time that a link takes at worst, by the durations of the last requests for a status.

    A high estimate keeps jitter from looking like late heartbeats. The slowest request counts only
    while it is the last one, so that a single delay does not hide them.
    """
    return max(statuses_s[-1], sorted(statuses_s)[-2:][0]) if statuses_s else 0.0


def wait_s(read_s: float, link_s: float) -> float:
    """The part of a read's duration that the link to the supervisor cannot explain. A response in
    several packets can take a slow link twice as long."""
    return max(0.0, read_s - (link_s if link_s < SLOW_LINK_S else 2 * link_s))


def round_trip_s(read: Read, leader: PolledMember) -> float:
    """The round trip to the leader within a follower's read."""
    waits_s = [each.wait_s for each in leader.reads if each.leader == leader.id][-3:]
    majority_s = median_low(waits_s) if leader.responds and waits_s else read.wait_s / 2
    return max(read.wait_s - majority_s, min(read.wait_s / 2, NOISE_S), ROUND_TRIP_S_MIN)


def heartbeats(member: PolledMember, leader: PolledMember) -> Heartbeats:
    """The recent round trips between the leader and another member."""
    reads = [
        read
        for read in list(member.reads)[-RECENT_READS:]
        if member.responds and read.leader == leader.id and read.sent_s >= member.changed_s
    ]
    answered = [
        SentHeartbeat(round(read.sent_s * 1e9), round(round_trip_s(read, leader) * 1e9))
        for read in reads
    ]
    probe_s = leader.probes_s.get(member.id, member.probes_s.get(leader.id))
    if probe_s is not None and reads:  # etcd averages its probes, so an old delay stays in them
        probe_s = min(probe_s, median_low(e.ended_s - e.sent_s for e in reads) - member.fastest_s)
    is_exact = all(each.responds and each.delay_s < SLOW_LINK_S for each in (member, leader))
    probe_ms = None if is_exact or probe_s is None else probe_s * 1e3
    is_hidden = not (member.responds and leader.responds)
    doubt = (
        "" if is_exact else f"the supervisor has {'no' if is_hidden else 'a slow'} link to an end"
    )
    return Heartbeats(answered, probe_ms=probe_ms, are_estimates=True, doubt=doubt)
