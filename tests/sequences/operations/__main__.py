"""Runs random sequences of operations and faults on real clusters. See README.md."""

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from random import Random

from tests.sequences.operations.sequence import PROGRAM, run_sequence
from tests.sequences.operations.times import summary
from tests.site.requirements import unmet_requirements

TARGETS = {"own": "operations", "site": "test-site"}


def kind_of(options: argparse.Namespace) -> str:
    if options.members:
        return "site" if options.site else "members"
    if options.connect:
        return "connected"
    if options.times:
        return "times"
    return "backups" if options.backups else "own"


def etcd_of(seed: int, options: argparse.Namespace) -> str:
    if options.members:
        # In turns, each state of a member would always meet the same release.
        return f"{Random(f'release {seed}').choice(options.connect)}/etcd"
    if options.connect:
        return f"{options.connect[seed % len(options.connect)]}/etcd"
    return options.etcd or ""


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.sequences.operations", description=__doc__
    )
    parser.add_argument("--conclave", default=PROGRAM, help="program in a virtual environment")
    parser.add_argument("--etcd", type=os.path.abspath, help="program for --engine etcd")
    parser.add_argument(
        "--connect",
        type=os.path.abspath,
        nargs="+",
        metavar="DIR",
        help="connect to an external etcd; each seed takes its release from one of the directories",
    )
    parser.add_argument("--members", action="store_true", help="with --connect: act on members")
    parser.add_argument("--site", action="store_true", help="with --members: on real machines")
    parser.add_argument("--backups", action="store_true", help="restore recorded changes")
    parser.add_argument("--times", action="store_true", help="ask for states at random times")
    parser.add_argument(
        "--keep",
        type=os.path.abspath,
        metavar="DIR",
        help="with --times: keep the files of each sequence that has a bad query",
    )
    parser.add_argument("--seeds", type=int, default=300, help="number of sequences")
    parser.add_argument("--first", type=int, default=0, help="first seed")
    parser.add_argument("--seed", type=int, nargs="+", help="run these, and print each script")
    parser.add_argument("--jobs", type=int, default=4, help="sequences at a time")
    parser.add_argument("--timeout", type=int, default=30, help="seconds for a command or a state")
    options = parser.parse_args()
    seeds = options.seed or range(options.first, options.first + options.seeds)
    kind = kind_of(options)
    if kind == "site" and (unmet := unmet_requirements()):
        sys.exit(unmet)
    if options.keep:
        os.environ[summary.KEEP] = options.keep
    scripts: list[str] = []

    def passes(seed: int) -> bool:
        began = time.monotonic()
        etcd = etcd_of(seed, options)
        outcome = run_sequence(seed, options.timeout, options.conclave, etcd, kind)
        verdict = "passed" if outcome.has_passed else "failed"
        scripts.append(outcome.script)
        is_shown = options.seed or not outcome.has_passed
        script = outcome.script if is_shown else summary.refusals_in(outcome.script)
        sys.stdout.write(f"# seed {seed} {verdict} in {time.monotonic() - began:.0f} s\n{script}")
        sys.stdout.flush()
        return outcome.has_passed

    with ThreadPoolExecutor(options.jobs) as pool:
        verdicts = zip(seeds, pool.map(passes, seeds), strict=True)
        failed = [str(seed) for seed, has_passed in verdicts if not has_passed]
    sys.stdout.write(f"# {len(seeds) - len(failed)} of {len(seeds)} sequences passed\n")
    if failed:
        target = TARGETS.get(kind, f"operations-{kind}")
        sys.stdout.write(f'# to repeat the others: make {target} SEED="{" ".join(failed)}"\n')
    if kind == "times":
        tally = summary.tally_in("".join(scripts))
        sys.stdout.write(summary.text_of(tally))
        if summary.refuses_too_often(tally):
            return 1
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
