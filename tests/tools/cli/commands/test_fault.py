"""Commands for faults against a management socket: what they print."""

from __future__ import annotations

from typing import Any

from conclave.cluster.model.document import FaultDocument, faults_document
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.terminal.view.fault_view import fault_lines, faults_by_node
from tests.support.command import RunConclave, document_of
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document


def fault(number: int, target: str, text: str = "blocked", **facts: Any) -> FaultDocument:
    """A fault in force, with some facts replaced."""
    made: FaultDocument = {
        "id": number,
        "kind": "link",
        "target": target,
        "text": text,
        "since_ms": 250_000.0,
        "ends_ms": None,
        "hits": 0,
    }
    return {**made, **facts}  # type: ignore[typeddict-item]


def changed(selector: str, *faults: FaultDocument, **facts: Any) -> dict[str, Any]:
    """The answer of the supervisor."""
    made = {"selector": selector, "resolved": ["n1"], "faults": list(faults), "ms": 1.2}
    return made | facts


def test_link_command_leaves_out_options_without_a_value(
    run: RunConclave, server: ManagementServer
) -> None:
    server.verbs["link"] = lambda _: changed("all")

    run("link", "all", "--profile", "wan")

    assert server.calls[-1][1] == {"ways": ["all"], "profile": "wan", "blocked": False}


def test_fault_command_prints_equal_faults_on_one_line(
    run: RunConclave, server: ManagementServer
) -> None:
    faults = [fault(3, "n1:n2"), fault(4, "n2:n1"), fault(5, "n1:n3"), fault(9, "n2:n3", "loss 5%")]
    server.verbs["partition"] = lambda _: changed("n1", *faults, warning="nobody can lead")

    result = run("partition", "n1")

    assert result.stdout == (
        "partition n1 → n1 (1 ms)\n  blocked: n1:n2 n2:n1 n1:n3 (#3 to #5)\n  loss 5%: n2:n3 (#9)\n"
    )
    assert result.stderr == "warning: nobody can lead\n"
    assert document_of(run("partition", "n1", "--json")) == {
        "schema": "conclave/partition.v1",
        **changed("n1", *faults, warning="nobody can lead"),
    }


def test_fault_command_shortens_long_lists(run: RunConclave, server: ManagementServer) -> None:
    ways = [fault(2 * number, f"n{number}:n9") for number in range(1, 12)]
    server.verbs["link"] = lambda _: changed("all", *ways)

    line = run("link", "all", "--block").stdout.splitlines()[1]

    assert line.endswith("n8:n9 and 3 more (#2 #4 #6 #8 #10 #12 #14 #16 and 3 more)")


def test_heal_says_that_the_faults_are_removed(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["heal"] = lambda _: changed("all", fault(3, "n1:n2"))

    assert run("heal").stdout.splitlines()[1:] == ["  removed blocked: n1:n2 (#3)"]


def test_heal_of_nothing_succeeds(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["heal"] = lambda _: changed("all", resolved=[])

    result = run("heal")

    assert result.exit_code == Exit.DONE
    assert result.stdout == "heal all → no node (1 ms)\n  no faults\n"


def test_faults_command_lists_them(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["faults"] = lambda _: faults_document(
        [fault(3, "n1:n2", hits=7, ends_ms=262_000.0)], 252_000.0
    )

    assert run("faults").stdout.splitlines()[1].split() == (
        ["3", "link", "n1:n2", "blocked", "2s", "10s", "7"]
    )
    assert document_of(run("faults", "--json"))["faults"][0]["hits"] == 7


def test_failpoint_ls_needs_no_cluster(run: RunConclave) -> None:
    points = document_of(run("failpoint", "ls", "--json"))["points"]

    assert len(points) >= 30
    assert "raft.before-save" in run("failpoint", "ls").stdout


def test_fault_lines_say_when_there_is_nothing() -> None:
    assert fault_lines([], 1.0) == ["no active faults"]


def test_status_column_tells_faults_where_they_are_made() -> None:
    status = status_document(
        faults=[
            fault(1, "n1:n2"),
            fault(2, "n1:n3"),
            fault(3, "n2:n1", ends_ms=262_000.0),
            fault(4, "client:n3"),
            fault(5, "n3", "cpu 20%", kind="cpu"),
            fault(6, "lockd:n1", "delay 5ms"),
            fault(7, "lockd", "cpu 20%", kind="cpu"),
        ]
    )

    assert faults_by_node(status) == {
        "n1": ["→n2 →n3 blocked", "lockd→ delay 5ms"],
        "n2": ["→n1 blocked (10s left)"],
        "n3": ["client→ blocked", "cpu 20%"],
        "lockd": ["cpu 20%"],
    }
