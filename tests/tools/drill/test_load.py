"""Load from the Python API, on a real cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.tools.drill.load import DrillCluster
from conclave.tools.scenario.errors import BadDrill
from tests.support.home import at_home

pytestmark = pytest.mark.e2e


def test_load_reports_steps_and_costs(tmp_path: Path) -> None:
    with (
        at_home(tmp_path),
        DrillCluster.up(
            3, name="load", ephemeral=True, ready_timeout="5m", leader_loss="etcd"
        ) as c,
    ):
        with c.load(rate=50, linearizable=20) as load:
            old = c.leader.kill()
            c.wait_leader()
            c.start()
        with pytest.raises(BadDrill, match="invalid value -1 for rate"):
            c.load(rate=-1)
        with pytest.raises(ZeroDivisionError), c.load(rate=50) as broken:
            raise ZeroDivisionError

        assert c.faults() == []

    report = load.report
    assert [each.verb for each in report.injections] == ["kill", "start"]
    assert report.injections[0].nodes == (old.name,)
    assert (report.engine, report.leader_loss) == ("conclave", "etcd")
    assert report.operations.acked > 0
    assert report.operations.lost == 0
    assert report.unavailable_max_ms == max(report.write_gaps_ms, default=0)
    assert not hasattr(broken, "report")
