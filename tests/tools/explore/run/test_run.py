"""Whole runs and searches on the scripted back end. `simulated` explains the words of its programs.

A row has a service's program, the steps, the run, and what follows. Times are simulated.
"""

import json

import pytest

from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.plan.scenario import from_one_shot
from conclave.tools.explore.run.control import RunControl
from conclave.tools.explore.run.kinds import FirstRun, Repetition, Survey, Wait
from conclave.tools.explore.run.run import perform_run
from conclave.tools.explore.search import Search
from conclave.tools.scenario.plan.service import ServicePlan
from tests.tools.explore.recorded import scenario_of, target_of
from tests.tools.explore.simulated import ScriptedBackend

LOST, CRASH, DOWN = "lost at app put a", "crash at app put a", "down at app step 1"
RACE = "race during step 1"
NEVER = {"restart": "never"}
EXITS = {"env": {"ON_ERROR": "exit"}}
READY = {"ready": {"command": "true"}}


def scenario(app, steps, **keys):
    """`steps` has `|` between its steps. One that begins with `?` is an `expect`, and one that
    begins with `~` may fail."""
    listed = []
    for step in steps.split(" | ") if isinstance(steps, str) else steps:
        if not isinstance(step, str):
            listed.append(step)
        elif step[0] == "~":
            listed.append({"exec": {"command": step[1:], "allow_failure": True}})
        else:
            listed.append({"expect": step[1:]} if step[0] == "?" else {"exec": step})
    app = {"run": app} if isinstance(app, str) else app
    return scenario_of(json.dumps({"services": {"app": app}, "steps": listed, **keys}))


@pytest.fixture
def backend_of(tmp_path):
    return lambda scenario: ScriptedBackend(scenario, Workspace(tmp_path))


@pytest.fixture
def perform(backend_of):
    """Performs a clean run, and then the named one. Returns it, and its simulated seconds."""

    def perform(scenario, name, kind=Survey, wait=Wait.SHORTEST, load=0):
        backend = backend_of(scenario)
        clean = perform_run(backend, FirstRun())
        assert clean.symptom is None
        planned = kind(clean=clean, target=target_of(name), wait=wait)
        run = perform_run(backend, planned, RunControl(load=lambda _: load))
        assert run.injection is not None
        return run, backend.seconds[-1]

    return perform


@pytest.fixture
def search(backend_of, tmp_path):
    def search(scenario, *only, **options):
        choice = read_choice(only, ())
        return Search(backend_of(scenario), choice, str, machine=Machine(tmp_path)).run(**options)

    return search


def text_of(run):
    return run.symptom and run.symptom.text


def outcomes(report):
    return [row.outcome for row in report.runs]


# Steps.


@pytest.mark.parametrize(
    ("steps", "keys", "symptom", "retried"),
    [
        ("ask put a", {}, None, [1]),
        ("~ask put a", {}, None, []),
        ("ask put a", {"fail_on": "ask put"}, "step 1 fails", []),
        ("ask put a", {"fail_on": "exit code 10"}, None, [1]),
        ("create x; ask put a", {}, "step 1 fails", [1, 1]),
        ("~ask put a; set b 1 | ?has b", {}, "step 2 fails", []),
        ([{"parallel": [[{"exec": "ask put a"}], [{"exec": "sleep 1"}]]}], {}, None, [1]),
    ],
)
def test_step_that_the_fault_fails_is_retried(perform, steps, keys, symptom, retried):
    run, _ = perform(scenario("watch a", steps, **keys), LOST)

    assert (text_of(run), [each.step for each in run.retries]) == (symptom, retried)


@pytest.mark.parametrize(
    ("wait", "keys", "limit_s"),
    [
        (Wait.SHORTEST, {}, 10),
        (Wait.LONG, {}, 30),
        (Wait.SHORTEST, {"recovery": "3s"}, 3),
        (Wait.LONG, {"recovery": "3s"}, 3),
    ],
)
def test_wait_of_the_run_or_recovery_limits_a_check(perform, wait, keys, limit_s):
    run, took_s = perform(
        scenario("watch a", "~ask put a; set b 1 | ?has b", **keys), LOST, wait=wait
    )

    assert run.symptom.detail[-1].startswith(f"retried for {limit_s}")
    assert took_s == pytest.approx(limit_s, abs=1)


@pytest.mark.parametrize(
    ("wait", "own", "is_early", "limit_s"),
    [
        (Wait.SHORTEST, {}, True, 10),
        (Wait.SHORT, {}, False, 60),
        (Wait.LONG, {}, False, 60),
        (Wait.SHORTEST, {"timeout": "20s"}, False, 20),
        (Wait.SHORTEST, {"timeout": "2s", "allow_failure": True}, False, 2),
    ],
)
def test_step_that_hangs_is_given_up_early_only_in_the_survey(
    perform, wait, own, is_early, limit_s
):
    waits_for_b = {"exec": {"command": "ask again sleep 1000", **own}}

    run, took_s = perform(scenario("watch a", ["~ask put a", waits_for_b]), CRASH, wait=wait)

    assert (text_of(run), run.gave_up_early) == ("step 2 hangs", is_early)
    assert took_s == pytest.approx(limit_s, abs=1.5)


def test_time_of_the_fault_counts_toward_no_limit(perform):
    step = {"exec": {"command": "ask put a", "timeout": "500ms"}}

    run, took_s = perform(scenario("watch a", [step]), "delay at app put a")

    assert (run.symptom, took_s > 2) == (None, True)


@pytest.mark.parametrize(
    ("kind", "load", "slow", "symptom"),
    [
        (Repetition, 3, "compute", None),
        (Repetition, 1, "compute", "step 2 fails"),
        (Repetition, 3, "sleep", "step 2 fails"),
        (Survey, 3, "compute", "step 2 fails"),
    ],
)
def test_overload_extends_a_limit_of_a_confirmation_while_the_program_computes(
    perform, kind, load, slow, symptom
):
    app = f"watch a; again {slow} 20; again put b"
    steps = "~ask put a; set b 1 | ?has b"

    assert text_of(perform(scenario(app, steps), CRASH, kind, load=load)[0]) == symptom


@pytest.mark.parametrize(
    ("steps", "outcome", "note"),
    [
        ("create x; ask put a | ?has a", "passed", ""),
        ("create x; ask put a", "flaky", "not tested, because step 1 cannot be repeated"),
        ("create x; ask put a; set b 1 | ?has b", "failed", "step 2 fails"),
    ],
)
def test_later_steps_decide_after_a_step_that_cannot_be_repeated(search, steps, outcome, note):
    (row,) = search(scenario("watch a", steps), LOST).runs

    assert (row.outcome, row.note[: len(note)]) == (outcome, note)


def test_run_without_its_request_has_no_fault(backend_of):
    backend = backend_of(scenario("watch a", "ask put b"))

    run = perform_run(backend, Survey(target=target_of(LOST)))

    assert (run.symptom, run.injection) == (None, None)


def test_point_that_is_not_reached_does_not_pass(search):
    report = search(scenario({"run": "watch a; ready", **READY}, "ask runs 1,2,3 put a"), LOST)

    assert (outcomes(report), report.exit_code) == (["not-reached"], 12)


def test_failure_that_does_not_repeat_is_flaky(search):
    app = {"run": "watch a; ready; await a; sleep 0.5; runs 4 exit 1", **READY, **NEVER}

    report = search(scenario(app, "ask put a | sleep 1"), LOST)

    (run,) = report.runs
    assert (report.exit_code, report.findings, run.outcome) == (0, (), "flaky")
    assert run.note.startswith("app exits in 1 of 2 runs")
    assert run.note.endswith(f"\n{run.name}")  # the command of the fixture


# Services and their starts.


@pytest.mark.parametrize(
    ("app", "symptom", "exits"),
    [
        ({"run": "put a", **EXITS}, None, 1),
        ({"run": "put a", **EXITS, **NEVER}, "app exits", 1),
        ({"run": "put a; exit 0", **NEVER}, None, 1),
        ({"run": "ready; put a; again sleep 1", **EXITS, **READY}, None, 1),
        ({"run": "first ready; put a", **EXITS, **READY}, "app does not become ready", 1),
    ],
)
def test_service_that_exits_after_the_fault_is_restarted(perform, app, symptom, exits):
    run, _ = perform(scenario(app, [{"sleep": "1s"}, "?has a"]), LOST)

    assert (text_of(run), len(run.exits)) == (symptom, exits)


@pytest.mark.parametrize(
    ("app", "reason", "hint"),
    [
        ("exit 1", "app exits without a fault", "it exited before its first request"),
        ("put a; exit 1", "app exits without a fault", "'restart: on-failure'"),
        ({"run": "put a", **READY}, "app does not become ready", "'ready: {…, timeout: 2m}'"),
    ],
)
def test_service_that_fails_without_a_fault_gets_a_hint(search, app, reason, hint):
    report = search(scenario(app, [{"sleep": "1s"}]))

    assert (report.reason, hint in report.hint) == (f"clean run 1: {reason}", True)


SLOW_STARTS = pytest.mark.parametrize(
    ("first", "second"), [(0, 0), (4, 0), (25, 0), (0, 2.5), (0, 12), (6, 6)]
)


@pytest.mark.slow
@SLOW_STARTS
@pytest.mark.parametrize(("copy", "outcome"), [("copy", "passed"), ("copy-changes", "failed")])
def test_pause_in_a_start_changes_no_verdict(search, first, second, copy, outcome):
    app = f"sleep {first}; range settings; sleep {second}; watch a; {copy} a b"

    report = search(scenario(app, "set a 1 | ?has b", recovery="2s"), DOWN)

    assert (report.points, outcomes(report)) == (3, [outcome])


def test_time_to_become_ready_does_not_count_against_recovery(search):
    app = {"run": "sleep 20; watch a; ready; copy a b", **READY}

    assert outcomes(search(scenario(app, "set a 1 | ?has b", recovery="1s"), DOWN)) == ["passed"]


def test_restart_extends_a_sleep(perform):
    app = {"run": "sleep 1.5; watch a; sleep 1; put a", **EXITS}

    run, _ = perform(scenario(app, [{"sleep": "3s"}, "has a"]), "reject at app put a")

    assert (run.symptom, run.retries) == (None, [])


def test_process_that_sends_nothing_after_its_restart_is_noted(search):
    report = search(scenario("first watch a", "set a 1"), DOWN)

    assert outcomes(report) == ["passed"]
    assert report.notes[0].startswith("app sent no request after its restart in 1 run")


# Leaders.


@pytest.mark.parametrize(
    ("program", "symptom"),
    [
        ("watch a; lead", None),
        ("watch a; again sleep 8; lead", None),
        ("watch a; again sleep 12; lead", "app has no leader"),
    ],
)
def test_service_needs_a_leader_after_the_fault(perform, program, symptom):
    app = {"run": program, "leads": {"command": "true"}}

    assert text_of(perform(scenario(app, "~ask put a"), CRASH)[0]) == symptom


@pytest.mark.parametrize(
    ("both_s", "symptom"), [(0.5, None), (2, "app has two leaders (split brain)")]
)
def test_two_leaders_are_a_failure_after_one_second(backend_of, both_s, symptom):
    program = f"watch a; app-2 sleep 3; lead; sleep {both_s}; app-2 resign"
    app = {"run": program, "replicas": 2, "leads": {"command": "true", "every": "100ms"}}

    run = perform_run(backend_of(scenario(app, [{"sleep": "9s"}])), FirstRun())

    assert text_of(run) == symptom
    assert run.two_leaders_ms["app"] == pytest.approx(1e3 * both_s, abs=200)


# Leases.


@pytest.mark.parametrize(
    ("lease", "wait", "waited_s", "is_revoked", "is_gone"),
    [
        ("lease mine 8", Wait.SHORTEST, 8, False, True),
        ("mark mine 8", Wait.SHORTEST, 8, False, True),
        ("lease mine 100", Wait.SHORTEST, 2, True, True),
        ("lease mine 100", Wait.LONG, 100, False, True),
        ("lease mine 86400", Wait.LONG, 2, True, True),
        ("mark mine 100", Wait.LONG, 0, False, False),
        ("mark mine 86400", Wait.LONG, 0, False, False),
    ],
)
def test_crash_waits_for_the_leases_of_the_dead_process(
    perform, lease, wait, waited_s, is_revoked, is_gone
):
    steps = f"~ask {lease}; ask put a | ~lacks mine; ask put gone"

    run, _ = perform(scenario("watch a", steps), CRASH, wait=wait)

    assert run.injection.lasted_s == pytest.approx(waited_s, abs=0.5)
    assert bool(run.leases.revoked) == is_revoked
    assert any(each.key == "gone" for each in run.records) == is_gone


def test_failure_that_a_revocation_alone_causes_is_not_a_finding(search):
    report = search(scenario("watch a", "~ask lease mine 86400; ask put a | has mine"), CRASH)

    assert (report.findings, outcomes(report)) == ((), ["flaky"])
    assert "conclave revoked the lease of mine (TTL 86400 s)" in report.runs[0].note


def test_failure_that_time_alone_causes_is_not_a_finding(search):
    report = search(
        scenario("watch a", "ask mark mine 1; ask put a | has mine"), "delay at app put a"
    )

    assert outcomes(report) == ["flaky"]
    assert "in a clean run that idles as long, step 2 fails" in report.runs[0].note


@pytest.mark.parametrize(
    ("on_error", "symptom", "renewal_s"),
    [({"ON_ERROR": "ignore"}, "step 2 fails", 19), ({}, None, 9)],
)
def test_final_check_waits_for_a_lease_whose_keep_alive_has_failed(
    perform, on_error, symptom, renewal_s
):
    app = {"run": "lease mine 30", "env": on_error}
    steps = [{"sleep": "11s"}, "?has mine"]

    run, _ = perform(scenario(app, steps), "reject at app keep-alive #2")

    assert (text_of(run), run.renewal_s) == (symptom, pytest.approx(renewal_s, abs=1.5))


@pytest.mark.parametrize(
    ("program", "outcome"),
    [
        ("put a; put b; exit 0", "passed"),
        ("first put a; first put b; again sleep 0; exit 0", "failed"),
        ("first mark done 100; put a; put b; exit 0", "passed"),
    ],
)
def test_second_run_of_a_program_has_to_complete_its_work(search, program, outcome):
    check = scenario("watch a", "?has b").drill.steps[0]

    report = search(from_one_shot(ServicePlan(run=program), {}, check=check), CRASH)

    assert outcomes(report) == [outcome]


# The objects of Kubernetes.


@pytest.mark.parametrize(
    ("app", "keys", "outcome", "note"),
    [
        ("watch maps; copy a b", {}, "passed", ""),
        (
            "watch maps; copy-changes a b",
            {},
            "failed",
            "ConfigMap default/b is missing after step 1",
        ),
        ("watch maps; again sleep 40; copy a b", {}, "passed", "the recovery took 40 s"),
        ("watch maps; again sleep 80; copy a b", {}, "failed", "ConfigMap default/b is missing"),
        ("watch maps; again sleep 5; copy a b", {"recovery": "3s"}, "failed", "ConfigMap"),
        ("sleep 9; watch maps; copy a b", {"recovery": "3s"}, "passed", ""),
        ("sleep 3; range own; sleep 4; watch maps; copy a b", {"recovery": "3s"}, "passed", ""),
        ("first watch maps; copy a b", {}, "failed", "app stops watching maps"),
        (
            "watch maps; again put b 1; again sleep 1; again put c; copy a b",
            {},
            "failed",
            "ConfigMap default/c is extra",
        ),
        ("watch maps; watch maps/other; again unwatch maps; copy a b", {}, "failed", "app stops"),
        ("watch maps; first watch maps/other; copy a b", {}, "passed", ""),
        ("watch maps; again put b 0; again sleep 3; copy a b", {}, "passed", ""),
    ],
)
def test_objects_have_to_become_those_of_the_clean_runs(search, app, keys, outcome, note):
    (row,) = search(scenario(app, "set a 1", kubernetes=True, **keys), DOWN).runs

    assert (row.outcome, row.note[: len(note) or None]) == (outcome, note)


@pytest.mark.parametrize(
    ("habit", "recovery", "code"),
    [
        ("runs 2 sleep 999", None, 12),
        ("runs 3 sleep 999", None, 12),
        ("runs 1,3 sleep 999", None, 12),
        ("runs 1,2,5 sleep 999", None, 12),
        ("runs 1 sleep 20", None, 0),
        ("runs 1,4 sleep 20", "3s", 0),
        ("runs 2 sleep 20", "3s", 0),
        ("runs 3 sleep 60", None, 0),
    ],
)
def test_clean_run_that_never_becomes_ready_is_a_result(search, habit, recovery, code):
    app = f"watch maps; await a; put db Pending; {habit}; put db Running"
    keys = {"recovery": recovery} if recovery else {}

    report = search(scenario(app, "set a 1", kubernetes=True, **keys), DOWN)

    assert (report.exit_code, report.masks, outcomes(report)) == (code, (), ["passed"])
    words = "default/db: status.phase", '"Pending"', '"Running"', "`expect`", "`ignore`"
    assert all(each in f"{report.detail} {report.hint}" for each in words) == bool(code)


@pytest.mark.parametrize(
    ("rest", "outcome", "note"),
    [("sleep 0", "passed", ""), ("create c", "flaky", "it wrote 1 ConfigMap object instead of 2")],
    ids=["whole", "half"],
)
def test_failed_retry_of_a_step_that_cannot_be_repeated_is_not_a_finding(
    search, rest, outcome, note
):
    steps = f"create a; needs-app refused; {rest}"

    report = search(scenario("watch maps; copy a b", steps, kubernetes=True, recovery="3s"), DOWN)

    (row,) = report.runs
    assert (row.outcome, note in row.note) == (outcome, True)
    assert "step 1 cannot be repeated even without a fault" in "\n".join(report.notes)


def test_search_finds_a_bug_although_its_clean_runs_end_differently(search):
    app = "watch maps; put db Running; runs 2 put db Pending; copy-changes a b"

    report = search(scenario(app, "set a 1", kubernetes=True), DOWN)

    assert report.exit_code == 11
    assert 'is "Running" in some clean runs, but "Pending" in others' in str(report.notes)


def test_idle_run_that_ends_differently_does_not_make_a_search_pass(search):
    app = "watch maps; await a; put db Running; runs 4,5,6,7,8,9 put db Pending"

    report = search(scenario(app, "set a 1", kubernetes=True), DOWN)

    assert (report.exit_code, report.masks) == (12, ())


@pytest.mark.parametrize(
    ("habit", "keys", "outcome"),
    [
        ("again put db Degraded=True; again put db Degraded=False", {}, "passed"),
        ("again put db Scaling=True; again put db Scaling=False=Done", {}, "passed"),
        ("again put db Scaling=True; again put db Scaling=False=TimedOut", {}, "unclear"),
        ("first put db Scaling=True; first put db Scaling=False=Any", {}, "passed"),
        ("again put db Degraded=True", {}, "failed"),
        ("again put db Ready=False", {}, "failed"),
        ("again put db Progressing=False=Updated", {}, "unclear"),
        ("first put db Progressing=False=Updated", {}, "unclear"),
        ("again put db Degraded=False; again put c", {}, "failed"),
        ("again put db Degraded=False", {"ignore": ["status.conditions"]}, "passed"),
    ],
)
def test_condition_that_only_one_run_has(search, habit, keys, outcome):
    app = f"watch maps; await a; put db; {habit}"

    report = search(scenario(app, "set a 1", kubernetes=True, **keys), DOWN)

    assert outcomes(report) == [outcome]


def test_unclear_condition_can_be_accepted(search):
    app = "watch maps; await a; put db; again put db Degraded=False"
    (row,) = search(scenario(app, "set a 1", kubernetes=True), DOWN).runs
    entry = {"symptom": row.symptom, "runs": [DOWN], "reason": "harmless"}

    report = search(scenario(app, "set a 1", kubernetes=True, accept=[entry]), DOWN)

    assert (outcomes(report), report.exit_code) == (["accepted"], 0)


def test_field_that_never_comes_to_rest_is_no_baseline(backend_of):
    backend = backend_of(scenario("watch maps; count ticks", "set a 1", kubernetes=True))
    perform_run(backend, FirstRun())

    (mask,) = backend.clean_runs.masks

    assert (mask.object, mask.field) == ("ConfigMap default/ticks", "data.v")


@pytest.mark.parametrize(("program", "outcome"), [("copy", "passed"), ("copy-slowly", "failed")])
def test_race_holds_a_write_through_the_next_step(search, program, outcome):
    app = f"watch maps; again copy a b; {program} a b"

    report = search(scenario(app, "set a 1 | ?has b | set a 2", kubernetes=True), RACE)

    assert outcomes(report) == [outcome]


@pytest.mark.parametrize(
    ("needs", "outcome"),
    [("needs-webhook refused", "not-reached"), ("needs-app failed calling webhook", "failed")],
)
def test_race_is_not_reached_only_if_a_webhook_refuses_its_reference_run(search, needs, outcome):
    app = "watch maps; again copy a b; copy-slowly a b"

    report = search(scenario(app, f"set a 1 | {needs}; set a 2", kubernetes=True), RACE)

    assert outcomes(report) == [outcome]


def test_late_write_that_cannot_wait_for_the_next_change_is_noted(search):
    report = search(scenario("put a 1; sleep 8; put a 2; put b", "?has b"), "late at app put a")

    assert outcomes(report) == ["passed"]
    assert "a late write had to arrive within 7 s" in str(report.notes)


def test_late_write_that_is_never_retried_arrives_before_the_objects_have_to_be_right(search):
    app = {"run": "watch maps; copy-changes a b", "env": {"ON_ERROR": "ignore"}}
    steps = "set a 1 | set a 2"

    report = search(scenario(app, steps, kubernetes=True, recovery="3s"), "late during step 1")

    assert outcomes(report) == ["passed"]
    assert "a late write had to arrive within 30 s" in str(report.notes)


def test_finding_says_if_the_late_write_had_not_arrived(search):
    app = {"run": "put a 1; sleep 3; put a 2", **EXITS, **NEVER}

    (finding,) = search(scenario(app, [{"sleep": "5s"}]), "late at app put a").findings

    assert "the run ended before the write was applied" in finding.detail


def test_late_write_arrives_after_the_next_change_of_its_key(search):
    steps = "ask put a 1 | ask put a 2 | ask range a"

    (finding,) = search(
        scenario("watch maps", steps, kubernetes=True), "late during step 1"
    ).findings

    assert [(it.found, it.clean) for it in finding.differences] == [('"1"', '"2"')]
