"""Load on a cluster while a Python program breaks it, and a report of what the clients saw.

    from conclave import DrillCluster

    with DrillCluster.up(3, ephemeral=True) as c:
        with c.load(rate=200) as load:
            c.leader.kill()
            c.wait_leader()
            c.start()
        assert load.report.outcome == "passed"          # nothing was lost, repeated or read stale
        assert load.report.unavailable_max_ms < 1_500

`DrillCluster` adds `load` to `Cluster`. The clusters of the pytest fixtures are of this class.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from types import TracebackType
from typing import Any, Self

from msgspec.structs import replace

from conclave.cluster.model.document import service_rows
from conclave.cluster.model.external import check_may_disturb
from conclave.tools.api.cluster import Cluster
from conclave.tools.drill.probe import Live
from conclave.tools.drill.report.document import Report
from conclave.tools.drill.run.leases import await_restored_leases
from conclave.tools.drill.run.recorded_run import RecordedRun, RunResult
from conclave.tools.drill.run.rejudge import judge_recorded
from conclave.tools.drill.run.runner import await_steady
from conclave.tools.drill.run.script import RecordingClient
from conclave.tools.drill.run.service_health import silent_services
from conclave.tools.scenario.plan.drill import (
    OPERATIONS_PER_SECOND_MIN,
    RECOVERY_MS,
    Drill,
    Steady,
    Workload,
)
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.run.consent import Consent
from conclave.tools.scenario.run.perform import Performer

FAULTS_MS = 3_600_000.0
"""The supervisor ends a fault after an hour if the program does not end it."""


class Load:
    """Clients that write and read until the `with` block ends."""

    report: Report
    """Set when the block ends without an error."""

    def __init__(self, cluster: Cluster, workload: Workload, seed: int, consent: Consent) -> None:
        self._cluster = cluster
        self._client = cluster.client
        check_may_disturb(status := cluster.status(), "a load")
        self._consent = consent.on(status)
        steady = Steady(
            for_ms=500, operations_min=min(OPERATIONS_PER_SECOND_MIN, workload.rate / 2)
        )
        self._drill = Drill(name="load", seed=seed, workload=workload, steady=steady, steps=())

    def live(self) -> Live:
        """Return the metrics of the last two seconds."""
        return self._recorded.probe.live()

    def __enter__(self) -> Self:
        """Start the clients. Returns when the cluster is steady under their load.

        Raises:
            NotSteady: the cluster is not steady within 15 s.
        """
        rows = service_rows(self._client.status())
        judged = {name: ServicePlan() for name, row in rows.items() if row.get("promises")}
        self._drill = replace(self._drill, services=judged)
        values = ClusterValues(self._client, self._consent)
        with ExitStack() as exits:
            # The end of the cluster deletes the folder too, also if this program is killed.
            folder = TemporaryDirectory(prefix=".load-", dir=self._client.status()["directory"])
            self._folder = Path(exits.enter_context(folder))
            self._recorded = exits.enter_context(
                RecordedRun.on_cluster(self._drill, self._client, self._folder, values)
            )
            await_steady(self._drill.steady, self._client, self._recorded.probe, judged)
            self._result = RunResult(steady_ms=self._recorded.clock.now_ms())
            self._exits = exits.pop_all()
        self._performer = Performer(
            self._client, self._recorded.clock.now_ms, lambda _: None, lifetime_ms=FAULTS_MS
        )
        # Record what the program does to the cluster, so that the report shows the cost of each
        # fault.
        random = Random()  # noqa: S311
        self._cluster.client = RecordingClient(
            self._client.name, self._performer, random, consent=self._consent
        )
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._cluster.client = self._client
        with self._exits:
            if kind is None:
                result, done = self._result, self._performer
                result.done_steps, result.compactions = done.done_steps, done.compactions
                result.rollbacks, result.reads = done.data.rollbacks, done.data.reads
                if services := self._drill.services:
                    now_ms = self._recorded.clock.supervisor_ms
                    await_restored_leases(self._client, services, result.rollbacks, lambda _: None)
                    recovery_ms = max(RECOVERY_MS, self._drill.budget.downtime_max_ms or 0.0)
                    result.down = silent_services(services, self._client, now_ms, recovery_ms)
                self.report = judge_recorded(self._recorded.finish(result), self._folder)


class DrillCluster(Cluster):
    """A `Cluster` with `load`."""

    def load(
        self,
        rate: float = 200.0,
        *,
        seed: int = 1,
        allow_compaction: bool = False,
        show_values: bool = False,
        **workload: Any,
    ) -> Load:
        """Run clients that write `rate` times a second until the `with` block ends. Services with
        `leads`, `writes` or `fresh` are checked too.

        Args:
            allow_compaction: let the block call `compact`, although the cluster outlives it.
            show_values: let the report have the values of such a cluster.
            workload: other fields of `Workload`, such as `writers` or `keys`.
        """
        consent = Consent(
            allow_data_loss=True, allow_compaction=allow_compaction, show_values=show_values
        )
        return Load(self, Workload(rate=rate, **workload), seed, consent)
