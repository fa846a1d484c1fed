"""A sleep before or between a program's first requests changes neither points nor verdicts."""

import json
import shlex
import sys
from pathlib import Path

import pytest

from conclave.tools.drill.plan.file import read_drill
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.explore.search import Search

pytestmark = pytest.mark.e2e

WORKER = shlex.join(
    [sys.executable, "-S", str(Path(__file__).parents[1] / "support/mail_worker.py")]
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
each_start = pytest.mark.parametrize("sleeps", ["0 0 0", "4 0 0", "0 2.5 0.7"])


@pytest.fixture
def search_of(clusters):
    def create(app, steps, *only, **keys):
        text = json.dumps({"services": {"app": app}, "steps": steps, **keys})
        scenario = from_drill(read_drill(text, "a.json", {}), {})
        choice = Choice(only=[read_name(each) for each in only])
        return Search(backend_for(scenario, workspace), choice, str)

    with open_workspace() as workspace:
        yield create


@each_start
def test_sleep_changes_no_point(search_of, sleeps):
    report = search_of({"run": f"{WORKER} {sleeps}"}, STEPS).run(only_list=True)

    assert {f"{row.point.verb} {row.point.key}" for row in report.runs} == POINTS


@each_start
def test_sleep_changes_no_verdict(search_of, sleeps):
    verdicts = {"crash at app put mail": "failed", "down at app step 1": "passed"}

    report = search_of({"run": f"{WORKER} {sleeps}"}, STEPS, *verdicts, recovery="2s").run()

    assert {row.name: row.outcome for row in report.runs} == verdicts


def test_time_to_become_ready_does_not_count_against_recovery(search_of):
    app = {
        "run": f"rm -f $TMPDIR/up; sleep 3; touch $TMPDIR/up; exec {WORKER} 0 0 0",
        "ready": {"command": "sleep 0.2; test -e $TMPDIR/up"},
    }

    report = search_of(app, [ORDER], "down at app step 1", recovery="1s").run()

    assert [row.outcome for row in report.runs] == ["passed"]


def test_hint_for_a_service_that_is_not_ready_names_the_setting(search_of):
    app = {"run": "sleep 60", "ready": {"tcp": "127.0.0.1:{port}", "timeout": "200ms"}}

    report = search_of(app, STEPS).run()

    assert report.reason == "clean run 1: app does not become ready"
    assert "'ready: {…, timeout: 2m}'" in report.hint
