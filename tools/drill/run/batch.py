"""Runs several drills on one cluster, one after the other. Each run leaves its own report."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from secrets import randbelow

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.external import objection_of
from conclave.tools.drill.report.archive import new_folder, standalone_reports
from conclave.tools.drill.report.document import Operations, Outcome, Report, TargetState
from conclave.tools.drill.run.footprint import Footprint, footprint
from conclave.tools.drill.run.recorded_run import RunResult, environment, executed_drill
from conclave.tools.drill.run.rejudge import save_run
from conclave.tools.drill.run.runner import OnProgress, run_drill
from conclave.tools.drill.view.directory import write_report
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import write_drill
from conclave.tools.scenario.plan.position import Locate, nowhere
from conclave.tools.scenario.run.consent import NO_CONSENT, Consent
from conclave.tools.terminal.signals import held_signals

SEEDS = 1 << 31


def draw_seed() -> int:
    """Draw a random seed."""
    return 1 + randbelow(SEEDS)


def with_seed(drill: Drill, seed: int | None = None) -> Drill:
    """Return the drill with a seed: the given one, its own, or a random one."""
    return msgspec.structs.replace(drill, seed=seed or drill.seed or draw_seed())


class Batch:
    """The runs of one command, and their folders. A run ends with `finish` or with `abort`.

    Args:
        name: that of the run until its drill has been read.
        root: gets the folders; None = the usual place.
        folder: that of the first run, if another process has created it.
    """

    def __init__(self, name: str, root: Path | None, folder: Path | None = None) -> None:
        self.root = root
        self.folder = folder
        """That of the run that has begun; None = none has."""
        self.is_collected = root is not None or folder is not None
        """The caller reads the reports from a place of its own."""
        self.has_begun = False
        self.waiting = [Drill(name=name, steps=())]
        """The drills without a report, the current one first."""
        self.ended: list[Path] = []
        self.footprints: list[Footprint] = []
        """The cluster before the first run, and after the last one."""
        self._began = datetime.now(UTC)

    def begin(self) -> Path:
        """Return the folder of the current run. Even a kill then leaves a sign of that run.

        Raises:
            BadDrill: it cannot be created.
        """
        self.has_begun = True
        if self.folder is None:
            self._began = datetime.now(UTC)
            with held_signals():
                root = self.root or standalone_reports()
                self.folder = new_folder(root, self.waiting[0].name, self._began)
        return self.folder

    def finish(self, report: Report | None = None) -> None:
        """End the current run with a report; None = its folder has one already."""
        folder = self.begin()
        with held_signals():
            if report is not None:
                save_run(report, folder)
            self.ended.append(folder)
            self.folder, self.waiting = None, self.waiting[1:]

    def abort(self, reasons: Sequence[str], outcome: Outcome = Outcome.ABORTED) -> None:
        """End the current run with a report that has only the reasons.

        Raises:
            BadDrill, OSError: it cannot be written.
        """
        folder, drill = self.begin(), self.waiting[0]
        shutil.rmtree(folder, ignore_errors=True)  # secrets may not be hidden in its files yet
        folder.mkdir(mode=0o700, exist_ok=True)
        report = Report(
            name=drill.name,
            title=drill.title,
            outcome=outcome.name.lower(),
            exit_code=int(outcome),
            reasons=tuple(reasons),
            seed=drill.seed,
            nodes=0,
            began=rfc3339(self._began),
            duration_ms=0.0,
            environment=environment(None),
            plan=write_drill(executed_drill(drill, RunResult())) if drill.steps else "",
            probe_interval_ms=0.0,
            operations=Operations(**dict.fromkeys(Operations.__struct_fields__, 0)),
        )
        write_report(report, folder)
        self.finish()


def run_drills(
    drills: Iterable[Drill],
    client: ClusterClient,
    batch: Batch,
    begin: Callable[[Drill], OnProgress],
    target_state: Callable[[], TargetState] | None = None,
    command_file: Path | None = None,
    *,
    consent: Consent = NO_CONSENT,
    locate: Locate = nowhere,
) -> Iterator[tuple[Path, Report]]:
    """Run the drills, and yield each report as soon as it is written.

    Args:
        batch: waits for these drills.
        begin: called with each drill. It returns the function that receives the progress.
        target_state: as for `run_drill`. No further drill runs on a target that needs repair.
        command_file, consent, locate: as for `run_drill`.

    Raises:
        ClusterError: as `run_drill`. The caller has to abort that run.
    """
    batch.footprints = batch.footprints or [footprint(client.status())] * 2
    for drill in drills:
        folder = batch.begin()
        report, interruption = run_drill(
            drill,
            client,
            folder,
            begin(drill),
            target_state,
            command_file,
            consent=consent,
            locate=locate,
        )
        batch.finish(report)
        with suppress(ClusterError):  # the next run reports that the cluster has ended
            batch.footprints[1] = footprint(client.status())
        yield folder, report
        if interruption is not None:
            raise interruption
        if report.target and (report.target.troubles or objection_of(client.status())):
            return
