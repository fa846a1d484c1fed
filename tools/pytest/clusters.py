"""Clusters for `tools.pytest.plugin`: start, reset, and a description after a failure."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.host.event import read_events
from conclave.cluster.host.log_file import failure_lines
from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.api.cluster import Cluster
from conclave.tools.drill.load import DrillCluster
from conclave.tools.terminal.view.event_view import event_line
from conclave.tools.terminal.view.log_view import log_text, merged
from conclave.tools.terminal.view.status_view import status_lines
from conclave.tools.terminal.view.table import printable

if TYPE_CHECKING:
    from conclave.tools.api.handle import Duration
    from conclave.tools.explore.report.document import SearchReport
    from conclave.tools.pytest.explore import Use, Words

NODES = ClusterConfig().nodes
READY_S = 120.0
"""Generous, because several pytest workers may start clusters at the same time."""
EVENTS = 30
LOG_LINES = 50
NUMBERS = count(1)


class PytestCluster(DrillCluster):
    """A `DrillCluster` with `explore`. The pytest fixtures return it."""

    _engine: Mapping[str, str] = {}  # options of `conclave up`

    def explore(
        self,
        command: Words | None = None,
        scenario: Use | None = None,
        *,
        test: str | Use | None = None,
        setup: Callable[[Cluster], object] | None = None,
        expect: Use | None = None,
        allow_failure: bool = False,
        fail_on: str | Iterable[str] = (),
        allow_error: str | Iterable[str] = (),
        accept: Iterable[Mapping[str, object]] = (),
        only: str | Iterable[str] = (),
        faults: str | Iterable[str] = (),
        timeout: Duration | None = None,
        jobs: int | str | None = None,
        **service_keys: Any,
    ) -> SearchReport:
        """Run a scenario with one fault at each request of a program, like `conclave explore`. A
        finding or an inconclusive search fails the test. Flaky runs, runs that were not reached,
        and notes produce a warning.

        Each run has a new cluster with the engine of this one. The program is its service `app`.

        Args:
            command: a shell command, or a list of arguments. `{port}` expands to its port.
            scenario: `scenario(cluster, service)` uses the program, and fails by raising.
                After the fault, it is called again if it has failed. Without a scenario, the
                program runs to completion, and its second run must succeed.
            test: instead of `scenario`: a shell command or such a function, which runs once and
                decides the run. Without `command`, the test's own requests get the faults, and it
                must be a shell command.
            setup: `setup(cluster)` is called before the program starts.
            expect: `expect(cluster, service)` is repeated at the end, until it neither raises an
                exception nor returns False.
            allow_failure: the scenario is called once, and may fail.
            fail_on: texts that show a wrong result, such as "AssertionError". A step that fails
                with one of them is not retried.
            allow_error: texts that show the injected error in the output of a failed `test`.
            accept: known findings, as a finding prints them. They only produce a warning.
            only: the names of runs, or selectors, as a finding prints them.
            faults: the names of faults, or "all". Default: as for `conclave explore`.
            timeout: of the scenario, of `expect`, and of a program that exits.
            jobs: how many runs are performed side by side, or "auto". The functions are then
                called from several threads, each with its own cluster. Default: 1.
            service_keys: as for `service`, such as `ready`, `env`, `replicas` and `leads`.

        Raises:
            AssertionError: with the text of the findings. Its attribute `report` is the report.
            BadRequest, BadDrill: an argument is invalid.
        """
        __tracebackhide__ = True
        from conclave.tools.pytest import explore  # few tests need it

        choice = explore.choice_of(only, faults)
        planned = explore.scenario_of(
            explore.service_plan(command, service_keys),
            self._engine,
            use=scenario,
            test=test,
            setup=setup,
            expect=expect,
            allow_failure=allow_failure,
            timeout=timeout,
        )
        report = explore.search(planned.with_jobs(jobs), choice, fail_on, allow_error, accept)
        explore.require_pass(report)
        return report


def new_cluster(settings: Mapping[str, Any]) -> PytestCluster:
    """Start an ephemeral cluster. Its name is unique among workers and runs of pytest."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "main")
    name = f"pytest-{worker}-{os.getpid()}-{next(NUMBERS)}"
    chosen = {"name": name, "ephemeral": True, "ready_timeout": READY_S, **settings}
    cluster = PytestCluster.up(**chosen)
    engine = {"engine": settings.get("engine"), "etcd": settings.get("etcd_path")}
    cluster._engine = {option: str(value) for option, value in engine.items() if value}
    return cluster


class Pool:
    """Clusters that tests share, one for each set of settings."""

    def __init__(self) -> None:
        self._clusters: dict[str, PytestCluster] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for cluster in self._clusters.values():
            cluster.down()

    def lend(self, settings: Mapping[str, Any]) -> PytestCluster:
        """Reset the shared cluster with these settings, or start a new one if that fails."""
        key = repr(sorted(settings.items()))
        cluster = self._clusters.get(key)
        if cluster is not None:
            if try_reset(cluster, settings.get("nodes", NODES)):
                return cluster
            cluster.down()
        self._clusters[key] = new_cluster(settings)
        return self._clusters[key]


def try_reset(cluster: PytestCluster, nodes: int) -> bool:
    """Reset a cluster; False = that failed, or it has another number of nodes."""
    try:
        return len(cluster.reset().status()["nodes"]) == nodes
    except ClusterError:
        return False


def evidence(cluster: Cluster) -> list[tuple[str, str]]:
    """Status, last events, and the last log lines of nodes and services, as sections of a test
    report.

    Events and logs come from files, because the cluster may not answer.
    """
    name = cluster.client.name
    directory = describe(name).directory
    logs = {path.parent.name: path for path in sorted(directory.glob("n*/log"))}
    lines = deque(merged(logs), maxlen=LOG_LINES)
    try:
        status = "\n".join(status_lines(cluster.status()))
    except ClusterError as error:
        status = printable(error.message)
    sections = [
        (f"`conclave status` of {name}", status),
        (f"`conclave events` of {name}", "\n".join(map(event_line, last_events(directory)))),
        (
            f"`conclave logs` of {name}",
            "\n".join(f"{line.node} {log_text(line.text)}" for line in lines),
        ),
    ]
    sections += [
        (f"log of service {path.parent.name} of {name}", "\n".join(map(log_text, last)))
        for path in sorted(directory.glob("services/*/log"))
        if (last := failure_lines(path, LOG_LINES))
    ]
    return [section for section in sections if section[1]]


def last_events(directory: Path) -> Iterable[Event]:
    """The last events of a cluster, without campaigns. Without a quorum, nodes campaign all the
    time, and those events would displace the cause."""
    events = read_events(directory / "events.jsonl")
    return deque((event for event in events if event["type"] != "raft.campaign"), maxlen=EVENTS)
