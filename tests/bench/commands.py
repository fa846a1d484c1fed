"""Measures the commands that scripts call most, from the start of the process to its exit.

    python -m tests.bench.commands [--rounds N] [--baseline PATH]

Each round runs every command once, in a new order, beside a bare interpreter and etcdctl. All use
one idle cluster of three nodes. `--baseline` names the program `conclave` of another installation.
"""

from __future__ import annotations

import argparse
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

from conclave.tools.terminal.view.table import columns
from tests.support.live_cluster import running_cluster

COMMANDS = {
    "status": "endpoint status",
    "health": "endpoint health",
    "leader": "endpoint status",
    "kv get greeting": "get greeting",
    "kv put greeting hello": "put greeting hello",
    "--help": "--help",
}
"""Each command with its nearest one of etcdctl."""
EARLIER = {"leader": "status"}
"""What a script has called instead, in a release without the command."""
BARE = (sys.executable, "-c", "pass")
Line = tuple[str, ...]


def measure(
    lines: Sequence[Line], environment: Mapping[str, str], rounds: int
) -> dict[Line, list[float]]:
    """The milliseconds of each line in each round, after one round that fills the caches."""
    times: dict[Line, list[float]] = {line: [] for line in lines}
    order = random.Random(1)
    for _ in range(1 + rounds):
        for line in order.sample(list(times), len(times)):
            began = time.perf_counter()
            # A timeout would make `run` poll, which adds milliseconds. Each command has its own.
            subprocess.run(line, env=environment, check=True, capture_output=True)
            times[line].append((time.perf_counter() - began) * 1e3)
    return {line: found[1:] for line, found in times.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--baseline")
    options = parser.parse_args()
    programs = Path(sys.executable).parent
    etcdctl = shutil.which("etcdctl", path=f"{os.environ['PATH']}{os.pathsep}{programs}")
    rows: dict[str, dict[str, Line]] = {}
    for command, nearest in COMMANDS.items():
        row = rows[command] = {"conclave": (str(programs / "conclave"), *command.split())}
        row["bare Python"] = BARE
        if etcdctl is not None:
            row["etcdctl"] = (etcdctl, *nearest.split())
        if options.baseline is not None:
            row["baseline"] = (options.baseline, *EARLIER.get(command, command).split())

    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster(Path(directory), "bench", 3) as cluster,
    ):
        environment = {**cluster.home.environment, "ETCDCTL_ENDPOINTS": ",".join(cluster.endpoints)}
        lines = [line for row in rows.values() for line in row.values()]
        times = measure(lines, environment, options.rounds)

    table = [["command", *rows["status"]]]
    for command, row in rows.items():
        own, *others = (times[line] for line in row.values())
        table.append([command, f"{median(own):.0f} ms"])
        for other in others:
            ratio = median(ours / theirs for ours, theirs in zip(own, other, strict=True))
            table[-1].append(f"{median(other):.0f} ms ({ratio:.2f})")
    print(f"Medians of {options.rounds} rounds. In brackets: conclave's time divided by this one.")
    print("\n".join(columns(table)))


if __name__ == "__main__":
    main()
