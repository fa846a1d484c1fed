"""Injects the faults of a *sweep*: a run with several faults, one after the other.

A step has either one fault, or a crash at each of several writes. After a crash, a controller may
send its writes in another order, or skip some. So the trap waits for all remaining ones at once.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any

from conclave.cluster.model.digest import write_fits
from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.point import TrapFault, WritePattern
from conclave.tools.explore.faults.fault import Recover
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.plan.writes import WriteMatch
from conclave.tools.explore.run.injector import Injector
from conclave.tools.explore.run.kinds import FaultRun, Sweep, Target


class Sweeper(Injector):
    """An injector that aims at one fault after the other."""

    def __init__(self, kind: FaultRun, *parts: Any) -> None:
        assert isinstance(kind, Sweep)
        super().__init__(kind, *parts)
        self._targets = kind.targets
        self._due: list[Target] = []
        """Those of the current step whose call the proxy has not held yet."""
        self._has_several = False
        self.swept: list[str] = []
        """As in `RunResult`."""
        self.timeline.clock.spawn(self._follow_traps)

    def before_step(self, step: int) -> None:
        """End the faults of the last step, and prepare those of this one."""
        if self.clean.action_of(step) != step:  # a step that only waits belongs to the last one
            return
        with self._lock:
            missed, self._due = self._due, []
        self.await_end()
        self._is_needed.clear()
        if missed:
            self.cluster.release_trap()
        if targets := self._targets.get(step):
            self._aim(targets[0]._replace(match=self._match_in(step, targets[0])))
            self._has_several = len(targets) > 1
            self._due = [each for each in targets if not each.planned.step]
            self.fault.before_step(step)

    def arm(self, step: int, trap: TrapFault, reject_s: float = 0.0) -> None:
        """Set the trap. One thread follows all traps of the run."""
        if not self._has_several:
            self._set_trap(trap, reject_s)
        elif writes := [(it.verb, it.key, it.content) for it in map(_pattern_of, self._due)]:
            self.cluster.set_trap(self.point, trap, changes=True, writes=writes)

    def begin(self, replica: str, key: str = "", time_ms: float | None = None) -> bool:
        """Also note which fault this is."""
        if is_in_time := super().begin(replica, key, time_ms):
            self.swept.append(str(self._target.planned))
        return is_in_time

    def kill(self, replica: str) -> Recover:
        """Set the next trap before the replica is back."""
        recover = super().kill(replica)
        if self._has_several:
            self.arm(0, "crash")
        return recover

    def _match_in(self, step: int, target: Target) -> WriteMatch:
        """Return how to find a point if the count of calls begins with its step."""
        if target.match:
            return target.match._replace(from_step=step)
        point, clean = target.planned.point, self.clean
        equal = occurrences(point, clean.records, self.scenario.owners)
        earlier = sum(clean.action_at(each.time_ms) < step for each in equal)
        return WriteMatch(point.occurrence - earlier, step, changes=False)

    def _follow_traps(self) -> None:
        with suppress(ClusterError):  # the run notices that too
            for held in self.cluster.held_calls(self.timeline.ended.is_set):
                for work in self._works:
                    self.timeline.clock.join(work)
                with self._lock:
                    if target := next((it for it in self._due if self._is_held(it, held)), None):
                        self._due.remove(target)
                        self._aim(target)
                        self.spawn(partial(self.fault.at_held_call, held))

    def _is_held(self, target: Target, held: Event) -> bool:
        """The trap of an earlier step may have held a call just before it was replaced."""
        if self._has_several:
            return write_fits(_pattern_of(target), held["verb"], held["key"], held["content"])
        return target.planned.point.fits(held["verb"], held["key"])


def _pattern_of(target: Target) -> WritePattern:
    point = target.planned.point
    return WritePattern(point.verb, point.key, target.match.content if target.match else "")
