"""Probes the members of a cluster, and reads their metrics, during one diagnosis."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

from conclave.cluster.diagnosis.sample import Caller, Durations, Keyspace, MemberSample, Sample
from conclave.cluster.measurement.access import Access
from conclave.cluster.measurement.callers import callers_at
from conclave.cluster.measurement.keyspace import survey_keyspace
from conclave.cluster.measurement.machine import find_members
from conclave.cluster.measurement.probes import Prober, accepts_connections
from conclave.cluster.model.diagnosis import DiagnosedMember
from conclave.cluster.model.state import State
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.metrics import Histogram, Metrics
from conclave.cluster.observe.rates import added, growth, has_restarted
from conclave.cluster.observe.reader import Reader
from conclave.cluster.observe.tls import Tls
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.transport.tls import ClientFiles

METRICS_S: Final = 0.25
"""How long a sample waits for metrics. Later ones count for the next sample."""
OUTER_METRICS_S: Final = 2.0
"""The same for the first and the last reading."""
ROLES: Final = {False: "follower", True: "learner"}
OBSERVATION: Final = frozenset({"Check", "MemberList", "Status"})
"""The methods that observers call. They are not load."""
K = TypeVar("K")


class ObservedMembers:
    def __init__(self, supervisor: Supervisor, access: Access) -> None:
        self._supervisor = supervisor
        self._nodes = supervisor.nodes
        self._access = access
        self._runs_members = supervisor.config.capabilities.runs_members
        self._tls = Tls(access.tls or ClientFiles())
        self._probers: dict[str, Prober] = {}
        self._probing: list[asyncio.Task[None]] = []
        self._metrics_readers: dict[str, Reader] = {}
        self._reading: dict[str, asyncio.Task[None]] = {}
        """The reader of the metrics at each endpoint, and its last request."""
        self._verified: dict[str, str] = {}
        """The endpoint at which each member has been seen. No other gets the token."""
        self._readings: dict[str, Metrics] = {}
        """The last metrics of each member."""
        self._sampled: dict[str, Metrics] = {}
        """Those that the samples include."""
        self._waits_since_s: dict[str, float] = {}
        """Since when a node has had writes for its disk, without any sync."""
        self.places: dict[str, tuple[int, Path]] = {}
        """As `members.Places`."""

    async def begin(self) -> None:
        """Take the first metrics, and probe until `close`."""
        await self.read_metrics()
        if not self._runs_members:
            readers = {node.name: self._reader(node.name) for node in self._nodes}
            addresses = {name: each.place.address for name, each in readers.items() if each}
            ports = {name: (each.host, each.port) for name, each in addresses.items()}
            self.places = await asyncio.to_thread(find_members, ports)
        self._follow_members()

    def close(self) -> None:
        for task in (*self._probing, *self._reading.values()):
            task.cancel()
        for reader in self._metrics_readers.values():
            reader.close()

    async def read_metrics(self, timeout_s: float = OUTER_METRICS_S) -> None:
        """A page that takes longer counts when it arrives."""
        seen = filter(None, map(self._verified_endpoint, self._nodes))
        awaited = {*seen, *self._access.metrics_endpoints}
        # During a defragmentation, etcd may serve its metrics but not its status.
        silent = (node.endpoint for node in self._nodes if not self._runs_members)
        for endpoint in {*awaited, *filter(None, silent)}:
            if endpoint not in self._reading or self._reading[endpoint].done():
                self._reading[endpoint] = asyncio.create_task(self._read(endpoint))
        if awaited:
            await asyncio.wait([self._reading[each] for each in awaited], timeout=timeout_s)

    async def fill(self, sample: Sample, *, is_last: bool) -> None:
        """Add the probes and the metrics since the previous sample."""
        self._follow_members()
        names = {node.member_id: node.name for node in self._nodes}
        for name, member in sample.members.items():
            self._probers[name].take(member, is_last=is_last)
            if (now := self._readings.get(name)) is not (before := self._sampled.get(name)):
                assert now is not None
                if before is not None and not has_restarted(before, now):
                    _add_growth(member, before, now, names)
                    self._follow_disk(name, member, now)
                self._sampled[name] = now
            member.is_defragmenting = bool(
                now and now.is_defragmenting and member.presence != "down"
            )
        for name, member in sample.members.items() if is_last else ():
            if member.pings_failed and (reader := self._reader(name)) is not None:
                member.accepts_connections = await accepts_connections(reader.place)

    def _reader(self, name: str) -> Reader | None:
        """A new reader for a member; None = it has no endpoint. The supervisor renews the token."""
        node = self._nodes.get(name)
        if node is None:
            return None
        verified = self._verified_endpoint(node)
        if not (url := verified or (node.endpoint if node.state is State.UNKNOWN else "")):
            return None
        login = Login(token=self._access.token() if verified else "")
        return Reader(url, self._tls, Session(login))

    async def callers(self, seconds: float) -> dict[str, list[Caller]]:
        """The clients of conclave's nodes in the next seconds."""
        names = [name for name, reading in self._readings.items() if reading.is_conclave]
        places = {name: reader.place for name in names if (reader := self._reader(name))}
        found = await asyncio.gather(*(callers_at(e, seconds, self._tls) for e in places.values()))
        return dict(zip(places, found, strict=True))

    async def keyspace(self) -> Keyspace | None:
        """The keys, read at a follower if one serves."""
        leader = self._supervisor.readiness.leadership.leader
        voters = [node for node in self._nodes.serving if self._may_read(node)]
        chosen = min(voters, key=lambda node: node.name == leader, default=None)
        reader = self._reader(chosen.name) if chosen else None
        return await survey_keyspace(reader) if reader else None

    def pids(self) -> set[int | None]:
        """The processes of the members on this machine."""
        return {*(node.pid for node in self._nodes), *(pid for pid, _ in self.places.values())}

    def documents(self) -> list[DiagnosedMember]:
        leader = self._supervisor.readiness.leadership.leader
        versions = {name: each.version for name, each in self._readings.items()}
        return [
            {
                "name": node.name,
                "role": "leader" if node.name == leader else ROLES[node.learner],
                "version": versions.get(node.name, ""),
            }
            for node in self._nodes
        ]

    def settings(self, own: Mapping[str, Any]) -> dict[str, Any]:
        """The supervisor's settings. An external etcd reports only its quota."""
        if self._runs_members:
            return dict(own)
        quotas = [each.quota_bytes for each in self._readings.values()]
        return {"quota-backend-bytes": min(quotas)} if quotas else {}

    def _verified_endpoint(self, node: Node) -> str:
        if self._runs_members:
            return node.direct_endpoint
        if node.state is State.RUNNING and not node.hidden_endpoint:
            self._verified[node.name] = node.endpoint
        return self._verified.get(node.name, "")

    def _follow_members(self) -> None:
        for node in self._nodes:
            if node.name not in self._probers:
                reader, may_read = partial(self._reader, node.name), partial(self._may_read, node)
                prober = self._probers[node.name] = Prober(node.member_id, reader, may_read)
                self._probing.append(asyncio.create_task(prober.run()))

    def _may_read(self, node: Node) -> bool:
        return not node.learner and bool(self._verified_endpoint(node))

    async def _read(self, endpoint: str) -> None:
        """A page counts for the member whose ID it has."""
        reader = self._metrics_readers.setdefault(endpoint, Reader(endpoint, self._tls))
        with suppress(OSError):
            reading = await reader.metrics()
            if name := self._nodes.name_of(reading.member_id):
                self._readings[name] = reading
                self._sampled.setdefault(name, reading)

    def _follow_disk(self, name: str, member: MemberSample, now: Metrics) -> None:
        """A sync that never ends is in no histogram."""
        if now.waiting_batches and not member.syncs.count:
            since_s = self._waits_since_s.setdefault(name, time.monotonic())
            member.disk_wait_ms = round((time.monotonic() - since_s) * 1e3)
        else:
            self._waits_since_s.pop(name, None)


def _add_growth(
    member: MemberSample, before: Metrics, now: Metrics, names: Mapping[int, str]
) -> None:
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
