"""Follows the objects and the services during one wait of a comparison."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Final

from conclave.cluster.model.trace import END, WATCH, WITH_STATE, Record
from conclave.tools.explore.backend.kube.clean_runs import Watch
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.records import is_routine, resource_of, without_numbers
from conclave.tools.explore.model.waits import (
    BURST_S,
    CPU_POLL_S,
    OBJECTS_POLL_MAX_S,
    OBJECTS_POLL_MIN_S,
    TIMERS_S,
)
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.kinds import KindNames
from conclave.tools.explore.objects.snapshot import Naming, Objects, Snapshot
from conclave.tools.explore.objects.timers import has_timer
from conclave.tools.explore.run.services import CpuUse, Services

STATES_MAX: Final = 4


class Activity:
    """What has happened since its creation.

    Args:
        compare: returns the differences of a snapshot; None = nothing is expected yet.
        patience_s: returns for how long a snapshot is not accepted, because it may still change.
    """

    def __init__(
        self,
        cluster: KubeCluster,
        services: Services,
        compare: Callable[[Snapshot], Sequence[Difference] | None],
        patience_s: Callable[[Snapshot], float] = lambda _: 0.0,
    ) -> None:
        self._cluster = cluster
        self._services = services
        self._compare = compare
        self._patience_s = patience_s
        self._pending_until_s = self._looked_s = 0.0
        """Both as values of `waited_s`."""
        self.is_pending = False
        self.pending_s = 0.0
        """Both as in `Look`."""
        self._owners = cluster.scenario.owners
        self._cpu = CpuUse(cluster, self._owners)
        self._is_computing = True
        self._request_kinds = set[tuple[str, ...]]()
        self._unequal: Objects | None = None
        """The objects, unless they are as expected: a masked field may change at any time."""
        self.snapshot = Snapshot()
        self.last_states = deque[Snapshot](maxlen=STATES_MAX)
        """The snapshots after the last changes."""
        self.differences: Sequence[Difference] | None = None
        self.watches = frozenset[Watch]()
        self.began_s = self.active_s = self.changed_s = cluster.clock.now_s()
        """The beginning, the last activity of any kind, and the last one that was not a request."""

    @property
    def waited_s(self) -> float:
        """The time since its creation."""
        return self._cluster.clock.now_s() - self.began_s

    def look(self) -> None:
        """Wait a moment, and read the objects and the trace."""
        # The pause grows with the wait, to leave the CPU to the others.
        pause_s = min(max(OBJECTS_POLL_MIN_S, self.waited_s / 5), OBJECTS_POLL_MAX_S)
        snapshot, seen_s = self._await_pause(pause_s)
        if self.is_pending:
            self.pending_s += self.waited_s - self._looked_s
        self._looked_s = self.waited_s
        self._read_trace()
        if snapshot is not self.snapshot:
            self.snapshot, self.differences = snapshot, self._compare(snapshot)
            timers_s = TIMERS_S if has_timer(snapshot.present) else 0.0
            self._pending_until_s = max(timers_s, self._patience_s(snapshot))
            is_expected = self.differences == []
            unequal = None if is_expected else Naming(snapshot, (), KindNames()).objects()
            if unequal != self._unequal or not self.last_states:
                self._unequal = unequal
                self.last_states.append(snapshot)
                self.changed_s = max(self.changed_s, seen_s)
                self.active_s = max(self.active_s, seen_s)
        self.is_pending = self.waited_s < self._pending_until_s
        if self.waited_s > CPU_POLL_S:  # most waits end sooner
            self._is_computing = self._cpu.is_busy()

    def _await_pause(self, pause_s: float) -> tuple[Snapshot, float]:
        """Return the objects after a pause, and when they were first seen. A step's first changes
        come in a burst, and a comparison is expensive. So this waits for the burst's end."""
        clock, store = self._cluster.clock, self._cluster.store
        snapshot, seen_s = store.snapshot(), clock.now_s()
        while True:
            self._services.timeline.sleep(pause_s)
            if (newer := store.snapshot()) is snapshot:
                return snapshot, seen_s
            snapshot, seen_s = newer, clock.now_s()
            if self.waited_s > BURST_S:
                return snapshot, seen_s

    def disturb(self) -> None:
        """Let the quiet time begin again."""
        self.active_s = self.changed_s = self._cluster.clock.now_s()

    def is_idle(self) -> bool:
        """Whether neither the services nor Kubernetes are at work."""
        return not self._is_computing and self._cluster.is_at_rest()

    def lost(self, watches: frozenset[Watch]) -> list[Watch]:
        """Return those of these watches that are not open, although the running process has asked
        for their resource, or has no watch at all. Some libraries open a watch on first use."""
        records = (it for process in self._services.running_processes() for it in process.records)
        asked = {watch for record in records for watch in self._watches_of(record)}
        watching = {each.service for each in self.watches}
        closed = watches - self.watches
        lost = (it for it in closed if it in asked or it.service not in watching)
        return sorted(lost, key=lambda it: (it.service, it.resource))

    def _read_trace(self) -> None:
        """Only a new kind of request is activity. Polls repeat one."""
        by_connection = dict[int, list[Watch]]()
        for each in self._cluster.records():
            if each.verb == WATCH and each.outcome == "ok":
                by_connection[each.connection] = self._watches_of(each)
            elif each.verb == END:
                by_connection.pop(each.connection, None)
            if each.time_ms > 1e3 * self.began_s and not is_routine(each):
                words = without_numbers(each.request)
                kind = each.service, each.verb, each.key, each.outcome, words
                if kind not in self._request_kinds:
                    self._request_kinds.add(kind)
                    self.active_s = max(self.active_s, (each.time_ms + (each.took_ms or 0)) / 1e3)
        self.watches = frozenset(chain.from_iterable(by_connection.values()))

    def _watches_of(self, record: Record) -> list[Watch]:
        """A watch also counts without its scope, because the scope may be random."""
        watch = Watch(self._owners[record.service], resource_of(record), record.group)
        if record.verb != WATCH:
            return [watch]
        words = record.request.split(", ")
        selectors = (it for it in words if it != WITH_STATE and not it.startswith("from "))
        return [watch, watch._replace(scope=" ".join([record.key, *selectors]))]
