"""The search of `make test`: all steps from the clean runs to a finding, with Python alone."""

from __future__ import annotations

import json
import shlex
import sys
from contextlib import closing
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support import explored_program
from tests.support.conclave_process import DEADLINE_S, ConclaveHome

PROGRAM = shlex.join([sys.executable, "-IS", explored_program.__file__])
MIGRATION = f"if {PROGRAM} get:a; then {PROGRAM} get:b; else {PROGRAM} put:a put:b; fi"
"""Its bug: it takes the first key for a sign that both were written."""


@pytest.mark.e2e
@pytest.mark.smoke
def test_search_finds_the_crash_between_two_writes(tmp_path: Path) -> None:
    with closing(ConclaveHome(tmp_path)) as home:
        search = home.start("explore", "--json", "--faults=crash", "--", "sh", "-c", MIGRATION)
        out, err = search.communicate(timeout=5 * DEADLINE_S)

    assert search.returncode == Exit.VIOLATED, out + err
    report = json.loads(out)
    (finding,) = report["findings"]
    assert finding["title"] == "the second run fails if app crashes after its put of a"
    assert {run["outcome"] for run in report["runs"]} == {"failed", "passed"}
