"""Shares one Kubernetes control plane among tests, for the fixture `conclave_kube`."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

import pytest

from conclave.tools.api.kube import KubeControlPlane, start_parts
from conclave.tools.drill.load import DrillCluster
from conclave.tools.explore.objects.stored import STORES_JSON
from conclave.tools.kube.control_plane.plane import NAMES
from conclave.tools.pytest.isolation import name_kubernetes

if TYPE_CHECKING:
    from conclave.tools.api.handle import Duration
    from conclave.tools.explore.report.document import SearchReport
    from conclave.tools.pytest.explore import KubeStep, KubeSteps, Sources, Words

FAKE_NODES: Final = 3
NODE_TIMEOUT_MS: Final = 5_000.0
Some = TypeVar("Some", bound=DrillCluster)


class PytestKube(KubeControlPlane[Some]):
    """A `KubeControlPlane` with `explore`. The fixture `conclave_kube` returns it."""

    def explore(
        self,
        command: Words | None = None,
        scenario: KubeSteps = (),
        *,
        test: KubeStep | None = None,
        install: Sources = (),
        images: Mapping[str, str] | None = None,
        setup: KubeSteps = (),
        expect: KubeStep | None = None,
        ignore: str | Iterable[str] = (),
        fail_on: str | Iterable[str] = (),
        allow_error: str | Iterable[str] = (),
        accept: Iterable[Mapping[str, object]] = (),
        only: str | Iterable[str] = (),
        faults: str | Iterable[str] = (),
        properties: str | Iterable[str] = (),
        timeout: Duration | None = None,
        recovery: Duration | None = None,
        jobs: int | str | None = None,
        **service_keys: Any,
    ) -> SearchReport:
        """Run steps with one fault at each request of a controller, like `conclave explore`. After
        each step, the objects must converge to the state they reach without a fault. A finding or
        an inconclusive search fails the test. Learned masks and notes produce a warning.

        Each run begins with the objects that exist after `setup`, and so does the rest of the test.
        The controller is the service `app`. A step is a shell command, or a function that
        fails by an exception. It may take this control plane, and then the `ServiceHandle`.

        Args:
            command: a shell command, or a list of words.
            scenario: one step or several. Without any, the program exits by itself, and its second
                run has to succeed.
            test: instead of `scenario`: a shell command or such a function, which runs once and
                decides the run. Without `command`, the test's own requests get the faults, and it
                must be a shell command.
            install: manifests to apply before `setup`, as in a scenario's file.
            images: local programs that stand in for images, such as `{"*/etcd:*": "etcd"}`.
            setup: steps that run once, before the first run.
            expect: a step that is repeated at the end until it succeeds. A function also fails if
                it returns False.
            ignore: objects and fields that are not compared, such as `Secret db data.password`.
            fail_on: texts that show a wrong result, such as "AssertionError". A step that fails
                with one of them is not retried.
            allow_error: texts that show the injected error in the output of a failed `test`.
            accept: known findings, as a finding prints them. They only produce a warning.
            only: the names of runs, or selectors, as a finding prints them.
            faults: the names of faults, or "all" or "none". Default: as for `conclave explore`.
            properties: those to check without a fault, "standard" or "all". Default: all if there
                is no fault.
            timeout: of each step, and of a program that exits.
            recovery: the time for the objects to become right after the fault. Default: 10 s, and
                70 s before a failure counts.
            jobs: how many runs are performed side by side, or "auto". Each further job starts
                a new control plane, so all steps must be commands. Default: 1.
            service_keys: as for `Cluster.service`, such as `deployment`, `env` and `replicas`.

        Raises:
            AssertionError: with the text of the findings. Its attribute `report` is the report.
            BadRequest, BadDrill: an argument cannot work.
        """
        __tracebackhide__ = True
        from conclave.tools.pytest import explore  # few tests need it

        choice = explore.choice_of(only, faults)
        planned = explore.kube_scenario_of(
            explore.service_plan(command, service_keys),
            self,
            steps=scenario,
            install=install,
            images=images or {},
            test=test,
            setup=setup,
            expect=expect,
            ignore=ignore,
            timeout=timeout,
            recovery=recovery,
        )
        report = explore.search(
            planned.with_jobs(jobs), choice, fail_on, allow_error, accept, self, properties
        )
        explore.require_pass(report)
        return report


def new_plane(cluster: Some, *, probe: bool = True) -> PytestKube[Some]:
    """Start the control plane of the fixture.

    Args:
        probe: measure the outages of the API server.

    Raises:
        StartFailed: with the reason, such as a missing program.
    """
    parts = start_parts(
        cluster.client,
        fake_nodes=FAKE_NODES,
        node_timeout_ms=NODE_TIMEOUT_MS,
        bin_folder=None,
        flags=[STORES_JSON],
        quick_claims=True,
        probe=probe,
    )
    return PytestKube(cluster, parts, FAKE_NODES)


class SharedPlane(Generic[Some]):
    """A new control plane, with its initial state, which is restored before each test."""

    def __init__(self, kube: PytestKube[Some]) -> None:
        self._kube = kube.save()
        self._saved = dict(kube.saved)
        self._kubeconfig = kube.kubeconfig.read_bytes()

    @contextmanager
    def lend(self) -> Iterator[PytestKube[Some]]:
        """Undo the last test, and point Kubernetes clients in this process at the control plane."""
        kube, cluster = self._kube, self._kube.cluster
        down = [
            each["name"]
            for each in cluster.status()["services"]
            if each["name"] in NAMES and each["state"] != "running"
        ]
        cluster.heal().start().wait_leader()
        for name in (*down, ",".join(kube.nodes)):
            cluster.start(name)
        kube.saved.update(self._saved)  # the last test may have called `save`
        kube.restore()
        kube.kubeconfig.write_bytes(self._kubeconfig)  # `kubectl config` changes it
        with as_only_cluster(kube):
            yield kube


@contextmanager
def as_only_cluster(kube: KubeControlPlane[Some]) -> Iterator[None]:
    """Point all Kubernetes clients in this process, and in its children, at a control plane."""
    with pytest.MonkeyPatch.context() as patch:
        name_kubernetes(patch, kube.kubeconfig)
        if module := sys.modules.get("kubernetes.client.configuration"):
            patch.setattr(module.Configuration, "_default", kube.configuration())
        yield
