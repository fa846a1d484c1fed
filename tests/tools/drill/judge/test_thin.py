"""Verdicts on recorded drills of thin programs on real client libraries (`tests/support/thin`).

The expected verdicts are those of a loop that injects the faults by commands, and measures by
itself.
"""

from __future__ import annotations

import gzip

import msgspec
import pytest

from conclave.tools.check import History
from conclave.tools.drill.judge.judge import measure_run
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.weakness import verdict
from conclave.tools.drill.report.document import Outcome
from tests.support.thin.record import path_of

EXPECTED = {
    "etcd3": {
        True: "pause cut slow isolate quorum leader-cut",
        False: "kill lease",
        None: "compaction answer",
    },
    "clientv3": {
        True: "pause cut slow isolate",
        False: "kill quorum compaction lease leader-cut answer",
    },
    "tooz": {
        True: "kill pause cut slow isolate compaction lease leader-cut",
        False: "quorum",
        None: "answer",
    },
    "aetcd": {True: "kill pause cut slow isolate", False: "quorum compaction", None: "answer"},
}
"""The rows with each value of `found`. aetcd's program holds no lease, so two rows do not run."""


@pytest.mark.parametrize("program", EXPECTED)
def test_each_row_has_the_verdict_of_the_independent_loop(program: str) -> None:
    runs = msgspec.json.decode(gzip.decompress(path_of(program).read_bytes()), type=list[Run])

    found = {}
    for run in runs:
        # The load on etcd is not recorded. It had passed its checks.
        report = msgspec.structs.replace(measure_run(run, History()), exit_code=Outcome.PASSED)
        found[run.trial.fault] = verdict(run.trial, report).found

    assert found == {row: each for each, rows in EXPECTED[program].items() for row in rows.split()}
