"""Commands for nodes against a management socket: results and failures."""

from __future__ import annotations

from typing import Any

import pytest

from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import (
    ClusterError,
    Conflict,
    Degraded,
    NoSuchNode,
    PartlyDone,
    StartFailed,
    WaitTimeout,
)
from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave, document_of, error_of
from tests.support.management_server import ManagementServer, raising


def affected(selector: str, *done: str, **facts: Any) -> Affected:
    """The answer of the supervisor."""
    answer: Affected = {
        "selector": selector,
        "resolved": list(done),
        "done": list(done),
        "unchanged": [],
        "failed": {},
        "ms": 3.4,
    }
    return {**answer, **facts}  # type: ignore[typeddict-item]


def test_node_command_prints_the_resolution(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["kill"] = lambda _: affected("leader", "n2", term=7)

    assert run("kill", "leader").stdout == "kill leader → n2 (3 ms)\n"
    assert document_of(run("kill", "leader", "--json")) == {
        "schema": "conclave/kill.v1",
        **affected("leader", "n2"),
        "term": 7,
    }


def test_node_command_with_nothing_to_do_succeeds(
    run: RunConclave, server: ManagementServer
) -> None:
    server.verbs["start"] = lambda _: affected("all", resolved=["n1", "n2"], unchanged=["n1", "n2"])

    result = run("start", "all")

    assert result.exit_code == Exit.DONE
    assert result.stdout == "start all → n1 n2 (3 ms)\n  nothing to do for n1 n2\n"


@pytest.mark.parametrize(
    ("kind", "answer", "code"),
    [
        (
            PartlyDone,
            affected("all", "n1", resolved=["n1", "n2"], failed={"n2": "held"}),
            Exit.PARTLY_DONE,
        ),
        (Conflict, affected("n2", resolved=["n2"], failed={"n2": "held"}, done=[]), Exit.CONFLICT),
    ],
)
def test_node_command_that_fails_names_the_nodes(
    run: RunConclave,
    server: ManagementServer,
    kind: type[ClusterError],
    answer: Affected,
    code: Exit,
) -> None:
    server.verbs["start"] = raising(kind("n2: held", hint="wait", data=dict(answer)))

    result = run("start", "all", "--json")

    assert result.exit_code == code
    assert document_of(result)["failed"] == {"n2": "held"}
    assert error_of(result)["data"]["failed"] == {"n2": "held"}
    assert error_of(result)["hint"] == "wait"


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (NoSuchNode("no node 'n9'", hint="conclave status"), Exit.USAGE),
        (Degraded("no quorum"), Exit.DEGRADED),
        (WaitTimeout("not in time"), Exit.TIMED_OUT),
        (StartFailed("n2 exited 1", data={"log": ["first", "last"]}), Exit.FAILED),
    ],
)
def test_error_of_the_supervisor_becomes_code_and_text(
    run: RunConclave, server: ManagementServer, error: ClusterError, code: Exit
) -> None:
    server.verbs["kill"] = raising(error)

    result = run("kill", "n9")

    assert result.exit_code == code
    assert result.stderr.startswith(f"error: {error}")
    if error.data:
        assert "  cause: last log lines:\n  cause: first\n  cause: last\n" in result.stderr


def test_transfer_prints_the_new_leader(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["transfer"] = lambda given: {
        "from": "n2",
        "to": given["to"],
        "term": 8,
        "ms": 12.0,
    }

    result = run("transfer", "n3")

    assert result.stdout == "transfer → n3 (term 8, 12 ms)\n"


def test_node_command_is_silent_when_told(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["kill"] = lambda _: affected("leader", "n2")

    assert run("kill", "leader", "-q").output == ""
    assert document_of(run("kill", "leader", "-q", "--json"))["done"] == ["n2"]


def test_remove_of_a_cluster_names_the_command_for_clusters(
    run: RunConclave, server: ManagementServer
) -> None:
    server.verbs["remove"] = raising(NoSuchNode("no node matches 'default'"))

    result = run("remove", "default")

    assert result.exit_code == Exit.USAGE
    assert "conclave rm NAME" in result.stderr
