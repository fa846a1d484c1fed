"""After each step of a run on Kubernetes, waits until the objects are those of the clean runs.

Equal objects are not enough, because a controller may still spoil them. So the services have to
watch what they watch in a clean run, and to be *quiet* for a time: no new kind of request, and no
change of an object. A clean run whose objects stay different teaches masks instead of failing.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from threading import RLock
from typing import Any, Final

from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.drill.plan.hiding import Hide, Secrets, hidden_texts
from conclave.tools.drill.run.cluster_secrets import credentials_of
from conclave.tools.drill.run.secret import secrets_of
from conclave.tools.explore.backend.backend import RunParts, StateCheck
from conclave.tools.explore.backend.kube.activity import Activity, Watch, Watches
from conclave.tools.explore.backend.kube.wait import Wait
from conclave.tools.explore.backend.kube.webhooks import ignored_failures
from conclave.tools.explore.backend.kube.writes import (
    deleted_by_services,
    live_updates,
    written_by_step,
)
from conclave.tools.explore.model.result import Failed, Mismatch
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import (
    CLEAN_S,
    FAULT_QUIET_S,
    LEARN_QUIET_S,
    POLLING_QUIET_S,
    QUIET_S,
    SHORT_WAIT_S,
)
from conclave.tools.explore.model.words import counted, first_few
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.expected import Expected, OwnValues
from conclave.tools.explore.objects.history import has_template_with
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.store import Store
from conclave.tools.explore.objects.whole import whole_text
from conclave.tools.explore.run.rules.step import unrepeatable

DETAIL_LINES: Final = 8
SHORT_FACTS_MAX: Final = 100
"""An entry of `accept` from version 0.6.0 has at most this many differences."""


@dataclass(slots=True)
class CleanRuns:
    """What the clean runs of a search have shown. Numbers are those of steps; 0 = the start."""

    objects: Expected
    watches: dict[int, Watches] = field(default_factory=dict)
    """Those that were open in all of them."""
    took_s: dict[int, float] = field(default_factory=dict)
    """Until the last activity, in the slowest one."""
    restless: set[int] = field(default_factory=set)
    """The objects still changed after `CLEAN_S`."""
    written: dict[int, list[Counter[str]]] = field(default_factory=dict)
    """The objects that the step itself has written in each of them, by kind."""
    job_fields: set[tuple[int, str, str]] = field(default_factory=set)
    """The fields that have another value in each job, as in `OwnValues`."""
    failing_webhooks: Counter[str] = field(default_factory=Counter)
    """The ignored failures during the steps of the first one."""
    lock: RLock = field(default_factory=RLock)
    """Guards `objects`, which all jobs use."""

    def count_masked(self, step: int, differences: Sequence[Difference]) -> int:
        """Return how many differences the learned masks cover."""
        with self.lock:
            return sum(self.objects.is_learned(step, each) for each in differences)


class Comparison(StateCheck):
    """The comparisons of one run."""

    def __init__(
        self,
        scenario: Scenario,
        clean: CleanRuns,
        own: OwnValues,
        kube: KubeControlPlane[Any],
        run: RunParts,
    ) -> None:
        super().__init__(run.trace)
        self._scenario = scenario
        self._clean = clean
        self._own = own
        self._masked = 0
        """As in `Mismatch`, for the last comparison."""
        self._kube = kube
        self._given_secrets = secrets_of(scenario.drill) | credentials_of(run.client)
        self._store = store = Store(run.client)
        self._new_activity = partial(Activity, run.services, run.trace, scenario.owners)
        self._spec = run.spec
        self._await_recovery = run.await_recovery
        self._limits = run.limits
        self._starts = run.starts
        self._result = run.result
        self._compared = -1
        """The last step after which the objects were accepted, if the run went on."""
        self._seen_over_s = 0.0
        """`TimeLimits.over_s` at the beginning of the last comparison."""
        self._is_joined = False
        """The next comparison follows two steps, whose history no clean run has."""
        self._kept: tuple[float, Snapshot] | None = None
        """The time and the objects of `keep_objects`."""
        self._definitions = _definitions_in(store.snapshot())
        self._ignored_failures = partial(ignored_failures, run.client)
        self._failures_at_start = Counter[str]()

    def before_idle(self, step: int) -> None:
        """Let the services look at their objects again, as they would in time."""
        if self._spec.resync:
            self._learn(step)
            self._store.resync()
        elif self._spec.keeps:
            self.keep_objects(step)

    def keep_objects(self, step: int) -> None:
        snapshot = self._check(step) if self._spec.planned else self._await_rest(step).snapshot
        self._kept = time.time() * 1e3, snapshot

    def join_next_step(self) -> None:
        self._is_joined = True

    def after_step(self, step: int) -> None:
        """Compare the objects. A clean run learns them."""
        if self._spec.clean is None and not step:
            self._failures_at_start = self._ignored_failures()
        if not self._scenario.compares_after(step):
            return
        without_fault = self._learn if self._spec.objects == "learn" else self._check_job
        accepted = (self._check if self._spec.planned else without_fault)(step)
        self._require_kept()
        self._kept, self._is_joined = None, False
        if step < len(self._scenario.drill.steps):
            self._compared = step
            self._store.begin_step(accepted)
            self._await_new_second(accepted)

    def at_end(self) -> None:
        """Check again after a late fault, and compare how often the objects were created."""
        if self._spec.planned and self._seen_over_s != self._limits.over_s:
            self._check(len(self._scenario.drill.steps))
        if self._spec.clean is None:
            self._clean.failing_webhooks = self._ignored_failures() - self._failures_at_start
        expected, snapshot = self._clean.objects, self._store.snapshot()
        with self._clean.lock:
            if self._spec.planned:
                self._result.creations = list(expected.other_creations(snapshot))
            elif self._spec.objects == "learn":
                expected.learn_creations(snapshot)

    def secrets(self) -> Secrets:
        return self._given_secrets | self._store.secrets()

    def close(self) -> None:
        """Stop following the objects."""
        self._store.close()

    def _learn(self, step: int) -> Snapshot:
        """In a clean run: wait for rest, and take the objects as right."""
        clean, began_s = self._clean, time.monotonic()
        wait = self._await_rest(step)
        with clean.lock:
            clean.objects.learn(step, wait.snapshot)
            clean.objects.secrets |= self.secrets()
        clean.watches[step] = clean.watches.get(step, wait.activity.watches) & wait.activity.watches
        clean.took_s[step] = max(clean.took_s.get(step, 0.0), wait.active_s - began_s)
        clean.written.setdefault(step, []).append(self._written())
        self._result.live_updates |= live_updates(self._store.writes())
        return wait.snapshot

    def _check_job(self, step: int) -> Snapshot:
        """In a clean run that checks its job: wait for rest, and learn no mask.

        Raises:
            Failed: the objects differ in more than the job's own values.
        """
        clean, began_s = self._clean, time.monotonic()
        wait = self._await_rest(step)
        for each in wait.differences or ():
            place = step, each.object, each.field
            is_own = self._spec.objects == "adopt" or place in clean.job_fields
            if is_own and each.field and each.found and each.clean:
                clean.job_fields.add(place)
                self._own.setdefault(place, each.found)
        if found := wait.differences and self._differences(step, wait.snapshot):
            raise self._failure(step, found, time.monotonic() - began_s)
        return wait.snapshot

    def _await_rest(self, step: int) -> Wait:
        clean, began_s = self._clean, time.monotonic()
        is_first = not clean.objects.knows(step)
        wait = Wait(self._store, self._new_activity(), partial(self._differences, step))
        while True:
            self._look(wait)
            waited_s = time.monotonic() - began_s
            is_blind = clean.watches.get(step, frozenset()) - wait.activity.watches
            if is_blind and waited_s < CLEAN_S:
                wait.disturb()
            quiet_s = LEARN_QUIET_S if wait.activity.watches else POLLING_QUIET_S
            if not (is_first or wait.differences):
                if wait.is_quiet(QUIET_S):
                    break
            elif waited_s > CLEAN_S:
                clean.restless.add(step)
                break
            elif waited_s > clean.took_s.get(step, 0.0) and self._is_at_rest(wait, quiet_s):
                break
        return wait

    def _check(self, step: int) -> Snapshot:
        """In a run with a fault: wait for the right objects.

        Raises:
            Failed: they did not come in time.
        """
        while (accepted := self._check_once(step)) is None:
            self._await_recovery()
            self._require_kept()
        if self._is_joined:
            return accepted
        with self._clean.lock:
            found = self._clean.objects.harmless_deviations(step, accepted)
        self._result.deviations += [it for it in found if it not in self._result.deviations]
        return accepted

    def _check_once(self, step: int) -> Snapshot | None:
        """Return None if the fault was injected meanwhile, or a process is starting."""
        limits, clean, began_s = self._limits, self._clean, time.monotonic()
        is_over = limits.over.is_set()
        is_first = is_over and self._seen_over_s != limits.over_s
        self._seen_over_s = limits.over_s if is_over else 0.0
        limit_s = (self._scenario.recovery_s or limits.usual_s) if is_over else 2 * CLEAN_S
        wait = Wait(self._store, self._new_activity(), partial(self._differences, step))
        is_late = partial(self._starts.is_late, began_s)
        while is_over or not limits.injected.is_set():
            self._look(wait)
            waited_s = time.monotonic() - began_s
            is_blind = clean.watches[step] - wait.activity.watches
            if wait.differences:
                if is_late(limit_s + clean.took_s[step]):
                    self._require_usual_writes(step)
                    raise self._failure(step, wait.differences, waited_s)
            elif is_blind and not is_late(min(limit_s, SHORT_WAIT_S) if is_over else limit_s):
                wait.disturb()
            elif is_blind and is_over and (given_up := self._given_up(step, wait)):
                if is_late(limit_s):
                    raise _no_watch(*given_up[0][:2], waited_s)
                wait.disturb()
            elif self._is_at_rest(wait, FAULT_QUIET_S) if is_first else wait.is_quiet(QUIET_S):
                if is_over and self._starts.is_starting():
                    self._seen_over_s = 0.0
                    return None
                recovery_s = wait.disturbed_s - began_s if is_over else 0.0
                self._result.recovery_s = max(self._result.recovery_s, recovery_s)
                return wait.snapshot if is_over or not limits.injected.is_set() else None
        return None

    def _require_kept(self) -> None:
        if self._kept is None:
            return
        since_ms, kept = self._kept
        uids = {each.uid for each in kept.present if each.is_compared}
        records = [each for each in self._trace.records() if each.time_ms > since_ms]
        found = dict[str, str]()
        for stored, record in deleted_by_services(self._store.writes(), records):
            with self._clean.lock:
                if stored.uid in uids and (title := self._clean.objects.kept_title(kept, stored)):
                    found[title] = f"{self._scenario.owners[record.service]} deletes {title}"
        if texts := sorted(found.values()):
            lines = first_few([f"{it}, which the clean runs keep" for it in texts], DETAIL_LINES)
            raise Failed("deletes", texts[0], *lines, facts="; ".join(sorted(found)))

    def _require_usual_writes(self, step: int) -> None:
        """The retry of `kubectl create a && kubectl create b` never reaches `b`, and that of helm
        stores a second release. The objects then say nothing about the controller."""
        retried = [each.step for each in self._result.retries if each.step > self._compared]
        failed = [each for each in self._result.failed_retries if each.step in retried]
        if not (retried and all(each.is_among(self._spec.unrepeatable) for each in failed)):
            return
        written, clean = self._written(), self._clean.written[step]
        for kind in sorted({*written, *clean[0]}):
            usual = [each[kind] for each in clean]
            if written[kind] > max(usual) or (failed and written[kind] < min(usual)):
                reason = (
                    f"it wrote {counted(written[kind], f'{kind} object')} instead of {usual[0]}"
                )
                raise unrepeatable(self._scenario, retried[0], reason)

    def _written(self) -> Counter[str]:
        return written_by_step(self._store.writes(), self._trace.records())

    def _await_new_second(self, snapshot: Snapshot) -> None:
        """A timestamp has whole seconds. A second rollout within one would change no template."""
        now_s = time.time()
        stamps = str(int(now_s)), time.strftime(":%S", time.gmtime(now_s))
        if any(has_template_with(each, stamps) for each in snapshot.present if each.is_compared):
            self._limits.sleep(1 - now_s % 1)

    def _given_up(self, step: int, wait: Wait) -> list[Watch]:
        """Return the lost watches among those that a clean run has all the time. They count only
        at the end, because a wrong object says more."""
        is_last = step == len(self._scenario.drill.steps)
        lasting = frozenset.intersection(*self._clean.watches.values())
        return wait.activity.given_up(lasting) if is_last else []

    def _differences(self, step: int, snapshot: Snapshot) -> Sequence[Difference] | None:
        with self._clean.lock:
            if not self._clean.objects.knows(step):
                return None
            found = self._clean.objects.differences(step, snapshot, self._own)
            found = [it for it in found if not (self._is_joined and it.is_of_history)]
            self._masked = self._clean.count_masked(step, found)
            return found

    def _look(self, wait: Wait) -> None:
        """The garbage collector needs 30 s to notice a kind that a run has added."""
        self._limits.sleep(wait.pause_s)
        wait.look()
        if (definitions := _definitions_in(wait.snapshot)) - self._definitions:
            self._kube.discover_kinds()
            wait.disturb()
        self._definitions = definitions

    def _is_at_rest(self, wait: Wait, quiet_s: float) -> bool:
        if not wait.is_quiet(quiet_s):
            return False
        return wait.is_overdue(quiet_s) or (not wait.is_computing and self._kube.is_at_rest())

    def _failure(self, step: int, found: Sequence[Difference], waited_s: float) -> Failed:
        self._result.mismatch = Mismatch(step, tuple(found), waited_s, self._masked)
        with self._clean.lock:
            # A difference has a value of a clean run, which had other random passwords.
            self._result.secrets = secrets = self._clean.objects.secrets | self.secrets()
            varying = {each: self._clean.objects.varying_values(step, each) for each in found}
        return wrong_objects(varying, secrets.hide, self._scenario.comparison_title(step), waited_s)


def wrong_objects(
    found: Mapping[Difference, Sequence[str]], hide: Hide, when: str, waited_s: float
) -> Failed:
    """Return the failure of a comparison. Its values are hidden before they are shortened. Pure.

    Args:
        found: the differences, each with its `Expected.varying_values`.
    """
    shown, whole = list[str](), list[str]()
    for each, clean_values in found.items():
        hidden = hidden_texts(each, hide)
        shown.append(str(hidden))
        whole.append(whole_text(hidden, list(map(hide, clean_values))))
    return Failed(
        "objects",
        f"{next(iter(found)).summary} after {when}",
        *first_few(shown, DETAIL_LINES),
        f"waited {waited_s:.0f} s for the objects to match the clean runs",
        output="\n".join(dict.fromkeys(each.identity for each in found)),
        facts="; ".join(whole),
        # Version 0.6.0 cut a value before it hid it. Only the same cut matches its entries.
        short_facts="; ".join(first_few([str(each) for each in found], SHORT_FACTS_MAX)),
    )


def _no_watch(service: str, resource: str, waited_s: float) -> Failed:
    return Failed(
        "no-watch",
        f"{service} stops watching {resource}",
        f"the objects are correct, but {service} would miss their next change",
        f"waited {waited_s:.0f} s for the watch that it always keeps open in the clean runs",
    )


def _definitions_in(snapshot: Snapshot) -> set[str]:
    return {each.uid for each in snapshot.present if each.is_definition}
