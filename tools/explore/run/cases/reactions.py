"""Waits for a controller's reaction to one action of a case, and observes it.

    action ──► the controller and Kubernetes come to rest ──► a wanted value is missing? ──► wait on

The first wait is short, because the survey has many actions. Only the second one depends on the
kind of run, so a slow controller passes in a later run.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.kube.clean_runs import loops_in
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.panic import Panic, is_panic
from conclave.tools.explore.model.records import LOOP_MIN, real_changes
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import (
    CLEAN_S,
    LEARN_QUIET_S,
    QUIET_TIMES_MAX,
    SHORT_WAIT_S,
)
from conclave.tools.explore.objects.children import Children, Place, flat, only_children, unmet
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.masked import made_up_parts, secret_values
from conclave.tools.explore.run.activity import Activity
from conclave.tools.explore.run.cases.pace import pace_of
from conclave.tools.explore.run.cases.troubles import Troubles
from conclave.tools.explore.run.kinds import PropertyTest, Wait
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.stuck.observer import Observer

Wanted = Mapping[Place, str | None]


class Reactions:
    """The reactions in one run, whose services have started. Methods raise `ClusterError`."""

    def __init__(
        self, kind: PropertyTest, cluster: KubeCluster, services: Services, starts: Starts
    ) -> None:
        self.kind = kind
        self.cluster = cluster
        self.services = services
        self._starts = starts
        self._clean = cluster.clean_runs
        self._after = kind.cases[0].after
        self._observer = Observer(cluster)
        self._troubles: Troubles | None = None
        self._usual_loops = loops_in(cluster.scenario, kind.clean)
        self._log_sizes = dict.fromkeys(cluster.scenario.owners, 0)
        self._pace = pace_of(
            kind.clean,
            reports_progress=self._clean.reports_progress(self._after),
            has_programs=bool(cluster.scenario.images),
        )
        if kind.wait is not Wait.SHORTEST or (kind.planned.fault == "alive" and kind.clean.panics):
            self._pace = self._pace.careful

    def begin(self) -> None:
        """The actions begin. From now on, the services have the limits that follow a fault."""
        usual = self._observer.facts(self._after)
        self._troubles = Troubles(self.kind.clean, self._after, usual)
        self.services.timeline.begin_fault()
        self.services.timeline.end_fault()

    # The objects.

    def titles(self, snapshot: Snapshot) -> Callable[[Stored], str]:
        """Return the function that names the objects of a snapshot."""
        with self._clean.lock:
            return self._clean.objects.titles(snapshot)

    def find(self, title: str) -> Stored:
        """Return the present object with a title.

        Raises:
            Failed: there is none.
        """
        snapshot = self.cluster.store.snapshot()
        title_of = self.titles(snapshot)
        for stored in snapshot.present:
            if title_of(stored) == title:
                return stored
        raise Failed("unknown", f"{title} does not exist after step {self._after}")

    def children(self, snapshot: Snapshot | None = None) -> Children:
        """Return the objects other than the run's sample, without their masked fields."""
        snapshot = snapshot or self.cluster.store.snapshot()
        sample, title_of = self.kind.cases[0].sample, self.titles(snapshot)
        own = [it.uid for it in snapshot.present if sample and title_of(it) == sample.title]
        with self._clean.lock:
            found = flat(self._clean.objects.objects_of(only_children(snapshot, own)))
            masked = {place for place in found if self._clean.is_masked(*place)}
            random = [place for place in masked if not self._clean.objects.is_ignored(*place)]
        texts = found | dict(secret_values(snapshot, title_of)) if random else found
        parts = {place: text for place in random if (text := made_up_parts(texts[place]))}
        return {place: value for place, value in found.items() if place not in masked} | parts

    # The waits.

    def observe(
        self,
        wanted: Wanted | None = None,
        view: Callable[[Snapshot], Children] | None = None,
        *,
        most_s: float | None = None,
        acknowledged: Callable[[], bool] = lambda: False,
    ) -> Observation:
        """Wait for the reaction to an action that has just been sent.

        Args:
            view: returns the values with which `wanted` is compared; None = the children.
            most_s: the wait for these; None = that of this kind of run.
            acknowledged: whether the controller says that it has finished. No long wait is needed
                then.
        """
        view, seen = view or self.children, self._follow()
        is_at_rest = self._await_rest(seen)
        compared, wrong = seen.snapshot, unmet(wanted, view(seen.snapshot)) if wanted else []
        while wanted and wrong and is_at_rest and not self._is_late(seen, most_s, acknowledged):
            self._look(seen)
            if seen.snapshot is not compared:
                compared, wrong = seen.snapshot, unmet(wanted, view(seen.snapshot))
                is_at_rest = bool(wrong) or self._await_rest(seen)
        found = replace(self.glance(1e3 * seen.began_s), wrong=wrong)
        if is_at_rest:
            return found
        if endless := self._endless_write(seen):
            return replace(found, endless=endless)
        return replace(
            found, sign=found.sign or f"objects still change after {seen.waited_s:.0f} s"
        )

    def glance(self, began_ms: float) -> Observation:
        """Return what has happened since the last observation, without a wait."""
        assert self._troubles is not None
        trouble = self._troubles.of(self._observer.facts(self._after))
        self.cluster.store.begin_step(self.cluster.store.snapshot())
        return Observation(
            time_ms=began_ms,
            waited_s=self.cluster.clock.now_s() - began_ms / 1e3,
            children=self.children(),
            panic=self._new_panic(),
            usual_sign=self._troubles.usual_sign,
            **trouble._asdict(),
        )

    def rest(self, titles: Sequence[str] = ()) -> None:
        """Wait for the end of a step that a run performs in its own way.

        Args:
            titles: the objects for which it waits as long as a clean run has needed.
        """
        seen = self._follow()
        usual_s = self.kind.clean.steps_s + max(self._clean.took_s.values(), default=0.0)
        self._await_rest(seen)
        while titles and seen.waited_s < min(usual_s + self._pace.quiet_s, 2 * CLEAN_S):
            if set(map(self.titles(seen.snapshot), seen.snapshot.present)).issuperset(titles):
                self._await_rest(seen)
                return
            self._look(seen)

    def restart(self) -> None:
        """Kill the services that use the API server, and wait until they have started again."""
        services, cluster = self.services, self.cluster
        replicas = sorted(services.running() & {each.service for each in self.kind.clean.records})
        for replica in replicas:
            cluster.kill(replica)
            cluster.end_elections(replica, at_once=True)
        for replica in replicas:
            services.restart(replica)
        services.timeline.end_fault()
        services.await_ready()
        self._starts.wait()

    @property
    def limit_s(self) -> float:
        """The time for the objects to become right. `recovery` replaces the usual one."""
        return self.services.limits.objects_s(Phase.OVER)

    def _follow(self) -> Activity:
        """On a busy machine, the run may see its own action late."""
        revision, store = self.cluster.revision(), self.cluster.store
        seen = Activity(self.cluster, self.services, lambda _: None)
        self.services.timeline.wait_until(lambda: store.revision >= revision, LEARN_QUIET_S)
        return seen

    def _look(self, seen: Activity) -> None:
        changed_s = seen.changed_s
        seen.look()
        if seen.changed_s != changed_s:
            self._observer.note_change()

    def _await_rest(self, seen: Activity) -> bool:
        """Return whether the objects have come to rest."""
        pace, clock = self._pace, self.cluster.clock
        is_restless = self._after in self._clean.restless  # `quiet` has a case for that
        end_s = clock.now_s() + (pace.careful.quiet_s if is_restless else CLEAN_S)
        while clock.now_s() < end_s:
            self._look(seen)
            silent_s, unchanged_s = clock.now_s() - seen.active_s, clock.now_s() - seen.changed_s
            if unchanged_s < pace.quiet_s:
                continue
            if unchanged_s < pace.unfinished_s and self._is_unfinished(seen.snapshot):
                continue
            # A loop that only renews a time changes nothing that is compared.
            is_overdue = unchanged_s >= QUIET_TIMES_MAX * max(pace.quiet_s, LEARN_QUIET_S / 2)
            is_calm = is_overdue or (silent_s >= pace.quiet_s and self.cluster.is_at_rest())
            if is_calm and not self._endless_write(seen):
                return True
        return is_restless

    def _is_unfinished(self, snapshot: Snapshot) -> bool:
        health = Health(snapshot)
        found = health.unfinished(has_programs=bool(self.cluster.scenario.images))
        return bool(set(found) - self._clean.stalled) or any(health.unready_workloads())

    def _is_late(
        self, seen: Activity, most_s: float | None, acknowledged: Callable[[], bool]
    ) -> bool:
        if most_s is None:
            most_s = self.limit_s
            if self.kind.wait is Wait.SHORTEST:
                most_s = self._pace.careful.quiet_s
            elif seen.waited_s > SHORT_WAIT_S and acknowledged():
                most_s = min(most_s, SHORT_WAIT_S)
        return self.services.exceeds(seen.waited_s, most_s)

    # What has gone wrong.

    def changes_since(self, time_ms: float, revision: int = 0) -> list[Record]:
        """Return the services' writes that have changed an object since a moment."""
        records = (each for each in self.cluster.records() if each.time_ms >= time_ms)
        return real_changes(records, revision)

    def _endless_write(self, seen: Activity) -> Record | None:
        """Return the last write of a loop that is going on, unless the clean runs have it too."""
        found = self.changes_since(1e3 * seen.began_s)
        changes = [each for each in found if each.key not in self._usual_loops]
        silence_ms = 1e3 * self._pace.quiet_s
        if not changes or changes[-1].time_ms < self.cluster.clock.now_ms() - silence_ms:
            return None
        repeated = sum(each.key == changes[-1].key for each in changes)
        return changes[-1] if repeated >= LOOP_MIN else None

    def _new_panic(self) -> Panic | None:
        """Only the new part of each log is searched, until it has a panic."""
        sizes, before = self.cluster.log_sizes(), self._log_sizes
        self._log_sizes, exits = sizes, self.services.exits()
        new = (line for it in sizes for line in self.cluster.log_between(it, before[it], sizes[it]))
        if not (exits or any(map(is_panic, new))):
            return None
        return next(iter(self.services.panics(exits, self.kind.clean.panics)), None)
