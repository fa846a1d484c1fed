"""Runs and searches of `conclave explore`, with a small program.

No clean run has a short timeout. Its failures need none: a service exits, or a second run fails.
"""

import json
import re
import shlex
import shutil
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from conclave.cluster.model.trace import CONNECT, DISCONNECT
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.model.result import CleanResult, StepBegin
from conclave.tools.explore.model.waits import FAULT_S, TTL_MAX_S
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.explore.run.kinds import Survey, Wait
from conclave.tools.explore.run.run import perform_run
from conclave.tools.explore.search import CLEAN_RUNS, Search
from conclave.tools.scenario.plan.file import read_drill
from tests.cluster.traffic.test_connection import wait_until
from tests.support import explored_program
from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.tools.explore.recorded import target_of

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed"),
]

WORDS = [sys.executable, "-IS", explored_program.__file__]
PROGRAM = shlex.join(WORDS)
SECRET = "tok-12345-secret"
LONG = "1m"
SLOW_RUN = CleanResult(
    steps=[StepBegin(60e3 * each, frozenset()) for each in range(4)], ended_ms=240e3
)
"""Stands for a clean run. Its steps took a minute, so no limit that follows from it is short."""


def server(*commands, **keys):
    ready = {"tcp": "127.0.0.1:{port}", "timeout": LONG}
    return {"run": f"{PROGRAM} --serve {{port}} {' '.join(commands)}", "ready": ready, **keys}


def ask(commands):
    return f"curl -fsS --noproxy '*' 127.0.0.1:$APP_PORT/{commands}"


def once(command):
    """A step that is not repeated."""
    return {"exec": {"command": command, "allow_failure": True}}


def next_count(directory):
    """Shell code for a number that is 1 at its first use, and grows with each."""
    return f"$(echo >> {directory}/count; wc -l < {directory}/count)"


def processes_in(directory):
    found = psutil.process_iter(["environ"])
    return [it for it in found if str(directory) in (it.info["environ"] or {}).get("TMPDIR", "")]


def drill_text(app, *steps, **keys):
    return json.dumps({"services": {"app": app}, "steps": steps, **keys})


def requests(run, *verbs):
    return [each for each in run.records if each.verb in verbs]


def outcomes(run):
    shown = (each for each in run.records if each.verb not in (CONNECT, DISCONNECT))
    return [(each.verb, each.key, each.injected or each.outcome) for each in shown]


@pytest.fixture
def workspace(clusters):
    with open_workspace() as made:
        yield made


@pytest.fixture
def perform(workspace):
    """Performs the run of this name, without the clean runs before it."""

    def perform(name, app, *steps, final_checks=(), **keys):
        scenario = from_drill(read_drill(drill_text(app, *steps, **keys), "a.json", {}), {})
        clean = replace(SLOW_RUN, final_checks=final_checks)
        kind = Survey(clean=clean, target=target_of(name), wait=Wait.LONG)
        return perform_run(backend_for(scenario, workspace), kind)

    return perform


@pytest.fixture
def search(workspace):
    """Performs a search."""

    def search(app, *steps, only=()):
        scenario = from_drill(read_drill(drill_text(app, *steps), "a.json", {}), {})
        choice = Choice(only=[read_name(each) for each in only])
        return Search(backend_for(scenario, workspace), choice, str).run()

    return search


@pytest.fixture
def home(clusters, tmp_path):
    with closing(ConclaveHome(tmp_path)) as made:
        made.environment["PATH"] = f"{Path(sys.executable).parent}:{made.environment['PATH']}"
        yield made


def explore(home, *arguments):
    """Return the exit code and the output of the command."""
    process = home.start("explore", *arguments)
    out, err = process.communicate(timeout=5 * DEADLINE_S)
    return process.returncode, out, err


# The faults.


def test_crash_comes_between_two_writes(perform):
    run = perform("crash at app put a", server(), once(ask("put:a,put:b")), {"exec": ask("get:a")})

    assert (run.symptom, run.injection.key) == (None, "a")
    assert [each[:2] for each in outcomes(run)] == [("put", "a"), ("range", "a")]


def test_crash_before_a_write_leaves_it_out(perform):
    run = perform("crash before app put a", server(), once(ask("put:a")), {"exec": ask("put:b")})

    assert run.symptom is None
    assert [(each.key, each.revision) for each in requests(run, "put")] == [("a", 0), ("b", 2)]


def test_lost_write_is_applied_and_its_step_is_repeated(perform):
    run = perform("lost at app put a", server(), {"exec": ask("put:a")}, fail_on="exit code 2")

    lost, again = requests(run, "put")
    assert (run.symptom, [it.step for it in run.retries], lost.injected) == (None, [1], "lost")
    assert lost.response.endswith("the lost response was: rev 2)")
    assert again.revision > 3  # an unrelated key was written


def test_rejected_write_is_not_applied_and_a_step_that_may_fail_runs_once(perform):
    run = perform("reject at app put a", server(), once(ask("put:a")), {"exec": ask("put:b")})

    assert (run.symptom, run.retries) == (None, [])
    assert outcomes(run) == [("put", "a", "reject"), ("put", "b", "ok")]
    assert requests(run, "put")[1].revision == 2


def test_delay_holds_a_request(perform):
    run = perform("delay at app put a #2", server(), {"exec": ask("put:a,put:a")})

    assert (run.symptom, outcomes(run)) == (None, [("put", "a", "ok")] * 2)
    assert requests(run, "put")[1].took_ms >= 1e3 * FAULT_S


def test_gap_ends_a_watch_and_compacts_its_event(perform):
    old = f"{PROGRAM} at:2 2>&1 | grep -q compacted"
    run = perform("gap at app event a", server("watch:a"), {"exec": ask("put:a")}, {"expect": old})

    assert (run.symptom, run.injection.key, requests(run, "event")) == (None, "a", [])
    assert [each.injected for each in requests(run, "end")] == ["gap"]


def test_pause_lasts_until_the_lease_has_expired(perform):
    steps = {"exec": ask("lease:mine,put:a")}, {"exec": f"! {ask('get:mine')}"}

    run = perform("pause at app put a", server(), *steps)

    assert (run.symptom, run.retries, run.injection.key) == (None, [], "a")


def test_service_is_down_during_one_step(perform):
    steps = once(ask("put:a")), {"exec": ask("put:b")}

    run = perform("down at app step 1", server(), *steps)

    assert (run.symptom, run.injection.replica) == (None, "app")
    assert outcomes(run) == [("put", "b", "ok")]


# Symptoms.


@pytest.mark.long
def test_stop_does_not_hide_a_paused_leader_that_never_steps_down(perform):
    second_leads = "! curl -fsS --noproxy '*' 127.0.0.1:{port}/get:mine-1"
    leads = {
        "command": f"test {{replica}} = 1 || {second_leads}",
        "every": "500ms",
        "timeout": "10s",
    }
    app = server("lease:mine-{replica}", replicas=2, leads=leads)

    run = perform("pause at app-1 step 1", app, {"stop": "app.leader"})

    assert run.symptom.kind == "two-leaders"


def test_step_that_hangs_fails_its_run(perform):
    hanging = {"exec": {"command": "sleep 600", "timeout": "100ms", "allow_failure": True}}

    run = perform("lost at app put a", server(), {"exec": ask("put:a")}, hanging)

    assert (run.symptom.kind, run.symptom.text, run.injection.key) == ("hangs", "step 2 hangs", "a")


def test_service_that_exits_after_the_fault_is_restarted(perform):
    run = perform("lost at app put a", server(env={"ON_ERROR": "exit"}), {"exec": ask("put:a")})

    assert (run.symptom, {each.replica for each in run.exits}) == (None, {"app"})
    assert outcomes(run) == [("put", "a", "lost"), ("put", "a", "ok")]


def test_exit_fails_the_run_if_the_service_is_never_restarted(perform):
    app = server(env={"ON_ERROR": "exit"}, restart="never")

    run = perform("lost at app put a", app, {"exec": ask("put:a")})

    assert (run.symptom.kind, run.symptom.text) == ("exits", "app exits")
    assert "request timed out" in run.symptom.detail[0]


def test_step_that_prints_a_wrong_result_is_not_retried(perform):
    run = perform("lost at app put a", server(), {"exec": ask("put:a")}, fail_on="error: 500")

    assert (run.symptom.text, outcomes(run)) == ("step 1 fails", [("put", "a", "lost")])


def test_short_time_with_two_leaders_is_measured(perform, tmp_path):
    leads = {"command": f"test {{replica}} = 1 -o -e {tmp_path}/both", "timeout": "10s"}
    app = server("put:a", replicas=2, leads=leads, budget={"two_leaders_max": LONG})
    both = f"touch {tmp_path}/both; sleep 2; rm {tmp_path}/both"

    run = perform("delay at app put a", app, {"exec": both})

    assert run.symptom is None
    assert run.two_leaders_ms["app"] > 0


# Verdicts.


def test_write_is_found_after_a_varying_number_of_others(search, tmp_path):
    varying = f"for _ in $(seq {next_count(tmp_path)}); do {ask('put:a')}; done"
    steps = {"exec": varying}, {"exec": ask("put:a")}

    (run,) = search(server(), *steps, only=["lost at app put a in step 2"]).runs

    assert (run.outcome, [each.step for each in run.retries]) == ("passed", [2])


def test_fault_that_hits_a_later_write_does_not_pass(search, tmp_path):
    first = f"if [ {next_count(tmp_path)} -le {CLEAN_RUNS} ]; then {ask('put:a')}; fi"

    report = search(server(), {"exec": first}, {"exec": ask("put:a")}, only=["lost at app put a"])

    assert (report.exit_code, report.runs[0].note) == (12, "the fault hit another write, in step 2")


def test_clean_run_that_fails_is_inconclusive(search):
    report = search(server(), {"exec": ask("get:a")})

    assert (report.outcome, report.exit_code, report.runs) == ("inconclusive", 12, ())
    assert report.reason == "clean run 1: step 1 fails"
    assert "/get:a a is missing" in report.detail


def test_search_without_a_request_is_inconclusive(search):
    report = search(server(), {"exec": "true"})

    assert (report.exit_code, report.reason) == (12, "no request to etcd was seen")


# Leases.


def test_final_check_follows_the_expiry_of_a_lease_that_is_no_longer_renewed(perform):
    app = server(env={"ON_ERROR": "exit"}, restart="never")
    steps = {"exec": ask("lease:mine")}, {"expect": ask("get:mine")}

    run = perform("reject at app keep-alive", app, *steps, final_checks=(2,))

    assert "mine is missing" in run.symptom.detail[0]


@pytest.mark.first_in_ci
@pytest.mark.parametrize(
    ("on_error", "more"), [("retry", []), ("grant", []), ("", [{"stop": "app"}])]
)
def test_run_does_not_wait_for_a_lease_that_is_renewed_replaced_or_left(perform, on_error, more):
    app = server(env={"TTL": str(TTL_MAX_S), "ON_ERROR": on_error})
    injected = {"expect": "conclave trace app | grep -q injected"}

    run = perform("reject at app keep-alive", app, {"exec": ask("lease:mine")}, injected, *more)

    assert (run.symptom, run.injection.replica) == (None, "app")
    assert run.ended_ms - run.injection.time_ms < 1e3 * TTL_MAX_S / 2


def test_crash_revokes_a_long_lease_of_the_dead_process(perform):
    steps = once(ask("renew:mine,put:a")), {"exec": f"! {ask('get:mine')}"}

    run = perform("crash at app put a", server(env={"TTL": "86400"}), *steps)

    assert run.symptom is None
    assert "conclave revoked the lease of mine (TTL 86400 s)" in str(run.leases.revoked[0])


# The command.


@pytest.mark.long
def test_program_that_exits_has_to_succeed_in_its_second_run(home):
    migration = f"if {PROGRAM} get:a; then {PROGRAM} get:b; else {PROGRAM} put:a put:b; fi"
    only = "--only=crash at app put a", "--only=crash at app put b"

    code, out, err = explore(home, *only, "--", "sh", "-c", migration)

    assert code == 11, out + err
    assert "FOUND  the second run fails if app crashes after its put of a\n" in out
    assert "(never: put b)" in out
    assert "b is missing" in out
    assert re.search(r"bugs: 1 finding in 1 run\ncovered: 2 of \d+ runs, 1 passed", out)


@pytest.mark.first_in_ci
@pytest.mark.parametrize("is_step", [False, True])
def test_failed_run_shows_an_exception_that_much_output_follows(home, is_step):
    fails = f"{shlex.quote(sys.executable)} -c 1/0; seq 5000; exit 1"
    as_step = "--scenario", fails, "--", *WORDS, "--serve", "{port}"

    code, out, err = explore(home, *(as_step if is_step else ("--", "sh", "-c", fails)))

    assert code == 12, out + err
    assert "ZeroDivisionError: division by zero" in out
    assert "  4999\n  5000\n" in out


@pytest.mark.long
def test_server_that_reports_its_errors_passes_its_scenario(home):
    scenario = ask("put:a,get:a").replace("APP_PORT", "PORT")

    code, out, err = explore(
        home, "--faults=crash,lost", "--scenario", scenario, "--", *WORDS, "--serve", "{port}"
    )

    assert code == 0, out + err
    assert re.search(r"bugs: none found\ncovered: 4 of \d+ runs, 4 passed", out)
    assert "not reached" not in out


def test_search_keeps_its_runs_apart_and_leaves_neither_secrets_nor_files(home):
    """Without XDG_RUNTIME_DIR, conclave finds its clusters although a step has another TMPDIR."""
    del home.environment["XDG_RUNTIME_DIR"]
    home.environment |= {"TMPDIR": str(home.runtime), "TOKEN": SECRET, "KUBECONFIG": __file__}
    no_kubernetes = '[ -f "$KUBECONFIG" ] && [ ! -s "$KUBECONFIG" ]'
    start = f'{no_kubernetes} && [ -z "$(ls -A "$TMPDIR")" ] && touch "$TMPDIR/mine"'
    app = server(restart="never", env={"ON_ERROR": "exit"}, run=f"{start} && {server()['run']}")
    steps = f'{no_kubernetes} && [ "$(ls "$TMPDIR")" = mine ]', ask("get:given,put:users/${TOKEN}")
    text = drill_text(app, *({"exec": each} for each in steps), setup="conclave kv put given 1")
    (home.directory / "a.json").write_text(text)

    code, out, err = explore(home, "a.json", "--faults=lost", "--json")

    assert code == 11, out + err
    (finding,) = json.loads(out)["findings"]
    assert (finding["kind"], finding["run"]) == ("exits", "lost at app put users/*")
    assert "users/${TOKEN}" in "".join(finding["log"])
    assert SECRET not in out + err
    wait_until(lambda: not processes_in(home.runtime))
    assert not list(home.runtime.glob("conclave-explore-*"))
    assert not [each for each in home.runtime.rglob("*") if not each.is_dir()]


def test_scenario_for_kubernetes_without_the_key_gets_that_hint(search):
    report = search(server("put:a"), {"exec": "false kubectl"})

    assert (report.outcome, "add --kube" in report.hint) == ("inconclusive", True)
