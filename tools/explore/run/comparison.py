"""After each step of a run on Kubernetes, waits until `rules.objects` accepts the objects.

A clean run whose objects stay different teaches masks instead of failing. A difference that is
unclear does not end a run, because a later step may show a bug.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Final

from conclave.tools.explore.backend.kube.clean_runs import Watch
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.backend.kube.writes import (
    creations,
    deleted_by_services,
    deletions,
    live_updates,
    written_by_step,
)
from conclave.tools.explore.model.result import (
    CleanResult,
    Failed,
    FaultResult,
    Mismatch,
    RunResult,
    Symptom,
)
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import FAULT_QUIET_S, LEARN_QUIET_S, SHORT_WAIT_S
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.objects.compare import ABSENT, Difference
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.objects.history import has_template_with
from conclave.tools.explore.objects.importance import by_importance, clauses_of, is_weak
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.store import Write
from conclave.tools.explore.objects.unclear.conditions import perhaps_failures, perhaps_harmless
from conclave.tools.explore.objects.whole import whole_text
from conclave.tools.explore.properties.cases import StepObjects
from conclave.tools.explore.properties.differences import is_metadata
from conclave.tools.explore.run.activity import Activity
from conclave.tools.explore.run.kinds import (
    CleanRun,
    FaultRun,
    FirstRun,
    JobCheck,
    PropertyTest,
    RunKind,
    Sweep,
)
from conclave.tools.explore.run.rules.objects import Look, Next, decide, decide_clean
from conclave.tools.explore.run.rules.step import untested
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.steps import Steps
from conclave.tools.explore.run.stuck.observer import Observer
from conclave.tools.scenario.run.secret import secrets_of
from conclave.tools.scenario.secret.hiding import Hide, Secrets, hidden_texts
from conclave.wording import counted

DETAIL_LINES: Final = 8
UNCLEAR_HINT: Final = (
    "if the condition matters, check it with an `expect`; otherwise list it in `ignore`"
)


class Comparison:
    """The comparisons of one run. Methods raise `Failed`. Step 0 is the start of the services.

    Args:
        await_recovery: waits for the end of the fault, and for the services.
    """

    def __init__(
        self,
        kind: RunKind,
        cluster: KubeCluster,
        services: Services,
        starts: Starts,
        steps: Steps,
        await_recovery: Callable[[], None],
    ) -> None:
        self._kind = kind
        self._cluster = cluster
        self._scenario = cluster.scenario
        self._clean = cluster.clean_runs
        self._services = services
        self._timeline = services.timeline
        self._starts = starts
        self._steps = steps
        self._await_recovery = await_recovery
        self._compared = -1
        """The last step after which the objects were accepted, if the run went on."""
        self._checked_over_s: float | None = None
        """The end of the fault that the last comparison has followed."""
        self._masked = 0
        """As in `Mismatch`, for the last look."""
        self._kept: tuple[float, Snapshot] | None = None
        """The time and the objects of `forbid_deletions`."""
        self._definitions = set[str]()
        self._failures_at_start = Counter[str]()
        self.is_joined = False
        """The next comparison follows two steps, whose history no clean run has."""
        self._mismatch: Mismatch | None = None
        self._doubted = set[Difference]()
        """The unclear differences. The run no longer waits for them."""
        self._unclear: Symptom | None = None
        self._creations: list[tuple[str, int, int]] = []
        self._deviations: list[Difference] = []
        self._writes: list[tuple[int, Write]] = []
        """Of a clean run, each with its step."""
        self._secrets = Secrets()
        self.observer = Observer(cluster) if isinstance(kind, FirstRun) else None

    def add_share(self, result: RunResult) -> None:
        """Add what the comparisons have shown."""
        result.symptom, result.mismatch = result.symptom or self._unclear, self._mismatch
        result.secrets |= self._secrets
        if isinstance(result, FaultResult):
            result.creations, result.deviations = self._creations, self._deviations
        elif isinstance(result, CleanResult):
            result.live_updates = live_updates(write for _, write in self._writes)
            result.deletions = deletions(self._writes)

    def begin(self) -> None:
        """The run's set-up is complete."""
        self._definitions = _definitions_in(self._cluster.store.snapshot())
        if isinstance(self._kind, FirstRun):
            self._clean.forget()

    def resync(self, step: int) -> None:
        """Learn the objects, and then let the services look at them again."""
        self._learn(step)
        self._cluster.resync()

    def forbid_deletions(self, step: int) -> None:
        """Wait for the objects of a step. Until `after_step`, the services must delete none."""
        if isinstance(self._kind, FaultRun):
            snapshot = self._check(step)
        else:
            snapshot = self._await_rest(step).snapshot
        self._kept = self._timeline.clock.now_ms(), snapshot

    def after_step(self, step: int) -> None:
        """Compare the objects. A clean run learns them."""
        if isinstance(self._kind, FirstRun) and step == 0:
            self._failures_at_start = self._cluster.ignored_webhook_failures()
        if not self._scenario.compares_after(step):
            return
        match self._kind:
            case FaultRun():
                accepted = self._check(step)
            case JobCheck():
                accepted = self._check_job(step, self._kind)
            case PropertyTest():
                accepted = self._check_creation(step, self._kind)
            case _:
                accepted = self._learn(step)
        if self.observer:
            self.observer.end_step(step)
        self._require_kept()
        self._kept, self.is_joined = None, False
        if step < len(self._scenario.drill.steps):
            self._compared = step
            self._cluster.store.begin_step(accepted)
            self._await_new_second(accepted)

    def at_end(self) -> None:
        """Check again after a late fault, and compare how often the objects were created."""
        if self._checked_over_s != self._timeline.over_s:
            self._check(len(self._scenario.drill.steps))
        if isinstance(self._kind, FirstRun):
            failures = self._cluster.ignored_webhook_failures()
            self._clean.failing_webhooks = failures - self._failures_at_start
        snapshot = self._cluster.store.snapshot()
        with self._clean.lock:
            if isinstance(self._kind, FaultRun):
                self._creations = list(self._clean.objects.other_creations(snapshot))
            elif not isinstance(self._kind, JobCheck):
                self._clean.objects.learn_creations(snapshot)

    # Runs without a fault.

    def _learn(self, step: int) -> Snapshot:
        clean, seen, secrets = self._clean, self._await_end(step), self._own_secrets()
        self._record_end(step, seen)
        with clean.lock:
            clean.objects.learn(step, seen.snapshot)
            if step in clean.restless:  # fields that still change are no baseline
                for earlier in seen.last_states:
                    clean.objects.learn(step, earlier)
            clean.objects.secrets |= secrets
            clean.watches[step] = clean.watches.get(step, seen.watches) & seen.watches
            clean.took_s[step] = max(clean.took_s.get(step, 0.0), seen.active_s - seen.began_s)
        clean.written.setdefault(step, []).append(self._written())
        if isinstance(self._kind, FirstRun):
            self._keep_objects(step, seen.snapshot)
        self._writes += ((step, each) for each in self._cluster.store.writes())
        return seen.snapshot

    def _keep_objects(self, step: int, snapshot: Snapshot) -> None:
        """The cases of the properties follow from them."""
        if self._compared < 0:
            self._clean.of_start = snapshot.present
            return
        created = creations(self._cluster.store.writes(), self._cluster.records())
        self._clean.steps.append(StepObjects(self._compared + 1, step, snapshot, *created))

    def _check_job(self, step: int, kind: JobCheck) -> Snapshot:
        """The objects may differ only in the job's own values, and in a status. The result has
        such a status as a mismatch without a symptom."""
        seen = self._await_end(step)
        for each in seen.differences or ():
            place = step, each.object, each.field
            is_own = kind.adopts_values or place in self._clean.job_fields
            if is_own and (is_weak(each) or (each.field and each.found and each.clean)):
                self._clean.job_fields.add(place)
                self._cluster.own_values.setdefault(place, each.found or ABSENT)
        remaining = _certain(seen.differences and self._differences(step, seen.snapshot))
        if others := [each for each in remaining if not is_weak(each)]:
            raise self._failure(step, others, seen.waited_s)
        self._record_end(step, seen)  # not of a failure, which another job may have caused
        if remaining:
            self._mismatch = Mismatch(step, tuple(remaining), seen.waited_s)
        return seen.snapshot

    def _check_creation(self, step: int, kind: PropertyTest) -> Snapshot:
        """A value that differs is random or the job's own. The properties then leave it out."""
        seen = self._await_rest(step)
        found = [it for it in _certain(seen.differences) if kind.checks_job and not is_weak(it)]
        has_both = (it for it in found if it.field and it.found and it.clean)
        if others := {it for it in found if not is_metadata(it.place)}.difference(has_both):
            raise self._failure(step, sorted(others), seen.waited_s)
        self._clean.job_fields.update((step, *each.place) for each in found)
        return seen.snapshot

    def _await_end(self, step: int) -> Activity:
        """As `_await_rest`, and wait for the state in which other clean runs end the step."""
        return self._await_rest(step, partial(self._clean.patience_s, step))

    def _record_end(self, step: int, seen: Activity) -> None:
        has_waited = 0 < self._clean.patience_s(step, seen.snapshot) <= seen.waited_s
        kept_s = inf if has_waited else self._timeline.clock.now_s() - seen.changed_s
        self._clean.take_end(step, seen.snapshot, kept_s)

    def _await_rest(
        self, step: int, patience_s: Callable[[Snapshot], float] = lambda _: 0.0
    ) -> Activity:
        seen = Activity(self._cluster, self._services, partial(self._differences, step), patience_s)
        noted_s = None
        while True:
            look = self._look(step, seen)
            if self.observer and seen.changed_s != noted_s:
                noted_s = seen.changed_s
                self.observer.note_change()
            match decide_clean(look, self._clean.took_s.get(step, 0.0)):
                case Next.AWAIT_WATCH:
                    seen.disturb()
                case Next.RESTLESS:
                    self._clean.restless.add(step)
                    return seen
                case Next.ACCEPT:
                    if seen.differences != []:
                        self._clean.stalled |= self._unfinished(seen)
                    return seen

    def _unfinished(self, seen: Activity) -> set[tuple[GroupKind, str]]:
        found = Health(seen.snapshot).unfinished(has_programs=bool(self._scenario.images))
        return set(found) - self._clean.stalled

    # Runs with a fault.

    def _check(self, step: int) -> Snapshot:
        while (accepted := self._await_right_objects(step)) is None:
            self._await_recovery()
            self._require_kept()
        with self._clean.lock:
            withdrawn = self._clean.objects.withdrawn(step, accepted)
        self._doubt(step, perhaps_failures(withdrawn))
        if not self.is_joined:
            with self._clean.lock:
                found = self._clean.objects.harmless_deviations(step, accepted)
            self._deviations += [each for each in found if each not in self._deviations]
        return accepted

    def _await_right_objects(self, step: int) -> Snapshot | None:
        """Return None if the fault or the start of a process interrupts the wait."""
        phase, over_s = self._timeline.phase, self._timeline.over_s
        is_first = phase is Phase.OVER and over_s != self._checked_over_s
        usual_s, limit_s = self._clean.took_s[step], self._services.limits.objects_s(phase)
        may_resync = is_first and self._has_several_crashes(step)
        seen = Activity(self._cluster, self._services, partial(self._differences, step))
        while True:
            look = self._look(step, seen)
            if self._timeline.phase is Phase.ACTIVE or self._timeline.over_s != over_s:
                return None
            if may_resync and not look.is_right and look.silent_s > FAULT_QUIET_S:
                may_resync = False
                self._cluster.resync()
            certain = _certain(seen.differences)
            is_early_doubt = phase is Phase.BEFORE and not (look.is_right or certain)
            most_s = SHORT_WAIT_S if is_early_doubt else limit_s
            match decide(look, usual_s, most_s, phase, is_first=is_first):
                case Next.AWAIT_WATCH:
                    seen.disturb()
                case Next.WRONG if not certain:
                    self._doubt(step, seen.differences or ())
                    seen.differences = []
                case Next.WRONG:
                    self._require_usual_writes(step)
                    raise self._failure(step, certain, look.waited_s)
                case Next.NO_WATCH:
                    for watch in self._lost_watches(step, seen):  # the service may just have exited
                        raise _no_watch(watch, look.waited_s)
                case Next.ACCEPT:
                    break
        if phase is Phase.OVER:
            if self._starts.is_starting():  # the new process may still spoil the objects
                self._checked_over_s = None
                return None
            self._checked_over_s = over_s
            self._timeline.note_recovery(seen.changed_s - seen.began_s)
        return seen.snapshot

    def _doubt(self, step: int, found: Sequence[Difference]) -> None:
        """Make the run unclear, unless it had these differences before its fault."""
        new = [each for each in found if each not in self._doubted]
        self._doubted.update(new)
        if new and self._timeline.injected.is_set():
            symptom = self._described(step, sorted(self._doubted), 0.0).symptom
            detail = *symptom.detail[:-1], UNCLEAR_HINT  # instead of the time that it has waited
            self._unclear = symptom._replace(kind="unclear", detail=detail, hint=UNCLEAR_HINT)

    def _has_several_crashes(self, step: int) -> bool:
        """Each crash takes the operator's webhooks down, and Kubernetes' own controllers then back
        off for longer each time. An event ends that. The restart has just had the same effect on
        the operator, so the event hides nothing."""
        if not isinstance(self._kind, Sweep):
            return False
        actions = (each for each in self._kind.targets if self._compared < each <= step)
        return any(len(self._kind.targets[each]) > 1 for each in actions)

    def _lost_watches(self, step: int, seen: Activity) -> list[Watch]:
        """Only watches that a clean run has all the time count. They count only at the end, because
        a wrong object says more."""
        if step < len(self._scenario.drill.steps):
            return []
        return seen.lost(frozenset.intersection(*self._clean.watches.values()))

    def _require_usual_writes(self, step: int) -> None:
        """The retry of `kubectl create a && kubectl create b` never reaches `b`, and that of helm
        stores a second release. The objects then say nothing about the controller."""
        assert isinstance(self._kind, FaultRun)
        retried = [each.step for each in self._steps.retries if each.step > self._compared]
        failed = [each for each in self._steps.failed_retries if each.step in retried]
        if not (retried and all(each.is_among(self._kind.unrepeatable) for each in failed)):
            return
        written, clean = self._written(), self._clean.written[step]
        for kind in sorted({*written, *clean[0]}):
            usual = [each[kind] for each in clean]
            if written[kind] > max(usual) or (failed and written[kind] < min(usual)):
                count = counted(written[kind], f"{kind} object")
                raise untested(
                    self._scenario, retried[0], f"it wrote {count} instead of {usual[0]}"
                )

    # All runs.

    def _look(self, step: int, seen: Activity) -> Look:
        seen.look()
        definitions = _definitions_in(seen.snapshot)
        if definitions - self._definitions:
            self._cluster.discover_kinds()
            seen.disturb()
        self._definitions = definitions
        lacking = self._clean.watches.get(step, frozenset()) - seen.watches
        has_waited = seen.waited_s > self._clean.took_s.get(step, 0.0) + LEARN_QUIET_S
        if has_waited and not isinstance(self._kind, FaultRun):  # a scope may be random
            lacking = frozenset(each for each in lacking if each.scope is None)
        now_s = self._timeline.clock.now_s()
        return Look(
            waited_s=now_s - seen.began_s,
            silent_s=now_s - seen.active_s,
            unchanged_s=now_s - seen.changed_s,
            is_right=seen.differences == [],
            is_explained=self._is_explained(step, seen.differences),
            has_watch=bool(seen.watches),
            lacks_watch=bool(lacking),
            is_late=partial(self._starts.is_late, seen.began_s),
            is_idle=seen.is_idle,
            has_lost_watch=lambda: bool(self._lost_watches(step, seen)),
            is_unfinished=lambda: bool(self._unfinished(seen)),
            is_pending=seen.is_pending,
            pending_s=seen.pending_s,
        )

    def _is_explained(self, step: int, differences: Sequence[Difference] | None) -> bool:
        if not differences or step == 0 or not isinstance(self._kind, CleanRun):
            return False
        return self._clean.count_masked(self._compared, differences) == len(differences)

    def _differences(self, step: int, snapshot: Snapshot) -> list[Difference] | None:
        with self._clean.lock:
            if not self._clean.objects.knows(step):
                return None
            own = self._cluster.own_values
            found = self._clean.objects.differences(step, snapshot, own)
            found = [it for it in found if it.found or own.get((step, *it.place)) != ABSENT]
            found = [each for each in found if each not in self._doubted]
            if self.is_joined:
                found = [each for each in found if not each.is_of_history]
            self._masked = self._clean.count_masked(step, found)
            return found

    def _require_kept(self) -> None:
        if self._kept is None:
            return
        since_ms, kept = self._kept
        uids = {each.uid for each in kept.present if each.is_compared}
        records = [each for each in self._cluster.records() if each.time_ms > since_ms]
        found = dict[str, str]()
        for stored, record in deleted_by_services(self._cluster.store.writes(), records):
            with self._clean.lock:
                if stored.uid in uids and (title := self._clean.objects.kept_title(kept, stored)):
                    found[title] = f"{self._scenario.owners[record.service]} deletes {title}"
        if texts := sorted(found.values()):
            lines = first_few([f"{it}, which the clean runs keep" for it in texts], DETAIL_LINES)
            raise Failed("deletes", texts[0], *lines, facts="; ".join(sorted(found)))

    def _written(self) -> Counter[str]:
        return written_by_step(self._cluster.store.writes(), self._cluster.records())

    def _await_new_second(self, snapshot: Snapshot) -> None:
        """A timestamp has whole seconds. A second rollout within one would change no template."""
        now_s = self._timeline.clock.now_s()
        stamps = str(int(now_s)), f":{int(now_s) % 60:02}"
        if any(has_template_with(each, stamps) for each in snapshot.present if each.is_compared):
            self._timeline.sleep(1 - now_s % 1)

    def _own_secrets(self) -> Secrets:
        return secrets_of(self._scenario.drill) | self._cluster.secrets()

    def _failure(self, step: int, found: Sequence[Difference], waited_s: float) -> Failed:
        self._mismatch = Mismatch(step, tuple(found), waited_s, self._masked)
        return self._described(step, found, waited_s)

    def _described(self, step: int, found: Sequence[Difference], waited_s: float) -> Failed:
        own = self._own_secrets()
        with self._clean.lock:
            # A difference has a value of a clean run, which had other random passwords.
            self._secrets = self._clean.objects.secrets | own
            varying = {each: self._clean.objects.varying_values(step, each) for each in found}
        when = self._scenario.comparison_title(step)
        return wrong_objects(varying, self._secrets.hide, when, waited_s)


def wrong_objects(
    found: Mapping[Difference, Sequence[str]], hide: Hide, when: str, waited_s: float
) -> Failed:
    """Return the failure of a comparison. Its values are hidden before they are shortened. Pure.

    Args:
        found: the differences, each with its `Expected.varying_values`.
    """
    hidden = {each: hidden_texts(each, hide) for each in found}
    whole = [whole_text(hidden[each], list(map(hide, values))) for each, values in found.items()]
    ranked = by_importance(found)
    clauses = clauses_of([hidden[each] for each in ranked])
    # A status follows from the other differences, and varies with the timing.
    strong = [each for each in ranked if not is_weak(each)]
    return Failed(
        "objects",
        f"{clauses[0].summary} after {when}",
        *first_few([each.text for each in clauses], DETAIL_LINES),
        f"waited {waited_s:.0f} s for the objects to match the clean runs",
        output="\n".join(dict.fromkeys(each.identity for each in strong or ranked)),
        is_weak=not strong,
        facts="; ".join(whole),
    )


def _certain(differences: Sequence[Difference] | None) -> list[Difference]:
    """Return the differences that are not unclear."""
    unclear = perhaps_harmless(differences or ())
    return [each for each in differences or () if each not in unclear]


def _no_watch(watch: Watch, waited_s: float) -> Failed:
    return Failed(
        "no-watch",
        f"{watch.service} stops watching {watch.resource}",
        f"the objects are correct, but {watch.service} would miss their next change",
        f"waited {waited_s:.0f} s for the watch that it always keeps open in the clean runs",
    )


def _definitions_in(snapshot: Snapshot) -> set[str]:
    return {each.uid for each in snapshot.present if each.is_definition}
