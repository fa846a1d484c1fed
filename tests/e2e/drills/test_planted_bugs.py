"""Drills detect bugs that are planted in real nodes.

All processes of conclave start with `conclave.start`, without modules from PYTHONPATH. The test
starts them with a changed copy, which replaces a function of the product first.
"""

from __future__ import annotations

import sys

import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import load_report
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e

ANSWERS_BEFORE_ITS_SYNC = """
from conclave.store.leveldb import LevelDBEngine

def write(self, operations):
    with self._db.write_batch(transaction=True) as batch:
        for key, value in operations:
            batch.delete(key) if value is None else batch.put(key, value)

LevelDBEngine.write = write
"""
READS_WITHOUT_ASKING = """
from conclave.node.member.facade import MemberFacade

MemberFacade.read = lambda self, done: done(None)
"""
RESTORES_AN_OLDER_SNAPSHOT = """
from conclave.node.client.etcd_client import EtcdClient

def snapshot(self, take=EtcdClient.snapshot, cache=[]):
    cache[:] = cache or take(self)
    return cache

EtcdClient.snapshot = snapshot
"""
START = """
import sys
from runpy import run_module

import conclave.start

conclave.start.PROGRAM = __file__  # for the processes that this one starts
{bug}
sys.argv = sys.argv[1:]
run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""
LOAD = """
workload: {writers: 2, rate: 60/s, linearizable: 60/s, serializable: 10/s, watchers: 1,
           leases: 1, timeout: 5s}
steady: {for: 250ms, operations_min: 1/s, patience: 1m}
"""
POWER_LOSS = f"""{LOAD}
steps:
  - sleep: 500ms
  - kill: {{nodes: all, power_loss: true}}
  - start
  - wait: {{until: ready, timeout: 1m}}
  - sleep: 500ms
"""
RESTORE = f"{LOAD}steps: [snapshot, {{sleep: 1s}}, snapshot, restore]"
PAUSE = f"""{LOAD}
steps:
  - sleep: 500ms
  - pause: {{nodes: leader, for: 4s}}
  - wait: {{until: new leader, timeout: 1m}}
  - sleep: 5s
"""


@pytest.mark.parametrize(
    ("bug", "nodes", "drill", "count"),
    [
        # Several nodes with this bug may never converge, and the drill would wait for minutes.
        pytest.param(ANSWERS_BEFORE_ITS_SYNC, 1, POWER_LOSS, "lost", id="answers before its sync"),
        pytest.param(RESTORES_AN_OLDER_SNAPSHOT, 1, RESTORE, "lost", id="older snapshot"),
        pytest.param(READS_WITHOUT_ASKING, 3, PAUSE, "stale", id="reads without asking"),
    ],
)
def test_planted_bug_is_detected(tmp_path, bug, nodes, drill, count):
    start = tmp_path / "start.py"
    start.write_text(START.format(bug=bug))
    (tmp_path / "drill.yaml").write_text(drill)
    cluster = LiveCluster(tmp_path / "home", "bad", nodes)
    cluster.home.program = (sys.executable, "-I", str(start), "conclave.tools.cli")
    try:
        cluster.up("--timeout", "55s")
        process = cluster.home.start(
            "drill", "run", str(tmp_path / "drill.yaml"), "--allow-data-loss"
        )
        out, err = process.communicate(timeout=5 * DEADLINE_S)
        report = load_report(next((cluster.data / "drills").glob("*-drill")))
    finally:
        cluster.close()

    assert process.returncode == Exit.VIOLATED, out + err
    assert getattr(report.operations, count) > 0
    fault = report.faults[-1]
    assert report.reasons[0].endswith(f"fault {len(report.faults)}: {fault.label})")
    assert report.reasons[0] in err
    dropped = [
        (each.injection, each.node, bool(each.dropped_bytes)) for each in report.power_losses
    ]
    assert dropped == ([(fault.number, "n1", True)] if drill == POWER_LOSS else [])
