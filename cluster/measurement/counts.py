"""Turns two readings of a member's /metrics into the fields of a sample. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeVar

from conclave.cluster.diagnosis.sample import Durations, MemberSample
from conclave.cluster.observe.metrics import Histogram, Metrics
from conclave.cluster.observe.rates import added, growth

OBSERVATION: Final = frozenset({"Check", "MemberList", "Status"})
"""The methods that observers call. They are not load."""
K = TypeVar("K")


def fill(member: MemberSample, before: Metrics, now: Metrics, names: Mapping[int, str]) -> None:
    """Add the growth of the counters of one process.

    Args:
        names: the name of each member, by its ID.
    """

    def by_peer(first: Mapping[int, float], last: Mapping[int, float]) -> dict[str, int]:
        return {names[peer]: size for peer, size in _grown(first, last).items() if peer in names}

    member.syncs = _durations(before.syncs, now.syncs)
    if now.is_conclave:  # etcd's own round trips are averages over minutes
        trips = {
            names[peer]: _durations(before.round_trips.get(peer), each)
            for peer, each in now.round_trips.items()
            if peer in names
        }
        member.round_trips = {name: each for name, each in trips.items() if each.count}
    else:
        member.commits = _durations(before.commits, now.commits)
    member.peer_bytes = by_peer(before.received_bytes, now.received_bytes)
    member.peer_sent_bytes = by_peer(before.sent_bytes, now.sent_bytes)
    requests = _grown(before.requests, now.requests)
    member.requests = {method: n for method, n in requests.items() if method not in OBSERVATION}
    member.puts = int(growth(before.puts, now.puts))
    member.watch_events = int(growth(before.watch_events, now.watch_events))
    member.sent_bytes = int(growth(before.client_sent_bytes, now.client_sent_bytes))
    member.received_bytes = int(growth(before.client_received_bytes, now.client_received_bytes))
    member.cpu_ms = round(growth(before.cpu_s, now.cpu_s) * 1e3)
    member.database_bytes = now.database_bytes
    member.in_use_bytes = now.in_use_bytes
    member.quota_bytes = now.quota_bytes


def _durations(before: Histogram | None, now: Histogram) -> Durations:
    new = added(before, now)
    return Durations(new.count, round(new.sum_s * 1e3, 1))


def _grown(before: Mapping[K, float], now: Mapping[K, float]) -> dict[K, int]:
    """The growth of each counter that has grown."""
    return {key: n for key, value in now.items() if (n := int(growth(before.get(key), value)))}
