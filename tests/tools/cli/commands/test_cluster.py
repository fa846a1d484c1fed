"""up, down, ls and rm: idempotence, conflicts, and asking before data goes."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from conclave.cluster.host.places import runtime_root
from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave, document_of
from tests.support.management_server import ManagementServer
from tests.support.status_document import node_document, status_document


def stopped_cluster(home: Path) -> Path:
    """A cluster that has run and is stopped."""
    directory = home / "data" / "conclave" / "default"
    with ManagementServer(directory, status_document(node_document("n1"))):
        pass
    return directory


def test_ls_shows_a_running_cluster(run: RunConclave, server: ManagementServer) -> None:
    result = run("ls", "--json")

    (row,) = document_of(result)["clusters"]
    assert (row["name"], row["state"], row["health"], row["nodes"], row["leader"]) == (
        "default",
        "running",
        "READY",
        3,
        "n2",
    )
    assert row["directory"] == str(server.directory)
    assert run("ls").stdout.splitlines()[1].startswith("default  running  healthy  3      n2 ")


def test_ls_tells_a_stopped_cluster_from_a_stale_one(run: RunConclave, home: Path) -> None:
    with ManagementServer(home / "data" / "conclave" / "default", status_document()) as server:
        pass

    for state in ("stale", "stopped"):
        (row,) = document_of(run("ls", "--json"))["clusters"]
        assert (row["state"], row["leader"], row["supervisor_pid"]) == (state, None, None)
        shutil.rmtree(server.runtime, ignore_errors=True)  # `conclave down` removes it


def test_refused_start_leaves_no_stale_cluster(run: RunConclave, home: Path) -> None:
    """A full disk takes the empty runtime directory, and no files."""
    stopped_cluster(home)
    (runtime_root() / "default" / "cluster.json").unlink()

    assert document_of(run("ls", "--json"))["clusters"][0]["state"] == "stopped"


def test_folder_in_the_place_of_a_file_is_no_defect(run: RunConclave, home: Path) -> None:
    events = stopped_cluster(home) / "events.jsonl"
    events.mkdir()

    assert run("events").stderr.startswith(f"error: cannot use {events}: Is a directory\n")


def test_status_tells_a_killed_supervisor(run: RunConclave, home: Path) -> None:
    stopped_cluster(home)  # with its socket left behind

    cause = "cause: the supervisor exited without a message, possibly after kill -9"
    assert cause in run("status").stderr


def test_up_on_a_running_cluster_succeeds(run: RunConclave, server: ManagementServer) -> None:
    result = run("up")

    assert result.exit_code == Exit.DONE, result.stderr
    assert result.stdout.startswith("Already up, 3 nodes")
    document = document_of(run("up", "--json"))
    assert document["already_up"] is True
    assert document["endpoints"] == server.status["endpoints"]


def test_up_on_a_running_cluster_names_a_node_that_is_down(
    run: RunConclave, server: ManagementServer
) -> None:
    reason = {"member": "n3", "code": "down", "text": "n3 is down (exited)", "hint": "start it"}
    server.status["health"] |= {"state": "degraded", "reasons": [reason]}

    head, *lines = run("up").stdout.splitlines()

    assert head.startswith("Already up, 3 nodes (n3 down), data ")
    assert lines[:2] == ["  n3 is down (exited)", "  try: start it"]


@pytest.mark.parametrize("words", [["up", "--data", ""], ["up", "--from-snapshot", ""]])
def test_empty_path_is_not_the_working_directory(run: RunConclave, words: list[str]) -> None:
    """As from `--data "$FOLDER"` without such a variable."""
    refused = run(*words)

    assert refused.exit_code == Exit.USAGE
    assert f"invalid value for '{words[1]}': the path is empty" in refused.stderr


def test_without_clusters(run: RunConclave) -> None:
    assert run("ls").stdout == "no clusters; try: conclave up\n"
    assert document_of(run("down", "--json"))["already_down"] == ["default"]
    assert run("rm").stdout == "cluster default not found\n"


@pytest.mark.parametrize("arguments", [["rm"], ["down", "--wipe"]])
def test_deleting_needs_yes_without_a_terminal(
    run: RunConclave, home: Path, arguments: list[str]
) -> None:
    directory = stopped_cluster(home)

    refused = run(*arguments)

    assert refused.exit_code == Exit.USAGE
    assert "--yes" in refused.stderr
    assert directory.exists()
    assert run(*arguments, "--yes").exit_code == Exit.DONE
    assert not directory.exists()


def test_rm_of_a_node_names_the_command_for_nodes(run: RunConclave) -> None:
    result = run("rm", "n2")

    assert (result.exit_code, result.stdout) == (Exit.DONE, "cluster n2 not found\n")
    assert "conclave remove n2" in result.stderr


def test_down_of_a_node_names_the_command_for_nodes(run: RunConclave) -> None:
    result = run("down", "n2")

    assert result.exit_code == Exit.USAGE
    assert "conclave stop n2" in result.stderr
