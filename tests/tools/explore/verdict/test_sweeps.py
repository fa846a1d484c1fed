"""Searches with sweeps, on the scripted back end. Each step makes the program write four keys."""

import pytest

from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.report.resume import Origin
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.report.view.extent import first_pass_text
from conclave.tools.explore.run.kinds import FaultRun, Survey, Sweep
from conclave.tools.explore.run.run import perform_run
from conclave.tools.explore.search import Search
from conclave.tools.explore.verdict.queue import sweeps
from tests.tools.explore.run.test_run import scenario
from tests.tools.explore.simulated import ScriptedBackend

CORRECT = "watch maps; copy-each a w x y z"
LOSES_Z = "watch maps; copy-each a w x y+z"


class Swept(Listener):
    def __init__(self, directory):
        self._directory = directory

    def __call__(self, app, faults, rows=()):
        self.runs, self.reports = [], []
        backend = ScriptedBackend(
            scenario(app, "set a 1 | set a 2", kubernetes=True), Workspace(self._directory)
        )
        choice, machine = read_choice((), faults), Machine(self._directory)
        return Search(backend, choice, str, self, self._perform, machine, Origin(rows=rows)).run()

    def changed(self, report):
        self.reports.append(report)

    def _perform(self, backend, kind, control):
        run = perform_run(backend, kind, control)
        if isinstance(kind, FaultRun):
            self.runs.append((kind, run))
        return run

    @property
    def sweeps(self):
        return [run for kind, run in self.runs if isinstance(kind, Sweep)]

    @property
    def surveyed(self):
        return [str(kind.target.planned) for kind, _ in self.runs if isinstance(kind, Survey)]


@pytest.fixture
def search(tmp_path, monkeypatch):
    monkeypatch.setattr(sweeps, "SWEEPS_FROM_S", -1.0)
    return Swept(tmp_path)


def short(names):
    return [each.replace(" at app", "").replace("patch configmaps/default/", "") for each in names]


def test_one_run_crashes_the_controller_after_each_write_of_a_step(search):
    search(CORRECT, ["crash"])

    assert sorted(short(run.swept) for run in search.sweeps) == [
        ["crash w #2", "crash x #2", "crash y #2", "crash z #2"],
        ["crash x", "crash y", "crash z"],
    ]
    assert [(len(run.starts), run.symptom) for run in search.sweeps] == [(4, None), (5, None)]


def test_other_faults_share_a_run_with_one_in_each_step(search):
    search(CORRECT, ["down", "lost", "reject"])

    assert short(search.sweeps[0].swept) == ["lost w", "down step 2"]
    assert [len(run.swept) for run in search.sweeps] == [2] * 8


def test_point_has_passed_only_after_a_run_of_its_own(search):
    report = search(CORRECT, ["crash"])

    after_sweeps = max(search.reports, key=lambda it: sum(row.swept for row in it.runs))
    assert after_sweeps.count("passed") == 1
    assert "selected runs incomplete: 1 of 8 runs, and 7 more only in sweeps" in first_pass_text(
        after_sweeps
    )
    assert search.surveyed == [row.name for row in report.runs]
    assert report.count("passed") == len(report.runs)


def test_failed_sweep_is_narrowed_to_the_crash_before_the_missing_write(search):
    report = search(LOSES_Z, ["crash"])

    assert short(search.surveyed[:2]) == ["crash w", "crash y"]
    finding = report.findings[0]
    assert (finding.run, finding.failed_runs, finding.fault_runs) == (search.surveyed[1], 3, 3)


def test_resumed_search_does_not_repeat_the_sweeps(search):
    search(CORRECT, ["crash"])
    interrupted = max(search.reports, key=lambda it: sum(row.swept for row in it.runs))

    report = search(CORRECT, ["crash"], [it for it in interrupted.runs if it.swept or it.performed])

    assert (search.sweeps, sum(row.taken_over for row in report.runs)) == ([], 1)


def test_resumed_search_begins_with_the_faults_of_a_failed_sweep(search):
    search(LOSES_Z, ["crash", "down"])
    interrupted = next(it for it in search.reports if any(row.sweep_subject for row in it.runs))

    search(LOSES_Z, ["crash", "down"], [it for it in interrupted.runs if it.swept or it.performed])

    assert [type(kind) for kind, _ in search.runs[:3]] == [Survey] * 3
    assert "crash y" in short(search.surveyed[:3])


def test_failed_sweep_that_no_single_fault_explains_is_noted(search):
    report = search("watch maps; third put extra; copy-each a w x y z", ["crash"])

    assert (report.outcome, report.count("passed")) == ("passed", len(report.runs))
    assert (
        "a run with several faults has failed (ConfigMap), and none of them fails in this way by"
        " itself"
    ) in report.notes


def test_short_first_pass_has_no_sweeps(tmp_path):
    search = Swept(tmp_path)

    search(CORRECT, ["crash"])

    assert search.sweeps == []
