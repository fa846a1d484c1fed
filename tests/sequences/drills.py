"""Runs many short drills of all kinds: `make drills`, or a search that lasts for hours.

    python -m tests.sequences.drills                          24 drills
    python -m tests.sequences.drills --runs 500 --seed 1000   seeds 1000 to 1499

Run n is one round of the n-th kind. Twelve runs share a cluster. Only runs that did not pass leave
a directory. Exit code 1: a run had a violation, was aborted or exceeded its budget, or too many
runs were inconclusive.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.plan.chaos import KINDS, chaos_drill
from conclave.tools.drill.report.archive import standalone_reports
from conclave.tools.drill.report.document import FAILOVER, Outcome, Report
from conclave.tools.drill.run.batch import run_drills
from conclave.tools.drill.run.cluster import open_cluster
from conclave.tools.drill.view.story import outcome_name
from conclave.tools.scenario.plan.drill import Drill, Steady, Workload
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.table import columns

RUNS = 24
BATCH = 12
"""Runs on one cluster: one of each kind."""
VOID_MAX = 0.2
WORKLOAD = Workload(writers=2, rate=150, linearizable=60, serializable=30, watchers=1, leases=1)
STEADY = Steady(for_ms=1_000, operations_min=50)
NAMES = ("n1", "n2", "n3")


def short_drill(number: int, seed: int) -> Drill:
    """Return a drill with one round of one kind."""
    kinds = list(KINDS)
    drawn = chaos_drill(seed + number, [kinds[number % len(kinds)]], (500, 1_000), 1, NAMES)
    return Drill(
        name=drawn.name,
        title=drawn.title,
        seed=drawn.seed,
        workload=WORKLOAD,
        steady=STEADY,
        steps=drawn.steps,
    )


def run(runs: int, seed: int, root: Path) -> Iterator[Report]:
    """Run all drills. If a cluster fails, the other runs of its batch are skipped."""
    for first in range(0, runs, BATCH):
        drills = [short_drill(number, seed) for number in range(first, min(runs, first + BATCH))]
        try:
            with open_cluster(drills[0], None, ignore_progress) as (client, _):
                for folder, report in run_drills(drills, client, root, lambda _: ignore_event):
                    if report.exit_code == Outcome.PASSED:
                        shutil.rmtree(folder)
                    yield report
        except ClusterError as error:
            print(f"  the rest of this batch was skipped: {error}", flush=True)


def ignore_progress(_: str) -> None:
    """Drop progress messages."""


def ignore_event(_: float, __: str) -> None:
    """Drop the events of a drill."""


def line_of(number: int, runs: int, report: Report) -> str:
    """Return a line such as `3/24  passed    pause  seed 3  11 s  gap 812 ms  acked 2120`."""
    gaps = [w.ended_ms - w.began_ms for w in report.windows if w.client == FAILOVER]
    why = f"  {report.reasons[0]}" if report.reasons else ""
    return (
        f"{number:>{len(str(runs))}}/{runs}  {outcome_name(report.outcome):<12}"
        f"  {report.name:<10}"
        f"  seed {report.seed:<6}  {report.duration_ms / 1e3:5.1f} s"
        f"  gap {max(gaps, default=0.0):5.0f} ms  acked {report.operations.acked:>6}{why}"
    )


def table(reports: list[Report]) -> list[str]:
    """Return a table of kinds and outcomes."""
    counted = Counter((report.name, report.outcome) for report in reports)
    outcomes = [outcome.name.lower() for outcome in Outcome]
    rows = [["KIND", *(outcome_name(outcome).upper() for outcome in outcomes)]]
    for kind in sorted({report.name for report in reports}):
        rows.append([kind, *(str(counted[kind, outcome] or "-") for outcome in outcomes)])
    return columns(rows)


def verdict(reports: list[Report], runs: int) -> tuple[bool, str]:
    """Return whether the gate passed, and a summary."""
    counts = Counter(report.exit_code for report in reports)
    void = counts[Outcome.VOID] + runs - len(reports)
    bad = counts[Outcome.VIOLATED] + counts[Outcome.ABORTED] + counts[Outcome.BUDGET]
    good = bad == 0 and void <= VOID_MAX * runs
    return (
        good,
        f"{counts[Outcome.VIOLATED]} violations, {bad} failed in total, {void} of {runs} "
        "inconclusive",
    )


def main() -> None:
    """Run the program."""
    parser = argparse.ArgumentParser(prog="python -m tests.sequences.drills", description=__doc__)
    parser.add_argument("--runs", type=int, default=RUNS)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--report-dir", type=Path, default=None)
    chosen = parser.parse_args()
    signal.signal(signal.SIGTERM, terminated)
    began_s, reports = time.monotonic(), []
    root = chosen.report_dir or standalone_reports()
    with suppress(KeyboardInterrupt, Terminated):  # show the results so far
        for report in run(chosen.runs, chosen.seed, root):
            reports.append(report)
            print(line_of(len(reports), chosen.runs, report), flush=True)
    good, text = verdict(reports, chosen.runs)
    print("\n".join(["", *table(reports), "", f"{text}; {time.monotonic() - began_s:.0f} s"]))
    sys.exit(0 if good else 1)


def terminated(*_: object) -> None:
    """Handle SIGTERM like Ctrl-C."""
    raise Terminated


if __name__ == "__main__":
    main()
