"""Sends the requests of a case, and observes the controller's reaction to each action.

    action ──► the controller and Kubernetes come to rest ──► a wanted value is missing? ──► wait on

The first wait is short, because the survey has many actions. Only the second one depends on the
kind of run, so a slow controller passes in a later run.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from http import HTTPStatus
from typing import Final, TypeVar

from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.kube.clean_runs import loops_in
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.panic import Panic, is_panic
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.records import LOOP_MIN, real_changes
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import (
    BACKOFF_S,
    CLEAN_S,
    LEARN_QUIET_S,
    QUIET_TIMES_MAX,
    SHORT_WAIT_S,
    WRITES_POLL_S,
)
from conclave.tools.explore.objects.children import Children, flat, kind_in, only_children, unmet
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.history import replacements
from conclave.tools.explore.objects.rollouts import may_be_recreated
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.desired import desired_of
from conclave.tools.explore.properties.differences import is_restored
from conclave.tools.explore.properties.masked import made_up_parts, secret_values
from conclave.tools.explore.properties.property import NotApplied, Wanted
from conclave.tools.explore.run.activity import Activity
from conclave.tools.explore.run.cases.delivery import Version, awaits_event, has_received
from conclave.tools.explore.run.cases.pace import Pace, pace_of
from conclave.tools.explore.run.cases.reach import reached_objects
from conclave.tools.explore.run.cases.shortcut import Shortcut
from conclave.tools.explore.run.cases.troubles import Troubles
from conclave.tools.explore.run.kinds import PropertyTest, confirms
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.stuck.observer import Observer
from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import Refused

ATTEMPTS: Final = 3
"""Of a request that fails although it is valid."""
NOT_ABOUT_CONTENT: Final = (401, 404, 408, 409, 429)
Response = TypeVar("Response")


class Reactions:
    """The `Actions` of one run, whose services have started. Methods raise `ClusterError`."""

    def __init__(
        self, kind: PropertyTest, cluster: KubeCluster, services: Services, starts: Starts
    ) -> None:
        self.kind = kind
        self.cluster = cluster
        self.services = services
        self.differences = kind.differences
        self.confirms = confirms(kind)
        """Whether the run repeats a failure. No other case follows then."""
        self.step_title = cluster.scenario.title_of(kind.clean.action_of(kind.cases[0].after))
        """Names the step that the actions follow."""
        self._starts = starts
        self._clean = cluster.clean_runs
        self.titles = cluster.clean_runs.titles
        self._after = kind.cases[0].after
        self._observer = Observer(cluster)
        self._troubles: Troubles | None = None
        self._shortcut: Shortcut | None = None
        self._patched: Version | None = None
        """The result of a patch since the last observation."""
        self._last_children: tuple[Sequence[Stored], Children] = (), {}
        self._usual_loops = loops_in(cluster.scenario, kind.clean)
        self._log_sizes = dict.fromkeys(cluster.scenario.owners, 0)
        self._clean_health = self._clean.health_after(self._after)
        self._pace = pace_of(
            kind.clean,
            reports_progress=any(
                each.has_observed_generation for each in self._clean_health.resources
            ),
            has_programs=bool(cluster.scenario.images),
        )
        if self.confirms or (kind.rules.observes_steps and kind.clean.panics):
            self._pace = self._pace.careful

    def begin(self) -> None:
        """The actions begin. From now on, the services have the limits that follow a fault."""
        usual = self._observer.facts(self._after)
        self._troubles = Troubles(self.kind.clean, self._after, usual, self._clean_health)
        self.services.timeline.begin_fault()
        self.services.timeline.end_fault()
        is_ever_idle = not (self._pace.is_of_polls or self._after in self._clean.restless)
        if self.kind.may_take_shortcut and is_ever_idle:
            self._shortcut = Shortcut(self.cluster, self.services.timeline, self._pace.quiet_s)

    def close(self) -> None:
        """The actions have ended."""
        if self._shortcut:
            self._shortcut.resume()

    # The requests. Each raises `NotApplied`.

    def create(self, document: Document) -> None:
        """Create an object, unless it exists. Kubernetes adds some to each new namespace."""

        def request() -> None:
            try:
                self.cluster.user.create(document)
            except Refused as error:
                if error.status != HTTPStatus.CONFLICT:
                    raise

        self._send(request)

    def patch(self, stored: Stored, patch: Document | list[Document]) -> Document:
        """Patch an object, and return it as it is stored."""
        if self._shortcut:
            self._shortcut.before_change()
        patched = self._send(partial(self.cluster.user.patch, stored.document, patch))
        if desired_of(patched) != desired_of(stored.document):
            key = Health(self.snapshot()).trace_key(stored)
            self._patched = Version(key, int(patched["metadata"]["resourceVersion"]))
        return patched

    def delete(self, stored: Stored) -> None:
        """Begin to delete an object."""
        self._send(partial(self.cluster.user.delete, stored.document))

    def _send(self, request: Callable[[], Response]) -> Response:
        for attempt in range(ATTEMPTS):
            if attempt:
                self.services.timeline.sleep(BACKOFF_S)
            try:
                return request()
            except Refused as error:
                if _is_rejection(error):
                    raise NotApplied(Remark("rejected", error.message)) from error
                reason = error.message
        raise NotApplied(Remark("not-performed", reason))

    # The objects.

    def snapshot(self) -> Snapshot:
        """Return all objects."""
        return self.cluster.store.snapshot()

    def find(self, title: str) -> Stored:
        """Return the present object with a title.

        Raises:
            Failed: there is none.
        """
        if found := self._with_title(title, self.snapshot()):
            return found[0]
        raise Failed("unknown", f"{title} does not exist after step {self._after}")

    def _with_title(self, title: str, snapshot: Snapshot) -> list[Stored]:
        kind, title_of = kind_in(title), self.titles(snapshot)
        return [it for it in snapshot.present if it.kind.kind == kind and title_of(it) == title]

    def children(self, snapshot: Snapshot | None = None) -> Children:
        """Return the objects other than the run's sample, without their masked fields."""
        snapshot = snapshot or self.snapshot()
        if snapshot.present != self._last_children[0]:
            self._last_children = snapshot.present, self._children_in(snapshot)
        return self._last_children[1]

    def _children_in(self, snapshot: Snapshot) -> Children:
        sample, title_of = self.kind.cases[0].sample, self.titles(snapshot)
        own = [each.uid for each in self._with_title(sample.title, snapshot)] if sample else []
        with self._clean.lock:
            found = flat(self._clean.objects.objects_of(only_children(snapshot, own)))
            masked = {place for place in found if self._clean.is_masked(*place)}
            random = [place for place in masked if not self._clean.objects.is_ignored(*place)]
        texts = found | dict(secret_values(snapshot, title_of)) if random else found
        parts = {place: text for place in random if (text := made_up_parts(texts[place]))}
        return {place: value for place, value in found.items() if place not in masked} | parts

    def replaced_since(self, before: Snapshot) -> list[Difference]:
        """Return the pods, Secrets and claims that are no longer those of a snapshot."""
        after, clean = self.snapshot(), self._clean
        title_of = self.titles(after)
        with clean.lock:
            # A controller may renew its own objects at each start, such as a webhook's certificate.
            of_start = {title_of(each) for each in clean.of_start}
            return [
                each
                for each in replacements(before, after, title_of)
                if each.object not in of_start and not clean.objects.is_ignored(*each.place)
            ]

    def _reached(self, records: Sequence[Record]) -> set[str]:
        snapshot = self.snapshot()
        title_of = self.titles(snapshot)
        created = {title_of(each): each for each in snapshot.created if not each.is_of_kubernetes}
        of_user = {title_of(each) for step in self._clean.steps for each in step.of_user}
        return set(reached_objects(created, of_user, [*records, *self.kind.clean.free_updates]))

    # The waits.

    def observe(
        self,
        wanted: Wanted | None = None,
        view: Callable[[Snapshot], Children] | None = None,
        *,
        most_s: float | None = None,
        changed: str = "",
        carefully: bool = False,
        restored: Children | None = None,
    ) -> Observation:
        """Wait for the reaction to an action that has just been sent.

        Args:
            view: returns the values with which `wanted` is compared; None = the children.
            most_s: the wait for these; None = that of this kind of run.
            changed: the title of a sample with a new generation. No long wait is needed if its
                status says that the controller has finished.
            carefully: with the pace of a repetition.
            restored: the children that the action should bring back.
        """
        view, seen = view or self.children, self._follow()
        is_at_rest = self._await_reaction(seen, restored, carefully=carefully)
        compared, wrong = seen.snapshot, unmet(wanted, view(seen.snapshot)) if wanted else []
        while wanted and wrong and is_at_rest and not self._is_late(seen, most_s, changed):
            self._look(seen)
            if seen.snapshot is not compared:
                compared, wrong = seen.snapshot, unmet(wanted, view(seen.snapshot))
                is_at_rest = bool(wrong) or self._await_rest(seen)
        found = replace(self.glance(1e3 * seen.began_s), wrong=wrong)
        if is_at_rest:
            return found
        if endless := self._endless_write(seen, self._pace.careful):
            return replace(found, endless=endless)
        pods = found.trouble.pods or f"objects still change after {seen.waited_s:.0f} s"
        return replace(found, trouble=found.trouble._replace(pods=pods))

    def glance(self, began_ms: float | None = None) -> Observation:
        """Return what has happened since the last observation, without a wait."""
        assert self._troubles is not None
        began_ms = began_ms or self.cluster.clock.now_ms()
        facts = self._observer.facts(self._after)
        self.cluster.store.begin_step(self.snapshot())
        trouble, patched, self._patched = self._troubles.of(facts), self._patched, None
        if self._shortcut and self._shortcut.skips_rollout:
            trouble = trouble._replace(condition="", complaints=())
        return Observation(
            follows_shortcut=self._shortcut is not None and self._shortcut.is_taken,
            is_received=patched is None or has_received(patched, facts.records),
            time_ms=began_ms,
            waited_s=self.cluster.clock.now_s() - began_ms / 1e3,
            children=self.children(),
            panic=self._new_panic(),
            trouble=trouble,
            reached=self._reached(facts.records),
        )

    def await_quiet(self, began_ms: float) -> Observation:
        """Wait for a quiet time, even if a status says that more is to come."""
        self._await_rest(self._follow(), self._pace._replace(unfinished_s=0.0))
        return self.glance(began_ms)

    def await_silence(self, silence_s: float) -> Observation:
        """Wait until the services have changed nothing for a time, or have done so for too long."""
        clock, revision = self.cluster.clock, self.cluster.revision()
        began_ms, limit_s = clock.now_ms(), min(self._limit_s, CLEAN_S)
        while True:
            self.services.timeline.sleep(WRITES_POLL_S)
            changes = self._changes_since(began_ms, revision)
            last_ms = changes[-1].time_ms if changes else began_ms
            if clock.now_ms() - last_ms >= 1e3 * silence_s:
                return self.glance(began_ms)
            # One late write is not a loop.
            if changes[2:] and self.services.exceeds((last_ms - began_ms) / 1e3, limit_s):
                return replace(self.glance(began_ms), endless=changes[-1])

    def rest(self, titles: Sequence[str] = ()) -> Record | None:
        """Wait for the end of a step that a run performs in its own way. Returns the last write if
        the writes do not end.

        Args:
            titles: the objects for which it waits as long as a clean run has needed.
        """
        seen = self._follow()
        usual_s = self.kind.clean.steps_s + max(self._clean.took_s.values(), default=0.0)
        if not self._await_rest(seen):
            return self._endless_write(seen, self._pace.careful)
        limit_s = min(usual_s + self._pace.quiet_s, 2 * CLEAN_S)
        while seen.waited_s < limit_s and not self._has_all(titles, seen.snapshot):
            self._look(seen)
            if self._has_all(titles, seen.snapshot):
                self._await_rest(seen)
        return None

    def _has_all(self, titles: Sequence[str], snapshot: Snapshot) -> bool:
        return set(map(self.titles(snapshot), snapshot.present)).issuperset(titles)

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
    def _limit_s(self) -> float:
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

    def _await_reaction(
        self, seen: Activity, restored: Children | None, *, carefully: bool
    ) -> bool:
        """As `_await_rest`, by the shortcut if the run has one."""
        shortcut = self._shortcut
        if shortcut is None or carefully:
            self.close()
            return self._await_rest(seen, self._pace.careful if carefully else None)

        def is_complete() -> bool:
            if shortcut.skips_rollout:
                return restored is None  # the next field needs pods that are up to date
            is_right = restored is None or is_restored(restored, self.children())
            return is_right and not self._is_unfinished(self.snapshot())

        return shortcut.wait(is_complete, partial(self._await_rest, seen))

    def _await_rest(self, seen: Activity, pace: Pace | None = None) -> bool:
        """Return whether the objects have come to rest."""
        pace, clock = pace or self._pace, self.cluster.clock
        is_restless = self._after in self._clean.restless  # `quiet` has a case for that
        end_s = clock.now_s() + (pace.careful.quiet_s if is_restless else CLEAN_S)
        while clock.now_s() < end_s:
            self._look(seen)
            silent_s, unchanged_s = clock.now_s() - seen.active_s, clock.now_s() - seen.changed_s
            if unchanged_s < pace.quiet_s:
                continue
            may_go_on = seen.is_pending or unchanged_s < pace.unfinished_s
            if may_go_on and (self._is_unfinished(seen.snapshot) or self._awaits_event()):
                continue
            # A loop that only renews a time changes nothing that is compared.
            is_overdue = unchanged_s >= QUIET_TIMES_MAX * max(pace.quiet_s, LEARN_QUIET_S / 2)
            is_calm = is_overdue or (silent_s >= pace.quiet_s and self.cluster.is_at_rest())
            if is_calm and not self._endless_write(seen, pace):
                return True
        return is_restless

    def _awaits_event(self) -> bool:
        return self._patched is not None and awaits_event(self._patched, self.cluster.records())

    def _is_unfinished(self, snapshot: Snapshot) -> bool:
        if self._patched and may_be_recreated(snapshot.dropped, snapshot.present):
            return True
        health = Health(snapshot)
        found = health.unfinished(has_programs=bool(self.cluster.scenario.images))
        return bool(set(found) - self._clean.stalled) or any(health.unready_workloads())

    def _is_late(self, seen: Activity, most_s: float | None, changed: str) -> bool:
        if most_s is None:
            most_s = self._limit_s
            if not self.confirms:
                most_s = self._pace.careful.quiet_s
            elif seen.waited_s > SHORT_WAIT_S and changed and self._is_acknowledged(changed):
                most_s = min(most_s, SHORT_WAIT_S)
        return self.services.exceeds(seen.waited_s, most_s)

    def _is_acknowledged(self, title: str) -> bool:
        uid, health = self.find(title).uid, Health(self.snapshot())
        is_current = any(
            each.stored.uid == uid and each.has_observed_generation for each in health.resources
        )
        return is_current and not any(health.unfinished(has_programs=False))

    # What has gone wrong.

    def _changes_since(self, time_ms: float, revision: int = 0) -> list[Record]:
        """Return the services' writes that have changed an object since a moment."""
        records = (each for each in self.cluster.records() if each.time_ms >= time_ms)
        return real_changes(records, revision)

    def _endless_write(self, seen: Activity, pace: Pace) -> Record | None:
        """Return the last write of a loop that is going on, unless the clean runs have it too."""
        found = self._changes_since(1e3 * seen.began_s)
        changes = [each for each in found if each.key not in self._usual_loops]
        silence_ms = 1e3 * pace.quiet_s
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


def _is_rejection(error: Refused) -> bool:
    """Whether a response is about the request's content. A webhook may deny it with any status."""
    is_of_client = error.status < HTTPStatus.INTERNAL_SERVER_ERROR
    is_denied = "denied the request" in error.message
    return is_denied or (is_of_client and error.status not in NOT_ABOUT_CONTENT)
