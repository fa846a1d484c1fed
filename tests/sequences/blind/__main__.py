"""Checks `conclave diagnose` against faults of which it is told nothing.

    python -m tests.sequences.blind [--group single] [--seeds 80] [--first 0] [--seed N]
        [--keep DIR]
    python -m tests.sequences.blind --replay DIR

Seeds are drawn until each group has its number of cases that clients have felt.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec

from conclave.cluster.diagnosis import rules
from conclave.cluster.diagnosis.sample import Measurements, Sample
from tests.sequences.blind.faults import INJECT
from tests.sequences.blind.plan import GROUPS, draw
from tests.sequences.blind.run import INTERRUPTS, Options, run_case
from tests.sequences.blind.score import Result, missed_limits, table
from tests.support.etcd_choice import name_etcd

SEEDS_PER_CASE_MAX = 100
ERRORS_MAX = 5
"""A group ends after so many cases with an error."""


def main() -> int:
    """Run or replay the cases, and return the exit code."""
    chosen = _parser().parse_args()
    name_etcd()
    for number in INTERRUPTS:
        signal.signal(number, signal.default_int_handler)
    groups = chosen.group or (["single"] if chosen.seed else [*GROUPS])
    results: list[Result] = []
    missed: list[str] = []
    try:
        for group in groups:
            for result in _replay(group, chosen) if chosen.replay else _run(group, chosen, missed):
                results.append(result)
                print(result, flush=True)
    except KeyboardInterrupt:
        missed.append("the run was interrupted")
    missed += missed_limits(results)
    if all(result.apart for result in results):
        missed.append("no case was scored")
    print(f"\n{table(results)}", *(f"FAILED: {text}" for text in missed), sep="\n")
    return 1 if missed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="tests.sequences.blind",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--group", choices=GROUPS, action="append", help="run only this group")
    add("--seeds", type=int, help="the number of scored cases in each group")
    add("--first", type=int, default=0, help="the first seed")
    add("--seed", type=int, action="append", help="run only this seed, by default of `single`")
    add("--method", choices=sorted(INJECT), help="skip the seeds without this method")
    add("--for", dest="duration", default="", help="the duration of each diagnosis")
    add("--etcd", type=os.path.abspath, help="the etcd program")
    add("--benchmark", default="benchmark", help="etcd's load generator")
    add("--keep", type=Path, help="save each case as a JSON file in this directory")
    add("--replay", type=Path, help="apply the present rules to the samples of kept cases")
    return parser


def _run(group: str, chosen: argparse.Namespace, missed: list[str]) -> Iterator[Result]:
    options = Options(chosen.etcd or "", chosen.benchmark, chosen.duration)
    wanted = len(chosen.seed) if chosen.seed else chosen.seeds or GROUPS[group]
    scored = errors = 0
    for seed in chosen.seed or range(chosen.first, chosen.first + wanted * SEEDS_PER_CASE_MAX):
        case = draw(group, seed)
        if chosen.method and chosen.method not in case.methods:
            continue
        result = run_case(case, options)
        if chosen.keep:
            chosen.keep.mkdir(parents=True, exist_ok=True)
            (chosen.keep / f"{group}-{seed:05}.json").write_bytes(msgspec.json.encode(result))
        yield result
        scored += not result.apart
        errors += result.apart == "error"
        if scored == wanted or errors == ERRORS_MAX:
            break
    if scored < wanted and not chosen.seed:
        missed.append(f"{group}: only {scored} of {wanted} cases were scored")


def _replay(group: str, chosen: argparse.Namespace) -> Iterator[Result]:
    """A past incident has no samples of the whole period, so it keeps its diagnosis."""
    for path in sorted(chosen.replay.glob(f"{group}-*.json")):
        result = msgspec.json.decode(path.read_bytes(), type=Result)
        if chosen.seed and result.case.seed not in chosen.seed:
            continue
        if chosen.method and chosen.method not in result.case.methods:
            continue
        if samples := msgspec.convert(result.diagnosis.get("samples", []), list[Sample]):
            measured = Measurements(samples=samples, runs_members=False)
            result.diagnosis["causes"] = rules.diagnose(measured).causes
        yield result


if __name__ == "__main__":
    sys.exit(main())
