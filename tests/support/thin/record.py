"""Keeps the drills of a thin program for `tests/tools/drill/judge/test_thin.py`.

python -m tests.support.thin.record PROGRAM REPORT_DIR
"""

from __future__ import annotations

import gzip
import sys
from pathlib import Path

import msgspec

from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.run.rejudge import RUN
from tests.support.weakness import RECORDED, essence, whole_numbers


def path_of(program: str) -> Path:
    """Return the file with the recorded drills of a program."""
    return RECORDED / f"thin-{program}.json.gz"


def record(program: str, reports: Path) -> None:
    """Keep all runs in the `--report-dir` of one `conclave drill service`."""
    files = sorted(reports.glob(f"*/{RUN}"))
    runs = [essence(msgspec.json.decode(each.read_bytes(), type=Run)) for each in files]
    path_of(program).write_bytes(gzip.compress(whole_numbers(runs).encode(), mtime=0))


if __name__ == "__main__":
    record(sys.argv[1], Path(sys.argv[2]))
