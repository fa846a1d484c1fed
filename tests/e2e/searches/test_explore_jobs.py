"""Searches with several jobs, and the survey's limit for a step that hangs."""

import json
import shlex
import socket
import sys
from pathlib import Path

import pytest

from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.model.waits import STEP_MS
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.report.view.text import summary_lines
from conclave.tools.explore.search import Search
from conclave.tools.scenario.plan.file import read_drill

pytestmark = pytest.mark.e2e

ETCDCTL = shlex.quote(str(Path(sys.executable).with_name("etcdctl")))
# After a crash at `a`, it never writes `b`.
PUTS = f"mkdir $TMPDIR/once && {ETCDCTL} put a 1 && {ETCDCTL} put b 1"
WATCH = f"exec {ETCDCTL} watch a"
CORRECT = f"{ETCDCTL} put b 1"
HAS_B = f"{ETCDCTL} get b | grep -q 1"
EXPECT_B = {"expect": {"command": HAS_B, "timeout": "3s"}}


class Interrupting(Listener):
    def suspected(self, suspect):
        self.suspect = suspect
        raise KeyboardInterrupt


@pytest.fixture
def backend_of(clusters, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def create(app, steps, **keys):
        text = json.dumps({"services": {"app": app}, "steps": steps, **keys})
        scenario = from_drill(read_drill(text, "a.json", workspace.file_variables()), {})
        return backend_for(scenario, workspace)

    with open_workspace() as workspace:
        yield create


@pytest.fixture
def search_of(backend_of):
    def create(app, steps, listener=None, **keys):
        return Search(backend_of(app, steps, **keys), Choice(faults=["crash"]), str, listener)

    return create


def test_jobs_find_what_one_job_finds_and_each_has_its_own_directory(search_of, tmp_path):
    used = tmp_path / "used"
    app = {"run": f"echo $DATA $TMPDIR >> {used}; {PUTS}; {WATCH}", "env": {"DATA": "${TMPDIR}"}}

    one, many = (search_of(app, [EXPECT_B], jobs=each).run() for each in (1, 3))

    assert (one.exit_code, one.jobs) == (11, 1)
    assert [(it.run, it.also) for it in many.findings] == [(it.run, it.also) for it in one.findings]
    pairs = {tuple(line.split()) for line in used.read_text().splitlines()}
    assert 1 < many.jobs == len(pairs) <= 3
    assert all(data == temporary for data, temporary in pairs)
    assert sum(Path(data).exists() for data, _ in pairs) == 1  # the fixture's


@pytest.mark.long
def test_fixed_port_is_named_and_the_search_goes_on_with_one_job(search_of):
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    listen = f"s = socket.create_server(('127.0.0.1', {port})); os.system('{CORRECT}; {WATCH}')"
    app = {"run": shlex.join([sys.executable, "-c", f"import os, socket; {listen}"])}

    report = search_of(app, [{"expect": HAS_B}], jobs=2).run()

    assert (report.jobs, report.count("passed")) == (1, len(report.runs))
    assert f"they may share port {port}:" in report.notes[0]


@pytest.mark.long
def test_shared_file_is_named_although_clean_runs_would_pass_side_by_side(search_of, tmp_path):
    app = {"run": f"{CORRECT}; echo ok > result; {WATCH}"}

    report = search_of(app, [{"expect": "grep ok result"}], setup=["rm -f result"], jobs=2).run()

    assert (report.jobs, report.count("passed")) == (1, len(report.runs))
    assert f"one job: {tmp_path}/result changed during the clean runs" in report.notes[0]


@pytest.mark.long
def test_step_that_hangs_is_a_suspect_before_its_timeout_and_an_interrupt_lists_it(search_of):
    listener, step = Interrupting(), {"exec": f"{HAS_B} || sleep 1000"}
    search = search_of({"run": f"{PUTS}; {WATCH}"}, [step], listener, jobs=2)

    with pytest.raises(KeyboardInterrupt):
        search.run()

    (row,) = (each for each in search.report.runs if each.outcome == "suspect")
    assert row.duration_ms < STEP_MS
    assert (listener.suspect.kind, search.report.count("flaky")) == ("hangs", 0)
    assert summary_lines(search.report)[0].startswith(f"SUSPECT  {row.name}: step 1 hangs")
