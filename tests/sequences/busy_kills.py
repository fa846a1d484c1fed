"""Kills the leader many times beside busy loops, and checks that each kill has its election."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median

from conclave.tools.drill.report.archive import load_report
from conclave.tools.drill.report.document import gaps_of
from tests.support.conclave_process import ConclaveHome

KILLS_PER_RUN = 20
LOOPS_PER_CPU = 4
RUN_S = 600
DRILL = f"""
steady: {{operations_min: 1/s, patience: 1m}}
repeat: {KILLS_PER_RUN}
steps: [kill: leader, wait: new leader, start, wait: converged]
"""


def run_once(directory):
    (directory / "kills.yaml").write_text(DRILL)
    home = ConclaveHome(directory)
    arguments = (f"{directory}/kills.yaml", "--own", "--report-dir", f"{directory}/reports")
    with closing(home), ExitStack() as loops:
        for _ in range(LOOPS_PER_CPU * len(os.sched_getaffinity(0))):
            loop = subprocess.Popen(["timeout", str(RUN_S), "sh", "-c", "while :; do :; done"])
            loops.enter_context(loop)
            loops.callback(loop.terminate)
        drill, deadline = home.start("drill", "run", *arguments), time.monotonic() + RUN_S
        while drill.poll() is None and time.monotonic() < deadline:
            if any(directory.glob("reports/*/run.json")):  # only the checks are left
                break
            time.sleep(0.2)
        loops.close()
        drill.communicate(timeout=RUN_S)
    return load_report(next((directory / "reports").glob("*-kills")))


def main():
    parser = argparse.ArgumentParser(
        prog="python -m tests.sequences.busy_kills", description=__doc__
    )
    parser.add_argument("--runs", type=int, default=10, help=f"runs of {KILLS_PER_RUN} kills")
    runs, right = parser.parse_args().runs, 0
    for _ in range(runs):
        with tempfile.TemporaryDirectory() as directory:
            report = run_once(Path(directory))
        at_ms = {each.number: each.at_ms for each in report.injections}
        right += sum(
            each.elections > 0
            and all(
                gap.began_ms >= at_ms[each.injection]
                for gap in gaps_of(report.windows, each.injection)
            )
            for each in report.failovers
        )
        outages = [each.unavailable_ms for each in report.failovers] or [0]
        late = [each.probe_late_ms for each in report.failovers] or [0]
        sys.stdout.write(
            f"{report.outcome}: {len(report.failovers)} kills, outages of {min(outages):.0f} to "
            f"{max(outages):.0f} ms (median {median(outages):.0f}), lateness up to "
            f"{max(late):.0f} ms, {len(report.unexplained_elections)} unexplained elections\n"
        )
    kills = runs * KILLS_PER_RUN
    sys.stdout.write(f"{right} of {kills} kills have their election, and no earlier outage\n")
    return int(right != kills)


if __name__ == "__main__":
    sys.exit(main())
