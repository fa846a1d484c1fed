"""Finds the silent links between the followers of an external etcd, from their metrics. Pure.

Followers exchange no Raft messages, and etcd lists a paused or cut-off peer as active for minutes.
But each member sends each peer *keep-alives* at a fixed rate. The receiver counts them under the
sender 0. The bytes that a follower sends to another follower show how much one peer contributes.
So the ratio of the two is the number of peers that the follower hears.

Source: etcd server/etcdserver/api/rafthttp/stream.go (linkHeartbeatMessage).
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations, pairwise
from typing import Final, NamedTuple

from conclave.cluster.engine.external.evidence import Evidence
from conclave.cluster.observe.metrics import Metrics

KEEP_ALIVE_S: Final = 5 / 3
"""Readings are multiples of this apart, so that each peer contributes equally."""
METRICS_AGE_S_MAX: Final = 10.0


class Step(NamedTuple):
    """The keep-alives between two readings."""

    periods: int
    """Its length in `KEEP_ALIVE_S`."""
    sent: float
    """The bytes to one follower."""
    received: float
    """The bytes from all peers."""


def intervals(readings: Sequence[Metrics]) -> list[tuple[Metrics, Metrics]]:
    """The pairs of a follower's readings since the last election. There are none for a server
    without keep-alives, such as a node of conclave."""
    calm = [e for e in readings if e.has_leader and e.leader_changes == readings[-1].leader_changes]
    return [
        pair for pair in pairwise(calm) if not pair[1].is_leader and 0 in pair[1].received_bytes
    ]


def silent_peers(readings: Sequence[Metrics], follower: int) -> int | None:
    """How many of its active peers a follower does not hear; None = the readings do not decide.

    A keep-alive can slip into the next interval, so two intervals have to show a silence.

    Args:
        follower: the ID of another follower.
    """
    steps = [
        Step(
            round((after.asked_s - before.asked_s) / KEEP_ALIVE_S),
            after.sent_bytes.get(follower, 0) - before.sent_bytes.get(follower, 0),
            after.received_bytes.get(0, 0) - before.received_bytes.get(0, 0),
        )
        for before, after in intervals(readings)
        if before.active_peers == after.active_peers == readings[-1].active_peers
    ]
    peers = len(readings[-1].active_peers) if readings else 0
    if any(a.sent * b.periods != b.sent * a.periods for a, b in pairwise(steps)):
        return _silent_on_average(steps, peers)
    counts = [max(0, peers - round(each.received / each.sent)) for each in steps[-3:] if each.sent]
    if sum(map(bool, counts)) >= 2:
        return sorted(counts)[-2]
    return 0 if counts and (not counts[-1] or counts.count(0) >= 2) else None


def _silent_on_average(steps: Sequence[Step], peers: int) -> int | None:
    """For keep-alives at another rate, as with --raft-read-timeout. In any time, each peer may send
    one less than this member. So the time must have enough of them to outweigh that."""
    least, sent, received = min(each.sent for each in steps if each.sent), 0.0, 0.0
    for step in reversed(steps):
        sent, received = sent + step.sent, received + step.received
        if sent > 2 * peers * least:
            return max(0, peers - round(received / sent))
    return None


def links(evidence: Evidence, now_s: float) -> dict[frozenset[str], bool]:
    """Whether pairs of followers are connected. A pair is missing if that is unknown.

    A cut needs both ends, and all members have to respond: else a third one may be the silent peer.
    """
    members, found = evidence.members.values(), {}
    settled_s = max((each.changed_s for each in members), default=now_s)
    for a, b in combinations((each for each in members if each.id != evidence.leader), 2):
        hears = []
        for own, peer in ((a, b), (b, a)):
            readings = [each for each in own.metrics if each.asked_s >= settled_s]
            if intervals(readings) and now_s - readings[-1].asked_s < METRICS_AGE_S_MAX:
                is_active = peer.id in readings[-1].active_peers
                silent = silent_peers(readings, peer.id) if is_active else 1
                hears += [] if silent is None else [not silent]
        if any(hears) or (len(hears) == 2 and all(each.responds for each in members)):
            found[frozenset((a.name, b.name))] = any(hears)
    return found


def are_all_connected(evidence: Evidence, now_s: float) -> bool:
    """Whether all members respond, and no link between followers is cut or unknown."""
    followers = len(evidence.members) - 1
    working = sum(links(evidence, now_s).values())
    all_respond = all(each.responds for each in evidence.members.values())
    return all_respond and working == followers * (followers - 1) // 2
