"""Runs drills on a cluster that lacks a node and CPU time, and checks that none is violated.

Such a cluster is slow and correct, so its final reads end early at all kinds of places. The
reports of violated runs are kept.
"""

import argparse
import shutil
import sys
import tempfile
from collections import Counter
from contextlib import closing
from pathlib import Path
from random import Random

from conclave.tools.drill.report.archive import load_report
from conclave.tools.drill.view.story import outcome_name
from tests.support.conclave_process import ConclaveHome

RUN_S = 300
RUNS_PER_CLUSTER = 5


def degraded_before(home, random):
    """The drill finds the cluster unsteady, and reads the final state in a hurry."""
    degrade(home, random)
    return f"steady: {{patience: {random.randint(3, 15)}s}}\nsteps: [kill: leader, start]", []


def degraded_throughout(home, random):
    """A drill on endpoints does not know of the faults, so they last through its final read."""
    degrade(home, random)
    nodes = home.document("status")["nodes"]
    endpoints = ",".join(node["client"] for node in nodes)
    return f"steps: [sleep: {random.randint(3, 10)}s]", ["--endpoints", endpoints]


def degraded_by_the_drill(home, random):
    """The members work off a backlog during the final read."""
    slow = (f"slow: {{nodes: {node}, cpu: {random.randint(3, 10)}%}}" for node in ("n1", "n3"))
    steps = ["kill: n2", *slow, f"sleep: {random.randint(3, 10)}s"]
    return f"steps: [{', '.join(steps)}]", []


KINDS = degraded_before, degraded_throughout, degraded_by_the_drill


def degrade(home, random):
    home.done("kill", "n2")
    for node in ("n1", "n3"):
        home.done("slow", node, "--cpu", f"{random.randint(3, 10)}%")


def run_once(home, directory, seed):
    random, kind = Random(seed), KINDS[seed % len(KINDS)]
    text, options = kind(home, random)
    drill, reports = directory / "overload.yaml", directory / f"reports-{seed}"
    drill.write_text(f"workload: {{rate: {random.choice([400, 1000, 2000])}/s}}\n{text}\n")
    process = home.start("drill", "run", str(drill), "--report-dir", str(reports), *options)
    process.communicate(timeout=RUN_S)
    home.done("heal")
    home.done("start", "all")
    home.done("wait", "converged", "--timeout", "40s")
    (folder,) = reports.glob("*-overload")
    report = load_report(folder)
    outcome = outcome_name(report.outcome)
    reason = report.reasons[0] if report.reasons else ""
    if report.outcome == "violated":
        reason += f" ({shutil.move(folder, tempfile.mkdtemp(prefix='violated-'))})"
    sys.stdout.write(f"{seed:>4}  {kind.__name__:<21}  {outcome:<12}  {reason}\n")
    sys.stdout.flush()
    return outcome


def run_on_one_cluster(seeds):
    with tempfile.TemporaryDirectory() as name, closing(ConclaveHome(Path(name))) as home:
        home.done("up", "3", "--ports", "auto")
        return [run_once(home, Path(name), seed) for seed in seeds]


def main():
    parser = argparse.ArgumentParser(
        prog="python -m tests.sequences.overloaded_drills", description=__doc__
    )
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--first", type=int, default=0)
    chosen = parser.parse_args()
    seeds = range(chosen.first, chosen.first + chosen.seeds)
    batches = [seeds[at : at + RUNS_PER_CLUSTER] for at in range(0, len(seeds), RUNS_PER_CLUSTER)]

    counts = Counter(each for batch in batches for each in run_on_one_cluster(batch))
    sys.stdout.write(", ".join(f"{count} {name}" for name, count in counts.most_common()) + "\n")
    return int("violated" in counts)


if __name__ == "__main__":
    sys.exit(main())
