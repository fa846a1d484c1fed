"""The back end for Kubernetes: one control plane for all runs, whose objects are compared."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import KUBERNETES, KUBERNETES_WRITES, LACKS_RULE, Record
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.drill.plan.drill import KubernetesPlan
from conclave.tools.drill.plan.step import Step
from conclave.tools.drill.run.kubernetes import require_programs
from conclave.tools.drill.run.manifests import installing, read_manifests, stand_in_notes
from conclave.tools.explore.backend.backend import Backend, Finalizer, RunParts, StateCheck
from conclave.tools.explore.backend.kube.control_plane import ControlPlane, new_kube
from conclave.tools.explore.backend.kube.elections import leases_of, release
from conclave.tools.explore.backend.kube.finalizer import OtherFinalizer
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.records import is_routine
from conclave.tools.explore.model.result import Mismatch, RunResult
from conclave.tools.explore.model.scenario import Function, Scenario
from conclave.tools.explore.model.waits import CLEAN_S
from conclave.tools.explore.model.words import LISTED_MAX
from conclave.tools.explore.objects.compare import ABSENT
from conclave.tools.explore.objects.expected import Expected, Mask, OwnValues
from conclave.tools.explore.run.comparison import CleanRuns, Comparison
from conclave.tools.explore.run.timeline import TimeLimits
from conclave.tools.kube.manifests.prepare import Manifests
from conclave.tools.kube.stand_in.namespaces import refusal

INTO_CONTAINER: Final = re.compile(r"/pods/[^/]+/(exec|attach|portforward)$")


class KubeBackend(Backend):
    """Starts its control plane for the first run.

    Args:
        kube: a running control plane that stores JSON, to use instead.
        first: the back end of the first job, if this is another one.
    """

    reuses_cluster = True

    def __init__(
        self,
        scenario: Scenario,
        workspace: Workspace,
        plan: KubernetesPlan,
        kube: KubeControlPlane[Any] | None,
        first: KubeBackend | None = None,
    ) -> None:
        super().__init__(scenario, workspace, workspace.kubernetes_variables)
        if kube is None:
            require_programs(plan, None)
        self._plan = plan
        self._lent = kube
        self._first = first or self
        self._manifests: Manifests = (
            first._manifests
            if first
            else read_manifests(scenario.drill, has_objects=kube is not None)
        )
        self._install_notes = list[str]()
        self._stand_in_notes = dict[str, None]()
        self._learned = CleanRuns(Expected(scenario.drill.ignore))
        self._own_values: OwnValues = {}
        self._own_config = self._new_config()
        self._started: ControlPlane | None = None
        self._exits = ExitStack()
        self._after_restore = ExitStack()

    @property
    def _clean_runs(self) -> CleanRuns:
        return self._first._learned

    @property
    def _plane(self) -> ControlPlane:
        assert self._started is not None
        return self._started

    def sibling(self, workspace: Workspace) -> Backend:
        return KubeBackend(self._scenario_in(workspace), workspace, self._plan, None, self._first)

    @property
    def jobs_obstacle(self) -> str:
        steps = *self.scenario.drill.setup, *self.scenario.drill.steps
        if any(isinstance(each, Function) for each in steps):
            return "a step that is a function uses the test's control plane; write it as a command"
        has_stand_in = any(each.deployment for each in self.scenario.drill.services.values())
        return refusal() if has_stand_in else ""

    @property
    def has_own_values(self) -> bool:
        return bool(self._own_values)

    @property
    def is_started(self) -> bool:
        return self._started is not None

    def start(self) -> None:
        if self.is_started:
            return
        kube = self._lent or self._exits.enter_context(new_kube(self._own_config, self._plan))
        plane = ControlPlane(kube, self._workspace)
        if self._lent is not None:
            self._exits.enter_context(self._after_restore)
            self._exits.callback(plane.restore)
        self._exits.enter_context(plane.declared(self._services))
        self._started = plane

    def interrupt_start(self) -> None:
        if not self.is_started and self._lent is None:
            with suppress(ClusterError):  # its cluster is not up yet
                ClusterClient(self._own_config.name).down(wipe=True)

    def close(self) -> None:
        """End the control plane, or give a lent one back as it was after `setup`."""
        self._exits.close()

    @contextmanager
    def open_run(self) -> Iterator[ClusterClient]:
        self.start()
        client = self._plane.begin_run()
        yield client
        self._stand_in_notes |= dict.fromkeys(stand_in_notes(self.scenario.drill, client))

    def set_up(self, perform: Callable[[Step], None]) -> None:
        """`install` and `setup` run once, and later runs restore their result."""
        if not self._plane.is_saved:
            client, say = self._plane.kube.cluster.client, self._install_notes.append
            with installing(self._manifests, client, say, self._after_restore):
                super().set_up(perform)
            self._plane.save()

    def explores(self, record: Record) -> bool:
        return record.protocol == KUBERNETES

    def state_check(self, run: RunParts) -> StateCheck:
        """For a program that exits by itself, its second run decides instead."""
        if self.scenario.is_one_shot:
            return super().state_check(run)
        if run.spec.clean is None:  # an earlier first run has begun its steps too soon
            self._learned = CleanRuns(Expected(self.scenario.drill.ignore))
        return Comparison(self.scenario, self._clean_runs, self._own_values, self._plane.kube, run)

    def expire_history(self, client: ClusterClient) -> None:
        """The proxy does that, because the API server keeps its history in a cache."""

    def end_elections(
        self, client: ClusterClient, trace: RunTrace, replica: str, limits: TimeLimits
    ) -> float:
        return release(client, leases_of(replica, trace.records()), limits)

    def other_finalizer(self, client: ClusterClient, path: str) -> Finalizer:
        return OtherFinalizer(client, self._plane.kube.kubeconfig, path)

    @property
    def masks(self) -> Sequence[Mask]:
        return self._clean_runs.objects.masks

    def count_masked(self, mismatch: Mismatch) -> int:
        return self._clean_runs.count_masked(mismatch.step, mismatch.differences)

    def notes(self, clean: RunResult) -> Iterator[str]:
        """The clean runs are the measure, so the user has to know if they look wrong."""
        yield from self._install_notes
        yield from list(self._stand_in_notes)  # a job may be adding one
        for name in self._clean_runs.failing_webhooks:
            yield f"the webhook {name} fails without a fault, and its failurePolicy hides that"
        if clean.other_records:
            yield "requests to etcd are not explored in a search on Kubernetes"
        yield from _notes_on_requests(clean.records)
        if any(not it.field or ABSENT in it.values for it in self._clean_runs.objects.masks):
            yield (
                "an object or a field exists in only some clean runs, so its absence cannot be"
                " detected; if it appears late, add an `expect` that waits for it"
            )
        for step, title, field in list(self._clean_runs.objects.varying_histories())[:LISTED_MAX]:
            when = self.scenario.comparison_title(step)
            yield f"{when} changes {title} {field} in only some clean runs, so that is not compared"
        for step in sorted(self._clean_runs.restless):
            when = self.scenario.comparison_title(step)
            yield f"in a clean run, objects still change {CLEAN_S:g} s after {when}"
        for entry in [] if self.scenario.is_one_shot else self._clean_runs.objects.unused_entries():
            yield f"ignore: {entry!r} matches no object or field"
        yield from self._clean_runs.objects.ambiguous_entries()


def _notes_on_requests(records: Sequence[Record]) -> Iterator[str]:
    writes = [each for each in records if each.verb in KUBERNETES_WRITES and not is_routine(each)]
    if not any(each.outcome == "ok" for each in writes):
        yield "the services write no objects in a clean run, so only `expect` can check them"
    # A missing RBAC rule has its own note.
    for each in [it for it in _failed_writes(writes) if LACKS_RULE not in it.response][:LISTED_MAX]:
        yield f"a write fails without a fault: {each.verb} {each.key}: {each.response}"
    if refused := next((each for each in records if INTO_CONTAINER.search(each.key)), None):
        yield (
            f"{refused.key} fails without a fault, because fake nodes run no containers; the"
            f" search does not test what {refused.service} does after it succeeds"
        )


def _failed_writes(writes: Sequence[Record]) -> list[Record]:
    """Return the writes whose last attempt has failed. A conflict or a missing object is usual."""
    last = {(each.verb, each.group, each.key): each for each in writes}.values()
    return [
        it for it in last if it.outcome == "error" and not it.response.startswith(("404", "409"))
    ]
