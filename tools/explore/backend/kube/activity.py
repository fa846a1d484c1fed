"""Tells whether the services of a run on Kubernetes are still at work."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final, TypeAlias

import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.trace import END, WATCH, Record
from conclave.tools.explore.records import is_routine, resource_of, without_numbers
from conclave.tools.explore.run.trace import RunTrace

BUSY_SHARE: Final = 0.03
"""Services that use more than this fraction of one CPU are computing."""
Watch: TypeAlias = tuple[str, str, str]
"""A service, a resource and its API group."""
Watches: TypeAlias = frozenset[Watch]


def open_watches(records: Iterable[Record], owners: Mapping[str, str]) -> Watches:
    """Return the watches that are open at the end of a trace."""
    by_connection = dict[int, Watch]()
    for record in records:
        if record.verb == WATCH and record.outcome == "ok":
            by_connection[record.connection] = (
                owners[record.service],
                resource_of(record),
                record.group,
            )
        elif record.verb == END:
            by_connection.pop(record.connection, None)
    return frozenset(by_connection.values())


class Activity:
    """The requests and the CPU time of services since its creation."""

    def __init__(self, client: ClusterClient, trace: RunTrace, owners: Mapping[str, str]) -> None:
        self._client = client
        self._trace = trace
        self._owners = owners
        self._since_ms = time.time() * 1e3
        self._kinds = set[tuple[str, ...]]()
        self._records: list[Record] = []
        self._cpu: tuple[float, float] | None = None
        """When the CPU time was read, and its value."""
        self.watches: Watches = frozenset()

    @property
    def has_requests(self) -> bool:
        """Whether the run had any at the last `has_news`."""
        return bool(self._records)

    def has_news(self) -> bool:
        """Read the trace, and return whether it has more than repetitions, such as polls."""
        self._records, known = self._trace.records(), len(self._kinds)
        self.watches = open_watches(self._records, self._owners)
        self._kinds.update(
            (each.service, each.verb, each.key, each.outcome, without_numbers(each.request))
            for each in self._records
            if each.time_ms > self._since_ms and not is_routine(each)
        )
        return len(self._kinds) > known

    def was_computing(self) -> bool:
        """Whether the services have used the CPU since the last call. The first call says yes."""
        before, now = self._cpu, (time.monotonic(), _cpu_s(self._pids()))
        self._cpu = now
        return before is None or abs(now[1] - before[1]) > BUSY_SHARE * (now[0] - before[0])

    def is_starting(self, services: Collection[str]) -> bool:
        """Whether a replica of these services has sent nothing since its start."""
        sent = self._since_starts().items()
        return any(self._owners[name] in services and not records for name, records in sent)

    def given_up(self, watches: Watches) -> list[Watch]:
        """Return those of these watches that are not open, although the running process has asked
        for their resource, or has no watch at all. Some libraries open a watch on first use."""
        asked = {
            (self._owners[name], resource_of(each), each.group)
            for name, records in self._since_starts().items()
            for each in records
        }
        watching = {service for service, _, _ in self.watches}
        return sorted(it for it in watches - self.watches if it in asked or it[0] not in watching)

    def _since_starts(self) -> dict[str, list[Record]]:
        """Return the records of each replica's present process."""
        rows, now_ms = self._client.status()["services"], time.time() * 1e3
        return {
            row["name"]: [
                each
                for each in self._records
                if each.service == row["name"] and each.time_ms > now_ms - row["uptime_ms"]
            ]
            for row in rows
            if row["name"] in self._owners and row["uptime_ms"] is not None
        }

    def _pids(self) -> list[int]:
        rows = self._client.status()["services"]
        return [row["pid"] for row in rows if row["name"] in self._owners and row["pid"]]


def _cpu_s(pids: Collection[int]) -> float:
    """The CPU time of processes and their descendants."""
    total_s = 0.0
    for pid in pids:
        with suppress(psutil.Error):
            program = psutil.Process(pid)
            total_s += sum(sum(it.cpu_times()[:4]) for it in (program, *program.children(True)))
    return total_s
