"""The measurement of a run of `conclave explore`. No test here checks how fast it is."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from tests.bench.explore.one_run import RUNS
from tests.bench.explore.timing import Timed, result_of
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH


def test_result_marks_a_median_above_the_target():
    line = result_of("clean run", [Timed(0.1, 0.1), *[Timed(0.7, 0.6)] * 4], 500).line()

    assert " ".join(line.split()) == "clean run 5 700 ms 700 ms 600 ms MISSED: at most 500 ms"


@pytest.mark.long
@pytest.mark.e2e
@NEEDS_ALL
def test_each_kind_of_run_is_measured(tmp_path):
    home = ConclaveHome(tmp_path)
    command = [sys.executable, "-m", "tests.bench.explore.one_run", "--rounds=1", "--json"]
    try:
        done = subprocess.run(
            command,
            env=home.environment | {"PATH": SEARCH_PATH},
            capture_output=True,
            text=True,
            timeout=400,
        )
    finally:
        home.close()

    assert done.returncode == 0, done.stderr
    rows = [row for row in json.loads(done.stdout)["rows"] if row["target_ms"]]
    titles = [*RUNS, "Kubernetes: clean run"]
    assert [(row["title"], row["runs"]) for row in rows] == [(title, 1) for title in titles]
