"""A drill compacts a cluster that outlives it only with `--allow-compaction`."""

import subprocess
import sys

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH

pytestmark = pytest.mark.e2e

LIGHT = """
workload: {writers: 1, rate: 20/s, timeout: 5s}
steady: {for: 250ms, operations_min: 1/s, patience: 1m}
"""
SCRIPT = """
from conclave import drill

@drill(workload={"rate": "20/s", "timeout": "5s"}, steady={"for": "250ms", "operations_min": "1/s"})
def tidy(cluster, load):
    cluster.CALL
"""
LOAD = """
from conclave import DrillCluster

cluster = DrillCluster("default")
with cluster.load(rate=20):
    cluster.compact()
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    home = ConclaveHome(tmp_path_factory.mktemp("history"))
    home.environment["PATH"] = SEARCH_PATH
    home.done("up", "1", "--ports", "auto")
    (home.directory / "tidy.yaml").write_text(LIGHT + "steps: [compact]")
    yield home
    home.close()


@pytest.fixture
def home(running):
    """`has_history` says whether a key that was deleted before the test can be restored."""
    revision = running.document("kv", "put", "order", "paid")["header"]["revision"]
    running.done("kv", "del", "order")
    restore = ("kv", "restore", "order", "--rev", str(revision), "--dry-run")
    running.has_history = lambda: running(*restore).returncode == Exit.DONE
    return running


def test_drill_that_compacts_gets_a_temporary_cluster(home):
    ran = home("drill", "run", "tidy.yaml")

    assert ran.returncode == Exit.DONE, ran.stdout + ran.stderr
    assert "to run it on 'default', add --allow-compaction" in ran.stderr
    assert home.has_history()


@pytest.mark.long
def test_replay_compacts_only_with_the_option(home):
    home.done("drill", "run", "tidy.yaml")

    home.done("drill", "replay", "tidy")
    assert home.has_history()
    home.done("drill", "replay", "tidy", "--allow-compaction")
    assert not home.has_history()


def test_drill_beside_a_command_is_refused(home):
    ran = home("run", "-c", "default", "--drill", "tidy.yaml", "true")

    assert (ran.returncode, "or add --allow-compaction" in ran.stderr) == (Exit.USAGE, True)


@pytest.mark.long
def test_cluster_of_a_run_needs_no_option(home):
    ran = home("run", "-n", "1", "--", *home.command("drill", "run", "tidy.yaml"))

    assert ran.returncode == Exit.DONE, ran.stdout + ran.stderr
    assert "temporary cluster" not in ran.stderr


@pytest.mark.long
def test_service_drills_leave_the_compaction_out_and_say_so(home):
    home.done("service", "add", "app", "--run", "sleep 600", "--probe", "true")
    try:
        usual = home("drill", "service", "app", "--dry-run")
        allowed = home("drill", "service", "app", "--dry-run", "--allow-compaction")
        named = home("drill", "service", "app", "--faults", "compaction")
    finally:
        home.done("service", "rm", "app")

    assert "service-quorum" in usual.stdout
    assert ["service-compaction" in each.stdout for each in (usual, allowed)] == [False, True]
    assert "'compaction' is left out" in usual.stderr
    assert (named.returncode, "add --allow-compaction" in named.stderr) == (Exit.USAGE, True)


@pytest.mark.long
@pytest.mark.parametrize(
    "call", ["compact()", pytest.param("client.call('compact')", marks=pytest.mark.long)]
)
def test_drill_in_python_is_aborted_at_its_compaction(home, call):
    (home.directory / "tidy.py").write_text(SCRIPT.replace("CALL", call))

    ran = home("drill", "run", "tidy.py")

    assert (ran.returncode, "add --allow-compaction" in ran.stderr) == (Exit.ABORTED, True)
    assert home.has_history()


@pytest.mark.long
def test_block_of_a_load_cannot_compact(home):
    command = [sys.executable, "-c", LOAD]

    ran = subprocess.run(
        command, env=home.environment, capture_output=True, text=True, timeout=DEADLINE_S
    )

    assert "would discard the history of 'default'" in ran.stderr
    assert home.has_history()


@NEEDS_ALL
@pytest.mark.long
@pytest.mark.parametrize(
    ("plane", "command"),
    [
        ("kubernetes: {controllers: false}", "drill run kube.yaml"),
        ("kubernetes: {controllers: false}", "run -c default --drill kube.yaml true"),
        (
            "services: {apiserver: {run: conclave kube exec apiserver,"
            " ready: {http: 'https://127.0.0.1:{port}/readyz', timeout: 2m}}}",
            "drill run kube.yaml",
        ),
    ],
)
def test_api_server_of_a_drill_does_not_compact(home, plane, command):
    """The drill asks for a compaction each second, instead of every five minutes."""
    often = "--etcd-compaction-interval=1s"
    plane = plane.replace("false", f"false, flags: [{often}]")
    plane = plane.replace("exec apiserver", f"exec apiserver -- {often}")
    (home.directory / "kube.yaml").write_text(f"{LIGHT}{plane}\nsteps: [{{sleep: 4s}}]")

    process = home.start(*command.split())
    printed = "".join(process.communicate(timeout=5 * DEADLINE_S))

    assert "reading the final state" in printed, printed
    assert home.has_history()
