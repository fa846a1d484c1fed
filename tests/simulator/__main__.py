"""Deterministic simulation of a whole cluster; run by `make sim`.

    make sim [SEEDS=200] [FIRST=0] [STEPS=5000]     run many seeds on all cores and summarise them
    make sim SEED=17                                run one seed with its trace; if it fails, look
                                                    for a smaller run that fails too
    make sim SEED=17 REPLAY=run.json                write the run as a file for the dashboard
    make sim-coverage [SEEDS=50]                    list the branches of the product's core that no
                                                    run takes
    make sim-determinism [SEEDS=100]                run each seed under two different hash seeds and
                                                    compare the traces

A seed is one run of a cluster in one thread. The members consist of the product's own parts. Time
is virtual, and the network, disks, clients and faults use random generators of that seed.

    plan         settings drawn from a seed     world       members, time, steps, observers
    actions      process, network, clock faults network     delivery of frames
    churn        membership changes             disks       crashes, power loss, damage
    situations   faults in combination          coup        leaders deposed without their knowledge
    coincidence  rare combinations              clients     requests of clients, and their checks
    invariants   checks after every step        calm        liveness checks after the faults
    shrink       reduces a failing run          seeds       runs that failed once
    backlog      leases beside long queues      mutants     planted bugs that must be found

A trace line is `step  virtual time  member  verb  facts`. To add a fault, write a function of world
and member, and add it to a table of actions with its weight. To add a check, write an `Observer`.
"""

from __future__ import annotations

import argparse
import json
import sys
from contextlib import suppress
from pathlib import Path

from conclave.tools.terminal.progress_bar import ProgressBar
from tests.simulator.backlog import BACKLOG
from tests.simulator.coincidence import COINCIDENCE
from tests.simulator.coup import REVOLT
from tests.simulator.determinism import differing
from tests.simulator.equipment import plan_of
from tests.simulator.plan import FAMILIES
from tests.simulator.pool import simulate, simulate_many
from tests.simulator.shrink import Shrinking
from tests.simulator.summary import Summary


def main(arguments: list[str] | None = None) -> int:
    """Run the command line and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulator",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seeds", type=int, default=200, help="how many")
    parser.add_argument("--first", type=int, default=0, help="the first of them")
    parser.add_argument("--steps", type=int, help="steps of each run")
    parser.add_argument(
        "--family",
        choices=[*FAMILIES, REVOLT, COINCIDENCE, BACKLOG],
        help="instead of what each seed draws",
    )
    parser.add_argument("--workers", type=int, help="processes; by default one per core")
    parser.add_argument("--json", action="store_true", help="the summary as one JSON document")
    parser.add_argument("--seed", type=int, help="replay one seed")
    parser.add_argument("--no-trace", action="store_true", help="replay without the trace")
    parser.add_argument("--replay", type=Path, help="write the run for the dashboard's replay")
    parser.add_argument("--no-shrink", action="store_true", help="do not look for a smaller run")
    parser.add_argument("--determinism", type=int, metavar="SEEDS", help="compare trace hashes")
    options = parser.parse_args(arguments)
    if options.seed is not None:
        return replay(options)
    if options.determinism is not None:
        return compare(options)
    return campaign(options)


def campaign(options: argparse.Namespace) -> int:
    """Run many seeds and print a summary."""
    seeds = range(options.first, options.first + options.seeds)
    summary = Summary(options.workers)
    shows = sys.stderr.isatty() and not options.json
    # Ctrl+C ends the run early and still prints the summary.
    with suppress(KeyboardInterrupt), ProgressBar("seeds", shown=shows) as gauge:
        for result in simulate_many(seeds, options.steps, options.family, options.workers):
            summary.add(result)
            if result.failure and not options.json:
                tell(f"seed {result.seed} fails: {result.failure.splitlines()[0][:200]}")
            gauge.move(summary.seeds, len(seeds))
    tell(json.dumps(summary.document(), indent=2) if options.json else summary.table())
    return 1 if summary.failures else 0


def replay(options: argparse.Namespace) -> int:
    """Run one seed with its trace, and shrink it if it fails."""
    plan = plan_of(options.seed, options.steps, options.family)
    tell(plan.describe())
    result = simulate(plan, None if options.no_trace else tell, options.replay)
    if not result.failure:
        tell(f"holds: {result.steps} steps, {result.simulated_ms} ms, trace {result.hash:08x}")
        return 0
    tell(f"\nfails: {result.failure}\n{result.where}")
    if not options.no_shrink:
        smaller, found = Shrinking(plan, result, lambda line: tell(f"  {line}")).run()
        tell(f"\nthe smallest that was found: {found.failure}\n{smaller.describe()}")
        simulate(smaller, tell)
        tell(found.where)
    return 1


def compare(options: argparse.Namespace) -> int:
    """Run seeds twice and compare their traces."""
    seeds = range(options.first, options.first + options.determinism)
    wrong = differing(seeds, options.steps)
    tell(f"{len(seeds)} seeds, {len(wrong)} of which did not do the same twice: {wrong}")
    return 1 if wrong else 0


def tell(line: str) -> None:
    """Print a line at once."""
    print(line, flush=True)  # noqa: T201


if __name__ == "__main__":
    sys.exit(main())
