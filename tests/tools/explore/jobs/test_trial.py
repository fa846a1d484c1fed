"""The trial of two jobs. The second one has a script of results, and the last one repeats."""

from contextlib import closing

import pytest

from conclave.tools.explore.backend.etcd import EtcdBackend
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.jobs.pool import Pool
from conclave.tools.explore.jobs.trial import Trial
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.run.kinds import FirstRun, JobCheck, Survey
from conclave.tools.explore.run.run import perform_run
from tests.tools.explore.recorded import target_of
from tests.tools.explore.run.test_run import DOWN, scenario
from tests.tools.explore.simulated import ScriptedBackend
from tests.tools.explore.verdict.test_confirm import wrong_objects


def failed_check(field):
    run = wrong_objects(field)
    return CleanResult(symptom=run.symptom, mismatch=run.mismatch)


RESULTS = {
    "passes": CleanResult(),
    "status": CleanResult(mismatch=wrong_objects("status.a").mismatch),
    "annotation": failed_check("metadata.annotations.a"),
    "data": failed_check("data.a"),
}


@pytest.mark.parametrize("result", RESULTS)
def test_later_job_repeats_its_clean_run_twice_for_an_annotation(tmp_path, result):
    pool = Pool(EtcdBackend(scenario("app", "a"), Workspace(tmp_path)), perform_run, Machine())
    trial = Trial(pool, CleanResult(), [])

    granted = [trial.grant_retry(pool.jobs[0], RESULTS[result]) for _ in range(3)]

    assert granted == [result == "annotation"] * 2 + [False]


@pytest.mark.parametrize(
    ("script", "runs", "uses_jobs"),
    [
        ("passes", 1, True),
        ("status", 2, True),
        ("annotation passes", 2, True),
        ("annotation annotation passes", 3, True),
        ("annotation annotation annotation passes", 4, False),
        ("data passes", 2, False),
    ],
)
def test_results_of_the_second_job_decide_the_trial(tmp_path, script, runs, uses_jobs):
    first = EtcdBackend(scenario("app", "a"), Workspace(tmp_path))
    words, kinds = script.split(), []

    def perform(backend, kind, _control):
        if backend is first:
            return CleanResult()
        kinds.append(kind)
        return RESULTS[words.pop(0) if words[1:] else words[0]]

    with closing(Pool(first, perform, Machine(tmp_path))) as pool:
        pool.add()
        obstacle = Trial(pool, CleanResult(), []).obstacle()

    assert (len(kinds), obstacle is None) == (runs, uses_jobs)


@pytest.mark.parametrize("is_alone", [False, True])
@pytest.mark.parametrize(("usual", "own"), [("A", "B"), ("A", "1"), ("1", "B")])
def test_other_status_passes_but_is_adopted_only_from_a_run_alone(tmp_path, usual, own, is_alone):
    app = f"watch maps; await a; runs 1 put db {usual}; runs 2,3 put db {own}"
    backend = ScriptedBackend(scenario(app, "set a 1", kubernetes=True), Workspace(tmp_path))
    clean = perform_run(backend, FirstRun())

    check = perform_run(backend, JobCheck(clean=clean, adopts_values=is_alone))
    with_fault = perform_run(backend, Survey(clean=clean, target=target_of(DOWN)))

    assert check.symptom is None
    assert (check.mismatch is None, with_fault.symptom is None) == (is_alone, is_alone)


def test_later_run_does_not_wait_for_the_state_of_a_failed_check(tmp_path):
    app = "watch maps; await a; runs 1,3 put db Pending; runs 2 put db Running; runs 2 put extra"
    backend = ScriptedBackend(scenario(app, "set a 1", kubernetes=True), Workspace(tmp_path))
    check = JobCheck(clean=perform_run(backend, FirstRun()))

    failed, later = (perform_run(backend, check) for _ in range(2))

    assert (failed.symptom.kind, later.symptom) == ("objects", None)
    assert later.took_s < 10
    assert not backend.clean_runs.different_ends()
