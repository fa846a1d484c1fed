"""status, health, wait and env against a management socket: requests, output and exit codes."""

from __future__ import annotations

import json
import re

import pytest

from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.terminal.view.status_view import COLUMNS
from tests.support.command import RunConclave, document_of
from tests.support.management_server import ManagementServer, raising
from tests.support.status_document import health_document


def test_status_of_a_ready_cluster(run: RunConclave, server: ManagementServer) -> None:
    result = run("status")

    assert result.exit_code == Exit.DONE
    assert result.stdout.startswith("default  healthy, tolerates 1 failure  READY  leader n2")
    assert result.stderr == ""


def test_help_of_status_explains_the_columns(run: RunConclave) -> None:
    plain = {"NODE", "PID", "UPTIME", "RESTARTS"}
    heads = {title.partition(" p50")[0] for title, _ in COLUMNS} - plain

    rows = re.findall(r"^  ([A-Z].*?)  ", run("status", "--help").stdout, re.MULTILINE)

    assert {head for row in rows for head in row.split(", ")} == heads


def test_status_json_is_the_document(run: RunConclave, server: ManagementServer) -> None:
    assert document_of(run("status", "--json")) == server.status


@pytest.mark.parametrize(
    ("state", "text"), [("DEGRADED", "NOT SERVING"), ("STARTING", "STARTING"), ("DOWN", "DOWN")]
)
def test_status_of_an_unready_cluster_exits_6(
    run: RunConclave, server: ManagementServer, state: str, text: str
) -> None:
    server.status["state"] = state

    for arguments, shown in ((["status"], text), (["status", "--json"], state)):
        result = run(*arguments)

        assert result.exit_code == Exit.DEGRADED
        assert shown in result.stdout


def test_status_without_a_quorum_says_unavailable(
    run: RunConclave, server: ManagementServer
) -> None:
    server.status |= {"state": "DEGRADED", "health": health_document(leader=None)}

    printed = run("status").stdout

    assert printed.startswith("default  unavailable  NOT SERVING")
    assert "degraded" not in printed.splitlines()[0].lower()


@pytest.mark.parametrize(
    ("health", "code", "printed"),
    [
        (health_document(5), 0, "default  healthy, tolerates 2 failures\n"),
        (
            health_document(n3={"behind_ms": 4_000}),
            5,
            "default  degraded, tolerates no failures\n  n3 is 4.0 s behind the leader's log\n",
        ),
        (health_document(leader=None), 6, "default  unavailable\n  no leader is available\n"),
    ],
)
def test_health_prints_a_line_and_the_reasons(
    run: RunConclave, server: ManagementServer, health: HealthDocument, code: int, printed: str
) -> None:
    server.verbs["health"] = lambda _: health

    text, quiet, document = run("health"), run("health", "-q"), run("health", "--json")

    assert [each.exit_code for each in (text, quiet, document)] == [code] * 3
    assert (text.stdout, quiet.stdout, json.loads(document.stdout)) == (printed, "", health)


@pytest.mark.parametrize("arguments", [["status"], ["kill", "n1"], ["metrics"], ["env"]])
def test_command_without_a_cluster_exits_3(run: RunConclave, arguments: list[str]) -> None:
    result = run(*arguments)

    assert result.exit_code == Exit.NOT_RUNNING
    assert "cluster 'default' is not running" in result.stderr
    assert "try: conclave up" in result.stderr


def test_wait_joins_the_words_of_its_condition(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["wait"] = lambda given: {"condition": given["condition"], "waited_ms": 5.0}

    result = run("wait", "node", "n2=paused", "--timeout", "2s", "--for", "100ms")

    assert result.stdout == "node n2=paused (5 ms)\n"
    method, given = server.calls[-1]
    assert method == "wait"
    assert given == {"condition": "node n2=paused", "timeout_ms": 2000, "for_ms": 100}


def test_wait_that_times_out_exits_4(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["wait"] = raising(WaitTimeout("no leader within 1s"))

    assert run("wait", "leader").exit_code == Exit.TIMED_OUT


@pytest.mark.parametrize(
    ("shell", "line"),
    [
        ("sh", "export ETCDCTL_ENDPOINTS=127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379"),
        ("fish", "set -gx ETCDCTL_ENDPOINTS 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379;"),
        ("csh", "setenv ETCDCTL_ENDPOINTS 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379;"),
        ("env-file", "ETCDCTL_ENDPOINTS=127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379"),
    ],
)
def test_env_in_the_syntax_of_the_shell(
    run: RunConclave, server: ManagementServer, shell: str, line: str
) -> None:
    lines = run("env", "--shell", shell).stdout.splitlines()

    assert line in lines
    assert any(str(server.runtime / "ctl.sock") in text for text in lines)


def test_env_for_a_container_has_the_addresses_that_work_there(
    run: RunConclave, server: ManagementServer
) -> None:
    endpoints = ["172.17.0.1:2379", "172.17.0.1:22379"]
    reach = {"listen": ["127.0.0.1", "172.17.0.1"], "endpoints": endpoints, "open_to": "users"}
    server.status["reach"] = reach | {"advertise": ""}  # type: ignore[typeddict-item]

    lines = run("env", "--for", "container").stdout.splitlines()

    assert lines[0] == "export ETCDCTL_ENDPOINTS=172.17.0.1:2379,172.17.0.1:22379"
    assert "export CONCLAVE_ENDPOINT_URLS=http://172.17.0.1:2379,http://172.17.0.1:22379" in lines


def test_env_for_a_container_without_a_way_there_leads_nowhere(
    run: RunConclave, server: ManagementServer
) -> None:
    result = run("env", "--for", "container")

    assert result.exit_code == Exit.CONFLICT
    assert "--listen containers" in result.stderr
    assert result.stdout.splitlines()[-1] == "false"


def test_env_unset_needs_no_cluster(run: RunConclave) -> None:
    result = run("env", "--unset")

    assert result.exit_code == Exit.DONE
    assert "unset ETCDCTL_ENDPOINTS" in result.stdout.splitlines()
    assert "unset CONCLAVE_ENDPOINT_URLS" in result.stdout.splitlines()
