"""Runs several drills on one cluster, one after the other. Each report gets its own folder."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from secrets import randbelow

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.external import objection_of
from conclave.tools.drill.report.archive import new_folder
from conclave.tools.drill.report.document import Report, TargetState
from conclave.tools.drill.run.rejudge import save_run
from conclave.tools.drill.run.runner import OnProgress, run_drill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.position import Locate, nowhere
from conclave.tools.scenario.run.consent import NO_CONSENT, Consent

SEEDS = 1 << 31


def draw_seed() -> int:
    """Draw a random seed."""
    return 1 + randbelow(SEEDS)


def with_seed(drill: Drill, seed: int | None = None) -> Drill:
    """Return the drill with a seed: the given one, its own, or a random one."""
    return msgspec.structs.replace(drill, seed=seed or drill.seed or draw_seed())


def run_drills(
    drills: Iterable[Drill],
    client: ClusterClient,
    root: Path,
    begin: Callable[[Drill], OnProgress],
    target_state: Callable[[], TargetState] | None = None,
    command_exit: Path | None = None,
    *,
    consent: Consent = NO_CONSENT,
    locate: Locate = nowhere,
) -> Iterator[tuple[Path, Report]]:
    """Run the drills, and yield each report as soon as it is written.

    Args:
        begin: called with each drill. It returns the function that receives the progress.
        target_state: as for `run_drill`. No further drill runs on a target that needs repair.
        command_exit, consent, locate: as for `run_drill`.

    Raises:
        ClusterError: as `run_drill`. The folder of that run is deleted.
    """
    for drill in map(with_seed, drills):
        folder = new_folder(root, drill.name, datetime.now(UTC))
        try:
            report, interruption = run_drill(
                drill,
                client,
                folder,
                begin(drill),
                target_state,
                command_exit,
                consent=consent,
                locate=locate,
            )
        except BaseException:
            shutil.rmtree(folder)
            raise
        save_run(report, folder)
        yield folder, report
        if interruption is not None:
            raise interruption
        if report.target and (report.target.troubles or objection_of(client.status())):
            return
