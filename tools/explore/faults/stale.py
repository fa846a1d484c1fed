"""Restarts a controller after a step, and lets its first list of one resource show the state after
an earlier step. Only a list with `resourceVersion=0` allows that.

    compare ──► kill ──► restart ──► the old list ──► the watch replays ──► compare again
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from conclave.cluster.model.point import REPLAY_PAUSE_S, Point
from conclave.cluster.model.trace import EVENT, WATCH, WITH_STATE, Record
from conclave.tools.explore.faults.fault import Fault, Recover, Wording
from conclave.tools.explore.model.records import allows_stale, grouped, resource_of
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.server import API_SERVER, Server
from conclave.tools.explore.model.waits import REPLAY_MAX_S, RETRY_S
from conclave.tools.explore.model.words import first_few

STEPS_BACK: Final = 2
"""Deleting an object and creating it again takes two steps."""


class Stale(Fault):
    name = "stale"
    cause = (
        "A restarted controller can reach an API server whose cache is behind; the usual fix is"
        " to check the owner's UID, or to read the current object before a deletion."
    )
    only_on = API_SERVER
    is_default = False
    needs_steps = True
    blocks = True
    has_own_findings = True

    _version = 0
    """The resourceVersion that the list shows."""

    @classmethod
    def fits(cls, point: Point) -> bool:
        return point.as_of is not None and not point.before

    @classmethod
    def note(cls, clean: CleanResult, *, is_named: bool) -> str | None:
        listed = {resource_of(each) for each in clean.records if allows_stale(each)}
        watches = (each for each in clean.records if each.verb == WATCH)
        streamed = {resource_of(each) for each in watches if WITH_STATE in each.request} - listed
        if not streamed:
            return None
        return (
            f"stale does not apply to {', '.join(first_few(sorted(streamed)))}, because streaming"
            " lists always show the current state; with client-go, give the service the variable"
            " KUBE_FEATURE_WatchListClient=false to turn them off"
        )

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        earlier = f"after step {point.as_of}" if point.as_of else "before step 1"
        return Wording(
            f"{{service}} restarts after step {point.step}, and {{its}} shows the state {earlier}",
            f"shows the state {earlier}, and the watch then replays the history",
        )

    def before_step(self, step: int) -> None:
        """Note the version at the end of the earlier step. The trap is set at the restart."""
        if step > 0 and self.run.clean.action_of(step - 1) == self.run.point.as_of:
            self._version = self.run.kube.revision()

    def after_step(self, step: int) -> None:
        """Inject the fault if this step is the point's, or the last one that waits for it."""
        run = self.run
        if run.scenario.compares_after(step) and run.clean.action_of(step) == run.point.step:
            run.forbid_deletions(step)
            if restart := self.kill_service(run.kill):
                run.spawn(partial(self._restart_with_old_list, restart))

    def _restart_with_old_list(self, restart: Recover) -> None:
        run = self.run
        run.cluster.set_trap(run.point, "stale", version=self._version)
        restart()
        for replica in run.scenario.owners:
            run.await_start(replica)
        if not run.timeline.wait_until(self._has_listed, RETRY_S):
            run.miss(f"{run.point.service} did not send this list after its restart")
        self.let_last()
        run.cluster.release_trap()
        released_ms = run.timeline.clock.now_ms()
        run.timeline.wait_until(partial(self._has_replayed, released_ms), REPLAY_MAX_S)

    def _has_listed(self) -> bool:
        return any(each["type"] == "trap.held" for each in self.run.cluster.events())

    def _has_replayed(self, released_ms: float) -> bool:
        """The proxy pauses between the events, so only a longer silence is the end."""
        resource, last_ms = self.run.point.key.partition("/")[0], released_ms
        for record in self.run.cluster.records():
            if record.verb == EVENT and resource_of(record) == resource:
                last_ms = max(last_ms, record.time_ms)
        return self.run.timeline.clock.now_s() - last_ms / 1e3 > 3 * REPLAY_PAUSE_S


def stale_points(
    scenario: Scenario, clean: CleanResult, requests: Sequence[Point]
) -> Iterator[Point]:
    """Yield the points of this fault. The service restarts after each step that changes a resource.
    Its list then lacks that step, or the last two such steps."""
    if scenario.is_one_shot:
        return
    lists = filter(allows_stale, clean.records)
    for first, *_ in grouped(lists, lambda it: (it.service, it.group, it.key)).values():
        if point := _point_of(first, scenario.owners[first.service], requests):
            steps = _changing_steps(first, clean)
            for place, step in enumerate(steps, 1):
                for first_unseen in reversed(steps[:place][-STEPS_BACK:]):
                    yield replace(point, step=step, as_of=clean.action_of(first_unseen - 1))


def _point_of(listed: Record, service: str, requests: Sequence[Point]) -> Point | None:
    """The namespace may be random or hidden. Resources are never merged."""
    for point in requests:
        if point.service == service and point.fits(listed.verb, listed.key):
            key = "/".join([resource_of(listed), *point.key.split("/")[1:]])
            return Point(service, listed.verb, key)
    return None


def _changing_steps(listed: Record, clean: CleanResult) -> list[int]:
    """Without a watch, the trace does not show them, so all steps count."""
    resource = listed.group, resource_of(listed)
    own = [it for it in clean.records if (it.group, resource_of(it)) == resource]
    if any(each.verb == WATCH for each in own):
        times_ms = [each.time_ms for each in own if each.verb == EVENT]
    else:
        times_ms = [each.time_ms for each in clean.steps]
    return sorted(set(map(clean.action_at, times_ms)) - {0})
