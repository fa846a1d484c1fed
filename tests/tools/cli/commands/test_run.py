"""`conclave run` with real commands. The cluster always ends, however the command or `run` itself
ends."""

from __future__ import annotations

import json
import os
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.commands.run import budget_of
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.judge.untested import NOTHING_TESTED
from conclave.tools.drill.report.archive import load_report
from tests.support.conclave_process import DEADLINE_S, ConclaveHome, first_lines
from tests.support.live_cluster import processes_in
from tests.support.ports import free_block
from tests.support.process_end import wait_ended
from tests.support.terminal import Terminal

pytestmark = pytest.mark.e2e

ECHO = Path(__file__).parents[3] / "cluster" / "services" / "echo_service.py"
TRAP = "trap 'etcdctl put k heard >&2; exit 7' {}; echo hearing; while :; do sleep 0.02; done"
"""Hears a signal, finds its cluster still there, and leaves by a code of its own."""
SHORT_DRILL = """
workload: {rate: 50/s, linearizable: 20/s, serializable: 10/s, timeout: 5s}
steady: {for: 0s, operations_min: 1/s, patience: 1m}
steps: [{pause: n1}, {sleep: 100ms}, {resume: n1}, {exec: touch resumed}]
"""


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    """A home in which nothing may be left."""
    home = ConclaveHome(tmp_path)
    home.environment["PATH"] = f"{Path(sys.executable).parent}:{home.environment['PATH']}"
    home.environment["CONCLAVE_RUN_TIMEOUT"] = "5m"  # a busy machine is no failure
    try:
        yield home
        wait_ended(processes_in(home.runtime))
        assert list(home.runtime.glob("conclave/*")) == []
        assert list(tmp_path.glob("conclave-*/*")) == []
    finally:
        home.close()


def test_run_gives_the_command_its_cluster_and_passes_on_its_exit_code(home: ConclaveHome) -> None:
    home.environment["CONCLAVE_CLUSTER"] = "mine"  # left by `conclave env`, and not to be touched
    home.environment["ETCDCTL_CACERT"] = "/left/over"

    ran = home("run", "-n", "1", "--", "sh", "-c", "etcdctl put k v; conclave status; exit 3")

    assert ran.returncode == 3, ran.stderr
    assert ran.stdout.startswith("OK\nrun-")
    assert "READY" in ran.stdout
    assert ran.stderr == ""


def test_run_keeps_the_shells_etcd_and_credentials_from_the_command(home: ConclaveHome) -> None:
    names = ("ETCDCTL_USER", "ETCDCTL_DISCOVERY_SRV", "CONCLAVE_PASSWORD", "CONCLAVE_ENDPOINTS")
    home.environment |= dict.fromkeys((*names, "ETCDCTL_ENDPOINTS"), "own.invalid")

    ran = home("run", "-n", "1", "env")

    assert "ETCDCTL_ENDPOINTS=127.0.0.1:" in ran.stdout
    assert "own.invalid" not in ran.stdout


def test_run_of_a_command_that_is_killed_is_128_and_its_signal(home: ConclaveHome) -> None:
    assert home("run", "-n", "1", "sh", "-c", "kill -9 $$").returncode == 128 + signal.SIGKILL


@pytest.mark.parametrize(
    ("command", "code"), [("no-such-program", Exit.NOT_FOUND), ("./text", Exit.NO_PROGRAM)]
)
def test_run_of_a_missing_or_unexecutable_program_starts_nothing(
    home: ConclaveHome, command: str, code: Exit
) -> None:
    (home.directory / "text").write_text("text")

    ran = home("run", "--", command)

    assert ran.returncode == code
    assert command in ran.stderr
    assert not (home.runtime / "conclave").exists()


def test_run_sends_ctrl_c_to_the_command_first(home: ConclaveHome) -> None:
    command = ["run", "-n", "1", "--", "sh", "-c", TRAP.format("INT")]
    terminal = Terminal(*command, environment=home.environment)
    terminal.read_until("hearing")

    terminal.interrupt()

    terminal.read_until("OK")
    assert terminal.close() == 7


def test_run_ends_by_ctrl_c_if_its_command_has_a_process_group_of_its_own(
    home: ConclaveHome,
) -> None:
    command = ["run", "-n", "1", "--", "timeout", "600", "sh", "-c", "echo begun; exec sleep 600"]
    terminal = Terminal(*command, environment=home.environment)
    terminal.read_until("begun")

    terminal.interrupt()

    assert terminal.close() != Exit.DONE


def test_run_hands_a_signal_on(home: ConclaveHome) -> None:
    process = home.start("run", "-n", "1", "--", "sh", "-c", TRAP.format("TERM"))
    first_lines(process, 1)

    process.send_signal(signal.SIGTERM)

    assert "OK" in process.communicate()[1]
    assert process.returncode == 7


def test_run_that_is_killed_leaves_no_cluster(home: ConclaveHome) -> None:
    process = home.start("run", "-n", "1", "--", "sh", "-c", "echo $$; exec sleep 600")
    command = int(first_lines(process, 1)[0])

    process.kill()
    os.kill(command, signal.SIGKILL)  # nobody does that for us, and it has our output
    process.communicate()


@pytest.mark.first_in_ci
@pytest.mark.parametrize(("own", "expected"), [(5, 5), (0, Exit.VOID)])
def test_run_ends_as_its_command_or_else_as_its_drill(
    home: ConclaveHome, own: int, expected: int
) -> None:
    drill = home.directory / "never.yaml"
    drill.write_text("steady: {operations_min: 1000000/s, patience: 100ms}\nsteps: [heal]\n")
    after = "until ls data/conclave/drills/*/report.json; do sleep 0.1; done >/dev/null 2>&1"

    command = f"echo mine; {after}; exit {own}"
    process = home.start("run", "-n", "1", "--drill", str(drill), "--", "sh", "-c", command)
    out, err = process.communicate(timeout=5 * DEADLINE_S)  # it also draws its report

    assert (process.returncode, out) == (expected, "mine\n"), err
    assert "never" in err
    (path,) = home.directory.glob("data/conclave/drills/*-never")
    assert load_report(path).reasons[0].startswith("never.yaml:1: the rates of 'workload' add up")


def test_command_that_exits_before_the_first_fault_is_not_tested(home: ConclaveHome) -> None:
    drill = home.directory / "late.yaml"
    drill.write_text(
        "steady: {for: 0s, operations_min: 1/s, patience: 1m}\n"
        "steps: [{pause: n1}, {sleep: 100ms}, {resume: n1}]\n"
    )

    result = home("run", "-n", "1", "--json", "--drill", str(drill), "--", "true")

    printed, _ = json.JSONDecoder().raw_decode(result.stderr)
    assert (result.returncode, printed["outcome"]) == (Exit.VOID, "void")
    assert NOTHING_TESTED in printed["reasons"]
    assert printed["command_exited_ms"] < printed["injections"][0]["at_ms"]
    assert NOTHING_TESTED in load_report(Path(printed["folder"])).reasons


@pytest.mark.parametrize(
    ("work", "code"),
    [("", Exit.VOID), pytest.param("etcdctl watch k &", Exit.DONE, marks=pytest.mark.long)],
)
def test_drill_passes_only_if_the_command_uses_the_cluster(
    home: ConclaveHome, work: str, code: Exit
) -> None:
    (home.directory / "short.yaml").write_text(SHORT_DRILL)
    wait = "until test -e data/conclave/drills/*/report.json; do sleep 0.2; done"
    options = "-n", "1", "--drill", "short.yaml", "--junit", "result.xml"

    process = home.start("run", *options, "--", "sh", "-c", f"{work} {wait}; kill $! || true")
    _, err = process.communicate(timeout=5 * DEADLINE_S)

    junit = (home.directory / "result.xml").read_text()
    assert process.returncode == code, err
    assert ("$ETCDCTL_ENDPOINTS" in junit, "<error" in junit) == (bool(code),) * 2
    assert "is not known" not in err


def test_failure_of_the_command_after_the_drill_replaces_its_verdict(home: ConclaveHome) -> None:
    (home.directory / "short.yaml").write_text(SHORT_DRILL)
    wait = "until test -e data/conclave/drills/*/report.json; do sleep 0.2; done"
    command = f"etcdctl watch k & {wait}; kill $!; exit 7"

    process = home.start("run", "-n", "1", "--drill", "short.yaml", "--", "sh", "-c", command)
    _, err = process.communicate(timeout=5 * DEADLINE_S)

    (path,) = home.directory.glob("data/conclave/drills/*-short")
    assert (process.returncode, load_report(path).exit_code) == (7, Exit.VIOLATED), err
    assert "VIOLATED  command: it failed with exit code 7" in err
    assert "exit code 7" in (path / "report.html").read_text()


@pytest.mark.first_in_ci
@pytest.mark.parametrize("service", [False, True])
def test_trace_beside_a_drill_has_only_the_command(home: ConclaveHome, service: bool) -> None:
    drill = home.directory / "short.yaml"
    wait = "{expect: {command: test -e done, timeout: 1m}}"
    drill.write_text(SHORT_DRILL.replace("resumed}", f"resumed}}, {wait}"))
    put = "until test -e resumed; do sleep 0.1; done"
    put += "; etcdctl --command-timeout=60s put mine 1 && touch done"
    options = ("--service",) if service else ()
    command = f"{put} && sleep 600" if service else put

    result = home(
        "run", "-n", "1", "--trace", "--drill", str(drill), *options, "--", "sh", "-c", command
    )

    (path,) = home.directory.glob("data/conclave/drills/*-short")
    assert result.returncode == Exit.DONE, load_report(path).reasons
    requests = re.findall(r"(?m)^[\d:.]{12}  cmd  n1  (\S+)", result.stderr)
    assert [verb for verb in requests if "connect" not in verb] == ["put"]


@pytest.mark.long
def test_run_ends_a_service_after_its_drill(home: ConclaveHome) -> None:
    drill = home.directory / "short.yaml"
    drill.write_text(SHORT_DRILL)
    command = "sh", "-c", 'etcdctl watch k & exec "$@"', "sh", sys.executable, str(ECHO), "{port}"

    process = home.start("run", "-n", "1", "--drill", str(drill), "--", *command)
    _, err = process.communicate(timeout=5 * DEADLINE_S)
    (path,) = home.directory.glob("data/conclave/drills/*-short")

    report = load_report(path)
    (service,) = report.services
    assert process.returncode == report.exit_code == Exit.DONE, err
    assert (service.name, service.outcome, service.probes > 0) == ("cmd", "passed", True)


@pytest.mark.parametrize(
    "options",
    [
        ("--drill", "ring-partition"),
        ("--service",),
        ("--drill", "leader-kill", "--probe", "ftp://127.0.0.1/"),
        ("--drill", "leader-kill", "--probe", " "),
        ("--budget", "unavailable_max=1s"),
        ("--drill", "leader-kill", "--budget", "unavailable_max=1s"),
        ("--drill", "leader-kill", "--probe", "tcp://127.0.0.1:1", "--budget", "unavailable=1s"),
        ("--drill", "leader-kill", "--probe", "tcp://127.0.0.1:1", "--budget", "p99_max=fast"),
    ],
)
def test_run_refuses_what_cannot_work_before_it_starts_a_cluster(
    home: ConclaveHome, options: tuple[str, ...]
) -> None:
    assert home("run", *options, "--", "true").returncode == Exit.USAGE
    assert not (home.runtime / "conclave").exists()


def test_run_with_a_name_keeps_that_clusters_data(home: ConclaveHome) -> None:
    named = ("run", "-c", "kept", "-n", "1", "--ports", str(free_block(1)), "--")
    first = home(*named, "etcdctl", "put", "k", "v")
    second = home(*named, "etcdctl", "get", "k", "--print-value-only")

    assert (first.stdout, second.stdout) == ("OK\n", "v\n"), first.stderr + second.stderr


def test_run_leaves_a_cluster_alone_that_ran_before(home: ConclaveHome) -> None:
    home.done("up", "1", "-c", "mine")

    assert home.done("-c", "mine", "run", "-n", "1", "--", "etcdctl", "put", "k", "v") == "OK\n"
    assert re.match("mine  .*  READY", home.done("status", "-c", "mine"))
    home.done("down", "-c", "mine")


def test_budget_of_a_service_is_written_as_in_a_drill_file() -> None:
    found = budget_of(["unavailable_max=1s", "failed_max=1%", "p99_max=200ms"])

    assert found == {"unavailable_max_ms": 1_000, "failed_max": 0.01, "p99_max_ms": 200}
