"""The report of a drill leads to the cause of a finding."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import load_report
from conclave.tools.drill.run.rejudge import judge_again
from conclave.tools.drill.view.text import report_lines
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.weakness import FOLDER

pytestmark = pytest.mark.e2e

STM = f"""
services:
  shop:
    run: node {FOLDER / "thin" / "etcd3_stm.js"}
    env: {{SECRET: "${{SECRET}}"}}
    ready: {{http: "http://127.0.0.1:{{port}}/", timeout: 50s}}
    writes:
      put: curl -sSf http://127.0.0.1:{{port}}/put/{{id}}
      list: curl -sSf http://127.0.0.1:{{port}}/ids
      every: 500ms
      timeout: 30s
workload: {{writers: 1, rate: 10/s, linearizable: 5/s, serializable: 5/s}}
steady: {{for: 500ms, operations_min: 1/s, patience: 50s}}
steps:
  - link: {{ways: shop-all, answer: lost, count: 1}}
  - exec:
      command: until conclave trace shop --json | grep -q 'was:'; do sleep 0.2; done
      timeout: 50s
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    with running_cluster(tmp_path_factory.mktemp("why"), "why", 1, "--timeout", "55s") as running:
        yield running


def test_report_shows_why_a_transaction_was_applied_twice(
    cluster: LiveCluster, tmp_path: Path
) -> None:
    find = ["node", "-e", "require('etcd3')"]
    if not shutil.which("node") or subprocess.run(find, cwd=FOLDER, capture_output=True).returncode:
        pytest.skip("needs node, and `npm install etcd3` in the checkout")
    (tmp_path / "stm.yaml").write_text(STM)
    cluster.home.environment["SECRET"] = "counter"  # a secret that the program uses as a key

    ran = cluster.home("drill", "run", str(tmp_path / "stm.yaml"), "--report-dir", str(tmp_path))

    assert ran.returncode == Exit.VIOLATED, ran.stdout + ran.stderr
    (directory,) = tmp_path.glob("*-stm")
    report = load_report(directory)
    (finding,) = report.services[0].findings
    transactions = (row.text for row in finding.rows if row.verb == "txn")
    lost, retry, again = (text for text in transactions if f'"{finding.write}"' in text)
    assert "the lost response was: succeeded" in lost
    assert "→ comparison failed" in retry
    assert "→ succeeded" in again
    assert "the lost response was: succeeded" in " ".join(ran.stdout.split())
    assert report_lines(judge_again(directory)) == report_lines(report)
    for name in ("trace.jsonl", "report.json", "report.html"):
        text = (directory / name).read_text()
        assert ("${SECRET}" in text, "counter" in text) == (True, False)


def test_drill_refuses_to_trace_a_service_that_runs_without_a_trace(
    cluster: LiveCluster, tmp_path: Path
) -> None:
    (tmp_path / "idle.yaml").write_text("services: {idle: {trace: true}}\nsteps: [heal]")
    cluster.home.done("service", "add", "idle", "--run", "sleep 600")

    ran = cluster.home("drill", "run", str(tmp_path / "idle.yaml"))

    assert ran.returncode != Exit.DONE
    assert "find the command that added idle, then conclave service rm idle" in ran.stderr
    assert "run that command with --trace" in ran.stderr
