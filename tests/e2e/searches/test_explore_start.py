"""A real program with a slow start. `tests/tools/explore/run` has the other cases."""

import json
import shlex
import sys
from pathlib import Path

import pytest

from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.explore.search import Search
from conclave.tools.scenario.plan.file import read_drill

pytestmark = pytest.mark.e2e

WORKER = shlex.join(
    [sys.executable, "-S", str(Path(__file__).parents[2] / "support/mail_worker.py")]
)
ETCDCTL = shlex.quote(str(Path(sys.executable).with_name("etcdctl")))
ORDER = {"exec": f"{ETCDCTL} put job 1"}
SENT_ONCE = {"expect": f"{ETCDCTL} get mail -w json | grep '\"version\":1[,}}]'"}
STEPS = [ORDER, SENT_ONCE, {"sleep": "1s"}, SENT_ONCE]
POINTS = {
    "range settings",
    "range job",
    "watch job",
    "event job",
    "put mail",
    "delete job",
    "step 1",
}


@pytest.mark.long
def test_sleep_changes_no_point(clusters):
    text = json.dumps({"services": {"app": {"run": f"{WORKER} 0 2.5 0.7"}}, "steps": STEPS})
    scenario = from_drill(read_drill(text, "a.json", {}), {})

    with open_workspace() as workspace:
        report = Search(backend_for(scenario, workspace), Choice(), str).run(only_list=True)

    assert {f"{row.point.verb} {row.point.key}" for row in report.runs} == POINTS
