"""Drills on a real cluster, run by the command. Each leaves the cluster without faults.

The load is light and the time limits are long, so that a busy machine does not change the result.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import load_report
from tests.support.auth_client import disable, enable, log_in, make_users
from tests.support.conclave_process import DEADLINE_S
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.process_end import wait_ended

pytestmark = pytest.mark.e2e

ECHO = Path(__file__).parents[3] / "cluster" / "services" / "echo_service.py"
LIGHT = """
workload: {writers: 2, rate: 40/s, linearizable: 20/s, serializable: 10/s, watchers: 1,
           leases: 1, timeout: 5s}
steady: {for: 250ms, operations_min: 1/s, patience: 1m}
"""
KILL = """
steps:
  - sleep: 500ms
  - compact
  - kill: leader
  - wait: {until: new leader, timeout: 1m}
  - start
  - wait: {until: converged, timeout: 1m}
"""
LASTING = """
steps:
  - kill: n1
  - partition: {groups: n2, majority_lost: true}
  - slow: {nodes: n3, fsync: 1ms}
  - sleep: 5m
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    """A cluster with long timeouts. Each test leaves it healthy."""
    patient = ("--timeout", "55s", "--heartbeat-interval", "100", "--election-timeout", "1500")
    with running_cluster(tmp_path_factory.mktemp("drill"), "drilled", 3, *patient) as running:
        yield running


def written(cluster: LiveCluster, name: str, text: str) -> str:
    """Write a drill file, and return its path."""
    path = cluster.home.directory / f"{name}.yaml"
    path.write_text(text)
    return str(path)


def run(cluster: LiveCluster, name: str, text: str) -> subprocess.CompletedProcess[str]:
    """Run a drill to its end."""
    process = cluster.home.start("drill", "run", written(cluster, name, text), "--allow-compaction")
    out, err = process.communicate(timeout=5 * DEADLINE_S)
    return subprocess.CompletedProcess(name, process.returncode, out, err)


def folder_of(cluster: LiveCluster, name: str) -> Path:
    """Return the folder of the last report of a drill."""
    return max((cluster.data / "drills").glob(f"*-{name}"))


def assert_whole(cluster: LiveCluster) -> None:
    """Assert that all nodes run without faults."""
    assert cluster.client.faults()["faults"] == []
    assert {node["state"] for node in cluster.status()["nodes"]} == {"running"}


@pytest.fixture
def lasting(
    cluster: LiveCluster, request: pytest.FixtureRequest
) -> Iterator[subprocess.Popen[str]]:
    """A running drill that has finished its partition: the next fault is active."""
    path, options = written(cluster, "lasting", LIGHT + LASTING), getattr(request, "param", ())
    process = cluster.home.start("drill", "run", path, *options)
    try:
        cluster.await_true(
            lambda: "disk" in [fault["kind"] for fault in cluster.client.faults()["faults"]],
            "a slow disk",
        )
        yield process
    finally:
        process.kill()
        process.communicate()


def test_killed_leader_is_replaced_and_nothing_is_lost(cluster: LiveCluster) -> None:
    ran = run(cluster, "kill", LIGHT + KILL)
    report = load_report(folder_of(cluster, "kill"))

    assert ran.returncode == Exit.DONE, ran.stdout + ran.stderr
    assert [injection.verb for injection in report.injections] == ["compact", "kill", "start"]
    kill = report.injections[1]
    caused = [event for event in report.events if event.get("request") == kill.request]
    assert [event["type"] for event in caused[:2]] == ["node.signalled", "leader.lost"]
    assert kill.at_ms < caused[0]["at_ms"] < report.injections[2].at_ms
    assert not any("request" in each for each in report.events if each["type"] == "node.serving")
    assert None not in [injection.ended_ms for injection in report.injections]
    assert (report.operations.lost, report.operations.stale) == (0, 0)
    assert_whole(cluster)


def test_exceeded_budget_is_reported(cluster: LiveCluster) -> None:
    ran = run(cluster, "dear", f"{LIGHT}{KILL}\nbudget: {{write_p99_max: 1us}}")

    assert ran.returncode == Exit.BUDGET, ran.stdout + ran.stderr
    assert "write_p99_max was" in ran.stderr
    assert_whole(cluster)


def test_new_member_serves_no_old_state(cluster: LiveCluster) -> None:
    """An empty member must not serve clients."""
    ran = run(cluster, "replace", f"{LIGHT}\nsteps: [{{replace: any-follower}}, {{sleep: 1s}}]")

    assert ran.returncode == Exit.DONE, ran.stdout + ran.stderr
    assert_whole(cluster)


def test_unsteady_cluster_gets_no_fault(cluster: LiveCluster) -> None:
    cluster.client.pause(["n3"])
    since = cluster.last_event()
    text = LIGHT.replace("patience: 1m", "patience: 500ms")
    try:
        ran = run(cluster, "unsteady", text + KILL)
        report = load_report(folder_of(cluster, "unsteady"))
    finally:
        cluster.client.resume(["n3"])

    assert ran.returncode == Exit.VOID, ran.stdout + ran.stderr
    assert "n3 is paused (conclave resume n3 -c drilled)" in ran.stderr
    assert report.injections == ()
    assert cluster.events(since, "node.signalled") == []


def test_failed_step_aborts_and_undoes(cluster: LiveCluster) -> None:
    steps = "steps: [{kill: leader}, {wait: {until: term>999999, timeout: 100ms}}]"

    ran = run(cluster, "hopeless", LIGHT + steps)

    assert ran.returncode == Exit.ABORTED, ran.stdout + ran.stderr
    assert "error: hopeless.yaml:5: wait term>999999 timeout 100ms" in ran.stderr
    assert "term>999999" in load_report(folder_of(cluster, "hopeless")).plan  # for a replay
    assert_whole(cluster)


def test_python_drill_reports_its_mistake_and_only_real_faults(cluster: LiveCluster) -> None:
    path = cluster.home.directory / "typo.py"
    path.write_text(
        "from conclave import drill\n"
        "@drill(workload={'rate': '40/s'}, steady={'for': '250ms', 'operations_min': '1/s'})\n"
        "def typo(cluster, load):\n"
        "    cluster.kill('n2'); cluster.kill('n2'); cluster.restart('down')\n"
        "    cluster.no_such_method()\n"
    )

    ran = cluster.home("drill", "run", str(path))
    steps = load_report(folder_of(cluster, "typo")).injections

    assert ran.returncode == Exit.ABORTED, ran.stdout + ran.stderr
    assert "error: typo.py:5: AttributeError" in ran.stderr
    assert [(each.verb, each.harmful) for each in steps] == [("kill", True), ("restart", False)]


def test_timeout_of_a_write_names_only_a_cause_that_was_seen(cluster: LiveCluster) -> None:
    put = ("kv", "put", "order", "17", "--timeout", "1s")
    cluster.client.wait("healthy")
    cluster.client.link(["client-all"], answer="lost", count=1)
    lost = cluster.home(*put)
    cluster.client.kill(["n1", "n2"])
    try:
        cluster.client.wait("no-leader")
        refused = cluster.home(*put)
    finally:
        cluster.client.heal()
        cluster.client.start(["down"])
        cluster.client.wait("converged")

    assert "may or may not have been committed" in lost.stderr
    assert "leader" not in lost.stderr
    assert "cause: no leader is available; n1 is down" in refused.stderr


def test_drill_runs_on_a_cluster_with_users(cluster: LiveCluster) -> None:
    """The probe may use a cluster with authentication, also after a restart of its member."""
    with cluster.api("n1") as api:
        make_users(api)
        enable(api)
    try:
        ran = run(cluster, "guarded", LIGHT + KILL)
    finally:
        with cluster.api("n1") as api:
            disable(log_in(api, "root"))

    assert ran.returncode == Exit.DONE, ran.stdout + ran.stderr


def test_impossible_drill_is_refused(cluster: LiveCluster) -> None:
    since = cluster.last_event()

    ran = run(cluster, "impossible", "steps: [{kill: n1}, {kill: n9}]")

    assert ran.returncode == Exit.USAGE
    assert "impossible.yaml:1: steps[1] kill n9: no node matches 'n9'" in ran.stderr
    assert cluster.events(since, "node.signalled") == []


def test_drill_on_endpoints_is_inconclusive_without_its_faults(cluster: LiveCluster) -> None:
    since = cluster.last_event()
    path, reports = written(cluster, "outside", LIGHT + KILL), cluster.home.directory / "reports"
    given = (
        "--endpoints",
        ",".join(cluster.endpoints),
        "--for",
        "1s",
        "--report-dir",
        str(reports),
    )

    ran = cluster.home("drill", "run", path, *given)
    (folder,) = reports.iterdir()

    assert ran.returncode == Exit.VOID, ran.stdout + ran.stderr
    assert "error: the drill was not tested: --endpoints runs none of its steps" in ran.stderr
    assert load_report(folder).injections == ()
    assert cluster.events(since, "node.signalled") == []


def test_check_names_the_own_cluster(cluster: LiveCluster) -> None:
    """The report names the engine and the settings of the user's own cluster."""
    report = json.loads(cluster.home("check", "--for", "1s", "--json").stdout)

    assert (report["engine"], report["nodes"]) == ("conclave", 3)
    assert "--election-timeout" in report["environment"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_drill_is_undone_and_reported(
    cluster: LiveCluster, lasting: subprocess.Popen[str], number: signal.Signals
) -> None:
    lasting.send_signal(number)
    out, _ = lasting.communicate(timeout=DEADLINE_S)
    report = load_report(folder_of(cluster, "lasting"))

    assert lasting.returncode == Exit.ABORTED
    assert_whole(cluster)
    assert "interrupted" in out
    assert (report.outcome, report.reasons) == ("aborted", ("interrupted",))
    assert [injection.verb for injection in report.injections][:2] == ["kill", "partition"]


@pytest.mark.parametrize("lasting", [("--json",)], indirect=True)
def test_interrupted_drill_is_one_json_document(lasting: subprocess.Popen[str]) -> None:
    lasting.send_signal(signal.SIGINT)
    out, _ = lasting.communicate(timeout=DEADLINE_S)

    assert lasting.returncode == Exit.ABORTED
    assert json.loads(out)["outcome"] == "aborted"


def test_drill_that_is_interrupted_again_and_again_is_undone_and_reported(
    cluster: LiveCluster, lasting: subprocess.Popen[str]
) -> None:
    def has_ended() -> bool:
        lasting.send_signal(signal.SIGTERM)
        return lasting.poll() is not None

    cluster.await_true(has_ended, "the drill has ended")

    assert lasting.returncode == Exit.ABORTED
    assert load_report(folder_of(cluster, "lasting")).reasons == ("interrupted",)
    cluster.await_true(lambda: cluster.client.faults()["faults"] == [], "faults are gone")
    cluster.await_true(lambda: cluster.node("n1")["state"] == "running", "n1 runs again")


def test_killed_drill_is_undone_by_the_guardian(
    cluster: LiveCluster, lasting: subprocess.Popen[str]
) -> None:
    second = run(cluster, "second", LIGHT + KILL)
    ends = [fault["ends_ms"] for fault in cluster.client.faults()["faults"]]

    children = psutil.Process(lasting.pid).children()
    lasting.kill()

    assert second.returncode == Exit.CONFLICT
    assert "another drill is running" in second.stderr
    assert None not in ends  # the supervisor would end them even without the guardian
    cluster.await_true(lambda: cluster.client.faults()["faults"] == [], "faults are gone")
    cluster.await_true(lambda: cluster.node("n1")["state"] == "running", "n1 runs again")
    wait_ended(children)  # the probe deletes its keys first


def test_drill_ends_with_its_cluster(cluster: LiveCluster) -> None:
    """It neither sleeps on nor waits for a final state."""
    down = f"{sys.executable} -m conclave.tools.cli down"
    steps = f"steps: [{{exec: {down}}}, {{sleep: 1h}}]\ncluster: {{nodes: 1}}"

    ran = run(cluster, "ended", LIGHT + steps)

    assert ran.returncode == Exit.ABORTED
    assert "error: the cluster stopped during the drill" in ran.stderr
    assert "reading the final state" not in ran.stderr


SERVICE = """
services:
  echo:
    run: {command}
    ready: {{http: "http://127.0.0.1:{{port}}/", timeout: 1m}}
    probe: {{http: "http://127.0.0.1:{{port}}/", every: 50ms, timeout: 5s}}
"""


def test_service_runs_beside_the_drill_and_shows_its_outage(cluster: LiveCluster) -> None:
    command = f"sh -c 'echo hello; exec {sys.executable} {ECHO} {{port}}'"
    steps = (
        "steps: [{kill: echo}, {sleep: 500ms}, {start: echo}, {sleep: 500ms}, {exec: 'test 1 = 2'}]"
    )

    ran = run(cluster, "service", LIGHT + SERVICE.format(command=command) + steps)
    report = load_report(folder_of(cluster, "service"))

    (echo,) = report.services
    assert ran.returncode == Exit.VIOLATED, ran.stdout + ran.stderr
    assert "test 1 = 2: exit code 1" in ran.stderr
    assert echo.outcome == "passed"
    assert echo.outages
    assert echo.outages[0].injection == 1
    assert "hello" in echo.outages[0].log
    assert cluster.status()["services"] == []
    assert_whole(cluster)


def test_service_that_does_not_start_ends_the_drill_before_its_steps(cluster: LiveCluster) -> None:
    text = SERVICE.format(command="sh -c 'echo no license; exit 7'") + "steps: [{kill: leader}]"

    ran = run(cluster, "unlicensed", LIGHT + text)

    assert ran.returncode == Exit.ABORTED
    assert "no license" in ran.stderr
    assert "no license" in load_report(folder_of(cluster, "unlicensed")).reasons[1]
    assert "conclave logs" not in ran.stderr  # a cluster of the drill's own is deleted by now
    assert cluster.status()["services"] == []
    assert_whole(cluster)


def test_service_of_the_cluster_outlives_a_drill_with_the_same_name(cluster: LiveCluster) -> None:
    cluster.client.add_service(ServiceSettings(name="echo", run=("sleep", "1000")))
    try:
        text = SERVICE.format(command="sleep 1000") + "steps: [compact]"
        ran = run(cluster, "same", LIGHT + text)

        assert ran.returncode == Exit.CONFLICT, ran.stderr
        assert [row["state"] for row in cluster.status()["services"]] == ["running"]
    finally:
        cluster.client.service_rm("echo")


SECRET = """
services:
  web:
    run: sh -c 'echo "has $T"; $THEN'
    env: {T: "${TOKEN}", THEN: "%s"}
    ready: {command: "true"}
steps:
  - exec: echo got ${TOKEN}
  - exec: sh -c 'echo no ${TOKEN}; exit 3'
"""


def test_report_names_variables_instead_of_their_values(
    cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(cluster.home.environment, "TOKEN", "tok-12345-secret")

    failed = run(cluster, "unready", LIGHT + SECRET.replace('"true"', '"false"') % "exit 1")
    ran = run(cluster, "secret", LIGHT + SECRET % "sleep 600")
    folder = folder_of(cluster, "secret")
    again = cluster.home.start("drill", "replay", folder.name).communicate(timeout=5 * DEADLINE_S)

    assert "has ${TOKEN}" in failed.stderr
    assert ran.returncode == Exit.VIOLATED, ran.stderr
    assert "exec: echo got ${TOKEN}" in load_report(folder).plan
    assert "no ${TOKEN}" in ran.stdout
    assert "got ${TOKEN}" in again[1]
    assert "tok-12345" not in "".join(
        (failed.stdout, failed.stderr, ran.stdout, ran.stderr, *again)
    )
    assert not [path for path in folder.iterdir() if b"tok-12345" in path.read_bytes()]


def test_expect_that_fails_is_a_violation_in_the_report_and_in_its_replay(
    cluster: LiveCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(cluster.home.environment, "TOKEN", "tok-12345-secret")
    text = """
setup: [expect: echo prepared]
steps:
  - expect: echo got ${TOKEN}
  - exec: {command: "echo tried ${TOKEN}; false", allow_failure: true}
  - expect: {command: "echo no ${TOKEN}; false", timeout: 200ms}
always: [expect: echo tidied]
"""
    ran = run(cluster, "expected", LIGHT + text)
    folder = folder_of(cluster, "expected")
    replay = cluster.home.start("drill", "replay", folder.name)
    again = "".join(replay.communicate(timeout=5 * DEADLINE_S))

    assert (ran.returncode, replay.returncode) == (Exit.VIOLATED,) * 2, ran.stderr + again
    assert [each.text.rpartition(" → ")[2] for each in load_report(folder).injections] == [
        "got ${TOKEN}",
        "exit code 1: tried ${TOKEN} (allowed to fail)",
        "tidied",
    ]
    views = [each.read_text() for each in folder.iterdir() if each.suffix in (".html", ".md")]
    assert all("did not succeed within 0.2 s" in each for each in (ran.stdout, again, *views))
    assert "tok-12345" not in ran.stdout + ran.stderr + again
    assert not [path for path in folder.iterdir() if b"tok-12345" in path.read_bytes()]


def test_setup_runs_before_services_have_to_be_ready(cluster: LiveCluster) -> None:
    made = cluster.home.directory / "made"
    text = f"""
setup: touch {made}
services:
  late: {{run: "test -e {made} && exec sleep 600", ready: {{command: "test -e {made}"}}}}
steps: [{{sleep: 10ms}}]
"""
    ran = run(cluster, "setup", LIGHT + text)

    assert ran.returncode == Exit.VOID, ran.stdout + ran.stderr
    assert "error: nothing was tested: no step injected a fault" in ran.stderr
    assert "setup:" in load_report(folder_of(cluster, "setup")).plan


def test_failed_setup_aborts_the_drill_with_its_output(cluster: LiveCluster) -> None:
    ran = run(cluster, "unprepared", "setup: [echo no table >&2; false]\nsteps: [{kill: n1}]")

    assert ran.returncode == Exit.ABORTED
    assert "unprepared.yaml:1: setup: echo no table >&2; false: exit code 1: no table" in ran.stderr
    assert "no table" in load_report(folder_of(cluster, "unprepared")).reasons[0]
    assert_whole(cluster)


def test_drill_lasts_until_its_timed_fault_has_ended(cluster: LiveCluster) -> None:
    text = """
steps:
  - slow: {nodes: n1, fsync: 1ms, for: 1h}
  - heal
  - pause: {nodes: any-follower, for: 1s}
"""
    ran = run(cluster, "timed", LIGHT + text)

    (pause,) = [
        it for it in load_report(folder_of(cluster, "timed")).injections if it.verb == "pause"
    ]
    assert pause.ended_ms is not None, ran.stdout
    assert pause.ended_ms - pause.at_ms >= 990


def test_fault_of_a_command_counts_but_does_not_test_an_idle_service(cluster: LiveCluster) -> None:
    pause = f"{sys.executable} -m conclave.tools.cli pause any-follower --for 200ms"
    idle = "services: {idle: {run: sleep 600}}\n"

    ran = run(cluster, "paused", f"{LIGHT}{idle}steps: [{{exec: {pause}}}]")

    (reason,) = load_report(folder_of(cluster, "paused")).reasons
    assert ran.returncode == Exit.VOID
    assert reason.startswith("nothing was tested: service idle did not connect to the cluster")


def test_command_that_cannot_be_run_aborts_the_drill_with_its_line(cluster: LiveCluster) -> None:
    ran = run(cluster, "missing", LIGHT + "steps: [{exec: ./missing.sh}]")

    assert ran.returncode == Exit.ABORTED
    assert "missing.yaml:5" in load_report(folder_of(cluster, "missing")).reasons[0]
