"""Measures whole searches with default waits: with an older conclave, one job, and `--jobs auto`.

    python -m tests.bench.explore.searches [--baseline PATH] [--search NAME]... [--mode NAME]...

The searches need the Kubernetes programs, kopf and Go's etcd client, as .ci/run installs them.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import pytest
import yaml

from tests.support.weakness import build_go

ROOT: Final = Path(__file__).parents[3]
EXAMPLES: Final = ROOT / "docs/guide/examples"
EXPLORED: Final = ROOT / "tests/support/explored"
PROGRAMS: Final = (ROOT / ".cache/programs/bin", ROOT / ".cache/kopf-1.42.2/bin")
SEARCHES: Final = {
    "operator": (EXAMPLES / "operator/scenario.yaml", 11),
    "controller": (EXPLORED / "kube/states.yaml", 0),
    "bank": (EXAMPLES / "bank/bank.yaml", 11),
    "election": (EXPLORED / "leader.yaml", 0),
}
"""The scenario and the expected exit code."""
MODES: Final = {"baseline": (), "one": (), "auto": ("--jobs", "auto")}
COUNT_LINE: Final = re.compile(r"covered: |\d+ runs?: ")


@dataclass(frozen=True)
class Measurement:
    seconds: float
    first_suspect_s: float | None
    code: int
    lines: Sequence[str]


def measure(program: Path, scenario: Path, options: Sequence[str]) -> Measurement:
    """Run a search in the directory of its scenario."""
    path = os.pathsep.join(map(str, (program.parent, *os.get_exec_path(), *PROGRAMS)))
    began_s, first_suspect_s, lines = time.monotonic(), None, []
    with subprocess.Popen(
        [program, "explore", scenario.name, *options],
        cwd=scenario.parent,
        env=os.environ | {"PATH": path, "NO_COLOR": "1"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as search:
        assert search.stdout is not None
        for line in search.stdout:
            if first_suspect_s is None and line.startswith(("SUSPECT", "FOUND")):
                first_suspect_s = time.monotonic() - began_s
            lines.append(line.rstrip())
    return Measurement(time.monotonic() - began_s, first_suspect_s, search.returncode, lines)


def describe(result: Measurement, earlier: Mapping[str, Measurement]) -> Iterator[str]:
    """Yield the lines for a search, with its ratios to the earlier modes."""
    first_s = result.first_suspect_s
    suspect = "no suspect" if first_s is None else f"first suspect after {first_s:.1f} s"
    yield f"{result.seconds:.1f} s, {suspect}, exit code {result.code}"
    yield from [line for line in result.lines if COUNT_LINE.match(line)][-1:]
    yield from (line for line in result.lines if line.startswith("FOUND"))
    for mode, other in earlier.items():
        yield f"{other.seconds / result.seconds:.2f} times as fast as '{mode}'"


def build_election(source: Path, directory: Path) -> Path:
    """Build the election's program, and return a copy of its scenario with three replicas."""
    try:
        program = build_go(directory, source.with_suffix(".go"))
    except pytest.skip.Exception as error:
        sys.exit(f"the election {error}")
    scenario = yaml.safe_load(source.read_text())
    scenario["services"]["app"] |= {"run": f"./{program.name}", "replicas": 3}
    copy = directory / source.name
    copy.write_text(yaml.safe_dump(scenario))
    return copy


def with_default_faults(source: Path, directory: Path) -> Path:
    """Return a copy of an example without `faults`, which an older program cannot read."""
    shutil.copytree(source.parent, directory, dirs_exist_ok=True)
    copy = directory / source.name
    copy.write_text(source.read_text().replace("faults: all\n", ""))
    return copy


def compare(name: str, programs: Mapping[str, Path]) -> bool:
    """Print a search's result in each mode. Return whether all exit codes are as expected."""
    scenario, code = SEARCHES[name]
    results: dict[str, Measurement] = {}
    with TemporaryDirectory(prefix="bench-searches-") as directory:
        if name == "election":
            scenario = build_election(scenario, Path(directory))
        elif scenario.is_relative_to(EXAMPLES):
            scenario = with_default_faults(scenario, Path(directory))
        for mode, program in programs.items():
            result = measure(program, scenario, MODES[mode])
            if result.code == code:
                lines = list(describe(result, results))
                results[mode] = result
            else:
                lines = [*describe(result, {}), f"FAILED: expected exit code {code}", *result.lines]
            print(f"{name}, {mode}:", "\n  ".join(lines), flush=True)
    return len(results) == len(programs)


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure whole searches with default waits.")
    parser.add_argument("--baseline", type=Path, metavar="PATH", help="an older conclave program")
    parser.add_argument("--search", action="append", choices=SEARCHES, help="default: all")
    parser.add_argument("--mode", action="append", choices=MODES, help="default: all")
    options = parser.parse_args()
    modes = options.mode or [mode for mode in MODES if options.baseline or mode != "baseline"]
    programs = {mode: Path(sys.executable).with_name("conclave") for mode in MODES if mode in modes}
    if "baseline" in modes:
        if options.baseline is None or not options.baseline.is_file():
            parser.error("--baseline must be the path of an older conclave program")
        programs["baseline"] = options.baseline.absolute()
    passed = [compare(name, programs) for name in options.search or SEARCHES]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
