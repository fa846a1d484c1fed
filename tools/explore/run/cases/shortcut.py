"""Ends the wait after a change of a field as soon as the operator is idle, and skips the rollout.

    pause the controller manager ──► change ──► the operator is idle ──► the next change
                                                  └──► in doubt: resume it, and wait as usual

The undo brings the old pod template back, so no pod has to be replaced. The first changes of a
search get both waits. They show whether the operator goes on after a pause, or after a rollout.

The shortcut may miss a reaction. So its fields are compared with creations, which take no shortcut,
and a field that differs is tried again without it (`verdict.cases`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

from conclave.cluster.model.trace import EVENT, Record
from conclave.tools.explore.backend.kube.clean_runs import Written
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.backend.processes import Threads
from conclave.tools.explore.model.records import LOOP_MIN, is_routine, real_changes
from conclave.tools.explore.model.timeline import Timeline
from conclave.tools.explore.model.waits import (
    IDLE_S,
    PAUSED_CONTROLLERS_S,
    PENDING_S,
    REACTION_QUIET_S,
)
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.rollouts import Backlog, backlog_of
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.run.cases.delivery import Version, busy_until_ms, is_in_flight
from conclave.tools.kube.errors import Refused

CHECKED_CHANGES: Final = 6
"""So many changes of a search are followed by the usual quiet time in any case."""


class Shortcut:
    """The shortcut of one run.

    Args:
        quiet_s: the silence that ends the usual wait.
    """

    def __init__(self, cluster: KubeCluster, timeline: Timeline, quiet_s: float) -> None:
        self._cluster = cluster
        self._timeline = timeline
        self._quiet_s = quiet_s
        self._habits = cluster.clean_runs.habits
        self._threads = Threads(cluster.pids(cluster.scenario.owners))
        self._paused: Snapshot | None = None
        """The objects at the pause; None = the controller manager is running."""
        self._rollout: Written | None = None
        """Of the change that has made a rollout due."""
        self._paused_s = self._changed_ms = 0.0
        self.is_taken = False
        """A wait of this run has ended early."""

    def before_change(self) -> None:
        """Pause the controller manager."""
        if self._paused is None:
            self._cluster.pause_controllers(PAUSED_CONTROLLERS_S)
            self._paused = self._cluster.store.snapshot()
            self._paused_s = self._cluster.clock.now_s()
        self._changed_ms = self._cluster.clock.now_ms()

    def resume(self) -> None:
        """Let the controller manager go on."""
        if self._paused is not None:
            self._paused = self._rollout = None
            self._cluster.resume_controllers()

    @property
    def skips_rollout(self) -> bool:
        """Whether a rollout is due. The operator may then report that it is not ready."""
        return bool(self._backlog().rollouts)

    def wait(self, is_complete: Callable[[], bool], usual_wait: Callable[[], bool]) -> bool:
        """Wait for the reaction to a change, and return whether the objects are at rest.

        Args:
            is_complete: whether the objects give no reason to expect more.
        """
        is_idle = self._paused is not None and self._await_operator(is_complete)
        backlog, awaits_rollout = self._backlog(), self._habits.awaits_rollout
        may_skip = is_idle and not backlog.has_other_work
        rollout = self._rollout = (self._rollout or self._written()) if backlog.rollouts else None
        may_stay_paused = awaits_rollout.get(rollout) is False if rollout else self._has_time()
        if may_skip and may_stay_paused and is_complete():
            self.is_taken = True
            return True
        revision = self._cluster.revision()
        self.resume()
        is_at_rest = usual_wait()
        if may_skip and rollout and not awaits_rollout.get(rollout):
            awaits_rollout[rollout] = not is_at_rest or self._has_changed_child(revision)
        return is_at_rest

    def _has_time(self) -> bool:
        """Whether another field fits into the pause."""
        return self._cluster.clock.now_s() - self._paused_s < PAUSED_CONTROLLERS_S - PENDING_S

    def _written(self) -> Written:
        written = filter(None, (each.after for each in self._cluster.store.writes()))
        return frozenset((each.kind, each.prefix or each.name) for each in written)

    def _await_operator(self, is_complete: Callable[[], bool]) -> bool:
        """Return whether the operator has done all that it can without Kubernetes' controllers."""
        habits = self._habits
        silence_s = self._quiet_s if habits.pauses else IDLE_S
        if not self._await_idle(silence_s):
            return False
        if reverted := self._backlog().reverted:
            try:
                for each in reverted:  # the controller manager would write only this
                    self._cluster.user.observe_generation(each.document)
            except Refused:  # the operator may just have deleted it
                return False
            if not self._await_idle(silence_s):
                return False
        if habits.pauses or (habits.checked_changes >= CHECKED_CHANGES and is_complete()):
            return True
        revision = self._cluster.revision()
        is_idle = self._await_idle(self._quiet_s)
        habits.checked_changes += 1
        habits.pauses |= self._has_changed_child(revision)
        return is_idle

    def _await_idle(self, silence_s: float) -> bool:
        """Wait until the services have all events and responses, and none of their threads runs."""
        cluster, clock = self._cluster, self._cluster.clock
        revision, end_s = cluster.revision(), clock.now_s() + silence_s + PENDING_S
        while clock.now_s() < end_s:
            self._timeline.sleep(IDLE_S)
            if cluster.store.revision < revision or self._threads.are_running():
                continue
            now_ms, records = clock.now_ms(), cluster.records()
            recent = [each for each in records if each.time_ms >= self._changed_ms]
            new = [each for each in recent if not is_routine(each)]
            last_ms = max(self._changed_ms, busy_until_ms(recent))
            # Some frameworks collect events for a moment before they call a handler.
            least_s = 0.0 if any(each.verb != EVENT for each in new) else REACTION_QUIET_S
            is_silent = now_ms - last_ms >= 1e3 * max(silence_s, least_s)
            if is_silent and not is_in_flight(self._versions(), records):
                return not _may_be_loop(new)
        return False

    def _versions(self) -> list[Version]:
        store = self._cluster.store
        key_of = Health(store.snapshot()).trace_key
        return [Version(key_of(it.after), it.revision) for it in store.writes() if it.after]

    def _backlog(self) -> Backlog:
        now = self._cluster.store.snapshot()
        paused = self._paused if self._cluster.has_controllers else None
        return backlog_of((paused or now).present, now.present)

    def _has_changed_child(self, revision: int) -> bool:
        """Whether a service has changed more than a status since a revision."""
        new = (each for each in self._cluster.records() if each.time_ms >= self._changed_ms)
        return not all(each.key.endswith("/status") for each in real_changes(new, revision))


def _may_be_loop(records: list[Record]) -> bool:
    """A client's rate limit may have paused a loop."""
    changes = Counter(each.key for each in real_changes(records))
    return max(changes.values(), default=0) >= LOOP_MIN / 2
