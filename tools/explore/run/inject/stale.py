"""Restarts a controller with a stale list, once the objects are right after a step.

compare ──► kill ──► restart ──► the old list ──► the watch replays ──► compare again
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

from conclave.cluster.model.point import REPLAY_PAUSE_S
from conclave.cluster.model.trace import EVENT
from conclave.tools.api.kv import KeyValues
from conclave.tools.explore.backend.backend import StateCheck
from conclave.tools.explore.model.records import resource_of
from conclave.tools.explore.model.waits import REPLAY_MAX_S, RETRY_S
from conclave.tools.explore.run.injector import FaultInjector


class StaleInjector(FaultInjector):
    """The fault `stale`."""

    def _prepare(self) -> None:
        self._version = 0
        """The revision that the list shows."""

    def arm(self, step: int) -> None:
        """Note the revision at the end of the earlier step. The trap is set at the restart."""
        if step and self._clean.action_of(step - 1) == self._planned.point.as_of:
            self._version = KeyValues(self._client).revision()

    def after_step(self, number: int, state: StateCheck) -> None:
        """Inject the fault if this step is the point's, or the last one that waits for it."""
        is_last = self._backend.scenario.compares_after(number)
        if is_last and self._clean.action_of(number) == self._planned.point.step:
            state.keep_objects(number)
            if restart := self._kill_service():
                self._spawn(partial(self._restart, restart))

    def _restart(self, restart: Callable[[], object]) -> None:
        point = self._planned.point
        self._client.set_trap(
            point.service, point.verb, "stale", key=point.key, version=self._version
        )
        restart()
        for replica in self._backend.scenario.owners:
            self._starts.wait_for(replica)
        if not self._await(self._has_listed, RETRY_S):
            self._miss(f"{point.service} did not send this list after its restart")
        self._fault.inject(self, point.service)()
        self._await(partial(self._has_replayed, time.time() * 1e3), REPLAY_MAX_S)

    def _has_listed(self) -> bool:
        return any(each["type"] == "trap.held" for each in self._client.events())

    def _has_replayed(self, began_ms: float) -> bool:
        resource = self._planned.point.key.partition("/")[0]
        events = (it for it in self._trace.records() if it.verb == EVENT)
        last_ms = max([began_ms, *(it.time_ms for it in events if resource_of(it) == resource)])
        return time.time() - last_ms / 1e3 > 3 * REPLAY_PAUSE_S
