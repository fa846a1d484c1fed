"""`conclave drill service` finds planted weaknesses of running services, with short faults.

`tests/tools/drill/judge/test_recorded.py` judges recorded runs of all weaknesses and their twins.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.judge.symptom import CAMPAIGN, RESUME
from conclave.tools.drill.library.weakness import Subject
from conclave.tools.drill.run.weakness import tracing
from conclave.tools.scenario.errors import StepFailed
from conclave.tools.scenario.plan.step import Compact, Heal, Partition, Wait
from conclave.tools.scenario.run.perform import Performer
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.weakness import (
    CASES,
    FOLDER,
    FRESH,
    LEADS,
    PROBE,
    URL,
    WORKER,
    Case,
    build_go,
    drill,
)

# A drill is inconclusive if other tests keep the members from serving for 2.5 s.
pytestmark = [pytest.mark.e2e, pytest.mark.quiet]

IMPATIENT = ("--probe", URL, "--probe-timeout", "1s")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    with running_cluster(tmp_path_factory.mktemp("weak"), "weak", 3, "--timeout", "55s") as running:
        yield running


def assert_found(cluster: LiveCluster, case: Case) -> None:
    done = drill(cluster, case, allowed_s=1)

    assert (done.exit_code, done.row["found"]) == (Exit.BUDGET, True), done.row
    assert done.row["outage_ms"] > 0
    assert done.report.services[0].findings[0].rows, "a service is traced by default"
    assert done.recorded.outside["unavailable_max_ms"] > 1_000


def test_python_client_with_one_endpoint_is_found(cluster: LiveCluster) -> None:
    assert_found(cluster, CASES["endpoint"])


@pytest.mark.long
def test_node_client_with_one_endpoint_is_found(cluster: LiveCluster) -> None:
    find = ["node", "-e", "require('etcd3')"]
    if not shutil.which("node") or subprocess.run(find, cwd=FOLDER, capture_output=True).returncode:
        pytest.skip("needs node, and `npm install etcd3` in the checkout")

    assert_found(cluster, Case("kill", True, f"node {FOLDER / 'weak_service.js'} {{port}}"))


@pytest.mark.long
def test_go_client_without_a_time_limit_is_found(cluster: LiveCluster, tmp_path: Path) -> None:
    case = Case("pause", True, f"{build_go(tmp_path)} {{port}}", IMPATIENT)

    done = drill(cluster, case, allowed_s=1.5)

    assert (done.exit_code, done.row["found"]) == (Exit.BUDGET, True), done.row
    assert done.row["failed_share"] > 0


@pytest.mark.long
def test_watch_that_starts_again_from_now_is_found(cluster: LiveCluster) -> None:
    done = drill(cluster, Case("compaction", True, f"{WORKER} skips", FRESH), allowed_s=1)

    assert (done.row["found"], done.row["remedy"]) == (True, RESUME), done.row
    assert done.report.exit_code == done.exit_code == Exit.BUDGET
    assert done.report.reasons[0].startswith("web has a weakness: it served stale data")


@pytest.mark.long
def test_replica_that_does_not_campaign_again_is_found(cluster: LiveCluster) -> None:
    done = drill(cluster, Case("lease", True, f"{WORKER} gives-up", LEADS), allowed_s=1)

    assert (done.row["found"], done.row["remedy"]) == (True, CAMPAIGN), done.row
    assert done.recorded.run.trial.expiries_ms


def test_service_has_a_trace_only_during_its_drills(cluster: LiveCluster) -> None:
    client, script = cluster.client, 'echo "$ETCDCTL_ENDPOINTS"; exec sleep 600'
    cluster.home.done("service", "add", "shy", "--run", script, "--replicas", "2")
    try:
        client.stop(["shy-2"])
        with tracing(client, Subject("shy", ["n1"], 0.0), lambda _: None):
            during = client.traces(["shy"])["untraced"]
        after = client.traces(["shy"])["untraced"]
        states = [row["state"] for row in client.status()["services"]]
        direct, proxied, restored = (
            Path(client.logs(["shy-1"])["paths"]["shy-1"]).read_text().split()
        )
    finally:
        cluster.home.done("service", "rm", "shy")

    assert (during, after, states) == ([], ["shy-1", "shy-2"], ["running", "stopped"])
    assert direct == restored != proxied


def test_what_no_key_can_show_is_not_tested(cluster: LiveCluster) -> None:
    cluster.home.done(
        "service", "add", "gate", "--run", f"{WORKER} watches", "--ready", URL, *PROBE
    )
    try:
        ran = cluster.home("drill", "service", "gate", "--faults", "leader-cut,restore")
    finally:
        cluster.home.done("service", "rm", "gate")

    assert ran.returncode == Exit.VOID, ran.stderr
    summary = ran.stdout.splitlines()[-1]
    assert summary == "gate: 0 found, 0 not found, 2 not tested (add leads, fresh)"


@pytest.mark.long
def test_replay_looks_for_the_same_weakness(cluster: LiveCluster) -> None:
    @contextmanager
    def service(command: str, *checks: str) -> Iterator[None]:
        cluster.home.done("service", "add", "web", "--run", command, "--ready", URL, *checks)
        try:
            yield
        finally:
            cluster.home.done("service", "rm", "web")

    def run(*arguments: str) -> tuple[int, str]:
        process = cluster.home.start("drill", *arguments)
        output = "".join(process.communicate(timeout=300))
        return process.returncode, output

    with service(CASES["endpoint"].command, *PROBE):
        found, table = run("service", "web", "--faults", "kill", "--allowed", "1s")
        again, reason = run("replay", "service-kill")
    with service(WORKER, *FRESH):
        _, refusal = run("replay", "service-kill")

    assert (found, again) == (Exit.BUDGET, Exit.BUDGET), table + reason
    assert "web has a weakness" in reason
    assert "service web no longer has probe" in refusal


def test_replay_of_a_failed_python_drill_has_its_assertion(
    cluster: LiveCluster, tmp_path: Path
) -> None:
    script = tmp_path / "asserts.py"
    script.write_text(
        "import time; from conclave import drill\n"
        "@drill(workload={'rate': '50/s'}, steady={'for': '0.5s', 'operations_min': '5/s'})\n"
        "def asserts(cluster, load):\n"
        "    cluster.slow('n1', fsync='1ms'); time.sleep(1)\n"
        "    assert cluster.leader is None, 'it has a leader'\n"
    )

    first = cluster.home("drill", "run", str(script))
    again = cluster.home("drill", "replay", "asserts")
    script.write_text("raise SystemExit('edited')")
    edited = cluster.home("drill", "replay", "asserts")

    assert (first.returncode, again.returncode) == (Exit.ABORTED, Exit.ABORTED), again.stderr
    assert "asserts.py:5: AssertionError: it has a leader" in again.stderr
    assert "but not its assertions" in edited.stderr


@pytest.mark.long
def test_probe_that_does_not_use_etcd_clears_no_client(cluster: LiveCluster) -> None:
    done = drill(cluster, Case("quorum", None, f"{WORKER} watches"), allowed_s=2.5)

    assert (done.exit_code, done.row["found"], done.row["needs"]) == (Exit.VOID, None, "fresh")


def test_waits_see_a_member_without_a_leader_and_without_the_compaction(
    cluster: LiveCluster,
) -> None:
    client = cluster.client
    performer = Performer(client, lambda: 0.0, lambda _: None, 60_000.0)
    client.wait("converged")
    client.call("transfer", to="n1")
    cluster.assert_serves("n1")
    cut = (Partition(groups=(("n3",),)), Wait(until="node n3=no-leader"))
    performer.perform((*cut, Compact()), Random(1))

    with pytest.raises(StepFailed, match="has not compacted"):
        performer.perform([Wait(until="compacted", timeout_ms=300.0)], Random(1))

    performer.perform([Heal(), Wait(until="compacted")], Random(1))
