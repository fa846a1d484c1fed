"""Checks `--auto-repair` against real faults. No command is given.

python -m tests.sequences.repairs [--seeds 100] [--first 0] [--seed N] [--beyond] [--jobs 3]
python -m tests.sequences.repairs --healthy MINUTES
"""

from __future__ import annotations

import argparse
import os
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from statistics import median

from conclave.tools.terminal.view.event_view import event_line
from tests.sequences.repairs.plan import CLUSTERS, Case, draw
from tests.sequences.repairs.run import Result, run_case, run_healthy
from tests.support.etcd_choice import name_etcd

REPAIRED_MIN = 0.95


def main() -> int:
    chosen = _parser().parse_args()
    name_etcd()
    seeds = chosen.seed or range(chosen.first, chosen.first + chosen.seeds)
    cases = [draw(seed, beyond=chosen.beyond) for seed in seeds]
    run = partial(run_case, program=chosen.etcd or "")
    if chosen.healthy:
        cases = [Case(0, cluster, 3, ("healthy",)) for cluster in CLUSTERS]
        run = partial(run_healthy, minutes=chosen.healthy, program=chosen.etcd or "")
    results: list[Result] = []
    workers = len(cases) if chosen.healthy else chosen.jobs
    # Forked workers would all choose the same ports.
    with ProcessPoolExecutor(workers, get_context("spawn")) as pool:
        for result in pool.map(run, cases):
            results.append(result)
            is_shown = chosen.seed or result.harms
            print(result, *map(event_line, result.events if is_shown else ()), sep="\n", flush=True)
    ended = sum(each.seconds is not None for each in results)
    harmed = sum(bool(each.harms) for each in results)
    print(f"\n{_table(results)}\n\n{ended} of {len(results)} ended well, and {harmed} were harmed")
    return 1 if harmed or ended < REPAIRED_MIN * len(results) else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="tests.sequences.repairs",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--seeds", type=int, default=100, help="the number of cases")
    add("--first", type=int, default=0, help="the first seed")
    add("--seed", type=int, action="append", help="run only this seed, and print its events")
    add("--beyond", action="store_true", help="draw faults that need a person, and expect an alert")
    add("--healthy", type=float, help="instead, watch healthy clusters for so many minutes")
    add("--jobs", type=int, default=3, help="the number of cases at a time")
    add("--etcd", type=os.path.abspath, default=None, help="the etcd program")
    return parser


def _table(results: list[Result]) -> str:
    """The median seconds of each kind, with the cases that ended well and all cases."""

    def cell(kind: str, cluster: str) -> str:
        found = [e.seconds for e in results if (e.case.kind, e.case.cluster) == (kind, cluster)]
        times = [each for each in found if each is not None]
        return (
            f"{median(times) if times else 0:.1f} s ({len(times)}/{len(found)})" if found else "-"
        )

    rows = [["kind", *CLUSTERS]]
    rows += [
        [k, *(cell(k, each) for each in CLUSTERS)] for k in sorted({e.case.kind for e in results})
    ]
    return "\n".join("".join(f"{text:20}" for text in row).rstrip() for row in rows)


if __name__ == "__main__":
    sys.exit(main())
