"""Measures how soon a search finds each planted bug of the controller-runtime controller, and how
soon it completes the first pass of the correct one.

    python -m tests.bench.explore.first_pass [--baseline PATH] [--bug NAME]... [--limit SECONDS]

`make -C tests/languages controller-runtime` builds the controller.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from tests.bench.explore.searches import PROGRAMS, ROOT

SCENARIO: Final = ROOT / "tests/languages/controller-runtime/scenario.yaml"
CORRECT: Final = "none"
BUGS: Final = {
    "missed-rollout": "Deployment default/mine",
    "new-password": "Secret default/mine",
    "replaced-claim": "PersistentVolumeClaim default/mine",
    "stale-condition": "Database default/mine",
    CORRECT: None,
}
"""Each with the object that it damages."""
POLL_S: Final = 0.5


def milestones(report: Mapping[str, Any], damaged: str | None) -> Iterator[str]:
    """Yield what a search has reached."""
    for row in report["runs"]:
        if row["symptom"]:
            yield "right suspect" if damaged and damaged in row["symptom"] else "WRONG SUSPECT"
    for finding in report["findings"]:
        yield "FOUND" if damaged and damaged in finding["title"] else "WRONG FINDING"
    outcomes = {row["outcome"] for row in report["runs"] if row.get("first_pass")}
    if outcomes and "left" not in outcomes:
        yield "first pass"


def measure(program: Path, bug: str, limit_s: float) -> dict[str, float]:
    """Search until the goal or the limit, and return the seconds until each milestone."""
    path = os.pathsep.join(map(str, (program.parent, *os.get_exec_path(), *PROGRAMS)))
    goal, times_s = "first pass" if bug == CORRECT else "FOUND", dict[str, float]()
    with TemporaryDirectory(prefix="bench-first-pass-") as directory:
        report, began_s = Path(directory, "report.json"), time.monotonic()
        options = ("--faults", "all", "--jobs", "auto", "--report", report, "-q")
        with subprocess.Popen(
            [program, "explore", SCENARIO.name, *options],
            cwd=SCENARIO.parent,
            env=os.environ | {"PATH": path, "BUG": bug},
            stdout=subprocess.DEVNULL,
        ) as search:
            while goal not in times_s and search.poll() is None:
                time.sleep(POLL_S)
                if (spent_s := time.monotonic() - began_s) > limit_s:
                    break
                if report.exists():
                    for name in milestones(json.loads(report.read_text()), BUGS[bug]):
                        times_s.setdefault(name, spent_s)
            search.send_signal(signal.SIGINT)
    return times_s


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure the time to a suspect and to a finding.")
    parser.add_argument("--baseline", type=Path, metavar="PATH", help="an older conclave program")
    parser.add_argument("--bug", action="append", choices=BUGS, help="default: all")
    parser.add_argument("--limit", type=float, default=300, metavar="SECONDS", help="per search")
    options = parser.parse_args()
    programs = {"current": Path(sys.executable).with_name("conclave")}
    if options.baseline:
        programs["baseline"] = options.baseline.absolute()
    is_wrong = False
    for bug in options.bug or BUGS:
        for name, program in programs.items():
            times_s = measure(program, bug, options.limit)
            reached = ", ".join(f"{what} after {at_s:.0f} s" for what, at_s in times_s.items())
            print(
                f"bug {bug}, {name}: {reached or 'nothing'} (limit {options.limit:g} s)", flush=True
            )
            is_wrong |= "WRONG FINDING" in times_s
    return int(is_wrong)


if __name__ == "__main__":
    sys.exit(main())
