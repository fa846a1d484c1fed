"""Tells whether the services of a run on Kubernetes are still at work."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import TypeAlias

from conclave.cluster.model.trace import END, WATCH, Record
from conclave.tools.explore.backend.processes import CpuUse
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.model.records import is_routine, resource_of, without_numbers
from conclave.tools.explore.model.start import processes_of
from conclave.tools.explore.run.services import Services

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

    def __init__(self, services: Services, trace: RunTrace, owners: Mapping[str, str]) -> None:
        self._services = services
        self.cpu = CpuUse(lambda: services.pids(owners))
        self._trace = trace
        self._owners = owners
        self._since_ms = time.time() * 1e3
        self._kinds = set[tuple[str, ...]]()
        self._records: list[Record] = []
        self.watches: Watches = frozenset()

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

    def given_up(self, watches: Watches) -> list[Watch]:
        """Return those of these watches that are not open, although the running process has asked
        for their resource, or has no watch at all. Some libraries open a watch on first use."""
        present = {it.replica: it for it in processes_of(self._services.starts(), self._records)}
        asked = {
            (self._owners[name], resource_of(each), each.group)
            for name in self._services.running() & present.keys()
            for each in present[name].records
        }
        watching = {service for service, _, _ in self.watches}
        return sorted(it for it in watches - self.watches if it in asked or it[0] not in watching)
