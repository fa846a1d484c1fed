"""Tab completion: the words that a shell gets, and the scripts that install it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from conclave.cluster.host.places import write_json
from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave, document_of
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document


def offered(*words: str, environment: dict[str, str] | None = None) -> list[str]:
    """What bash would be offered after `conclave WORDS`, the last word being unfinished."""
    line = ["conclave", *words]
    done = subprocess.run(
        [sys.executable, "-m", "conclave.tools.cli"],
        env=os.environ
        | {
            "_CONCLAVE_COMPLETE": "bash_complete",
            "COMP_WORDS": " ".join(line),
            "COMP_CWORD": str(len(line) - 1),
        }
        | (environment or {}),
        cwd=Path(__file__).parents[4],
        capture_output=True,
        text=True,
        check=True,
    )
    return [text.partition(",")[2] for text in done.stdout.splitlines() if text]


def write_cluster(directory: Path, service: str) -> None:
    """The files of a cluster with two nodes and a service, as far as completion reads them."""
    for name in ("n1", "n2"):
        (directory / name).mkdir(parents=True)
        (directory / name / "log").touch()
    rows = [{"settings": {"name": service}, "port": 1}]
    write_json(directory / "services.json", {"services": rows})


def test_complete_clusters_and_nodes_without_a_daemon(home: Path) -> None:
    directory = home / "data" / "conclave" / "demo"
    with ManagementServer(directory, status_document(), name="demo"):
        write_cluster(directory, "nginx")

    assert offered("status", "-c", "d") == ["demo"]
    assert offered("kill", "n") == ["n1", "n2", "nginx"]
    assert offered("-c", "demo", "kill", "n") == ["n1", "n2", "nginx"]
    assert offered("service", "rm", "n") == ["nginx"]
    assert offered("kill", "-c", "other", "n") == []
    assert offered("kill", "n", environment={"CONCLAVE_CLUSTER": "other"}) == []


def test_complete_reports(home: Path) -> None:
    for name in ("20260131-092107-leader-kill", "20260201-092107-leader-kill"):
        (home / "data" / "conclave" / "drills" / name).mkdir(parents=True)
        (home / "data" / "conclave" / "drills" / name / "report.json").touch()

    assert offered("drill", "report", "lead") == ["leader-kill"]
    assert offered("drill", "compare", "leader-kill", "2026020") == ["20260201-092107-leader-kill"]


def test_completion_takes_the_shell_of_the_user(
    run: RunConclave, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SHELL", "/usr/bin/fish")
    assert document_of(run("completion", "--json"))["shell"] == "fish"

    monkeypatch.setenv("SHELL", "/bin/tcsh")
    refused = run("completion")
    assert refused.exit_code == Exit.USAGE
    assert "SHELL is tcsh" in refused.stderr


def test_complete_words(home: Path) -> None:
    directory = home / "data" / "conclave" / "demo"
    with ManagementServer(directory, status_document(), name="demo"):
        write_cluster(directory, "lockd")
    expected = {
        "st": ["status", "start", "stop"],
        "kill lea": ["leader", "learners"],
        "pause !lea": ["!leader", "!learners"],
        "link n1-": ["n1-n2", "n1-lockd", "n1-client"],
        "link client:n": ["client:n1", "client:n2"],
        "link lockd-": ["lockd-n1", "lockd-n2"],
        "heal n1": ["n1", "n1:", "n1-"],
        "partition ri": ["ring"],
        "partition n1/min": ["n1/minority"],
        "failpoint raft.before-sa": ["raft.before-save="],
        "failpoint raft.before-save=p": ["raft.before-save=panic"],
        "drill run leader-k": ["leader-kill"],
        "wait con": ["converged"],
        "events --type leader.": ["leader.elected", "leader.lost"],
    }

    assert {line: offered(*line.split()) for line in expected} == expected


@pytest.mark.parametrize(
    ("shell", "place"),
    [
        ("bash", "data/bash-completion/completions/conclave"),
        ("zsh", "data/zsh/site-functions/_conclave"),
        ("fish", "config/fish/completions/conclave.fish"),
    ],
)
def test_completion_installs_where_the_shell_looks(
    run: RunConclave, home: Path, shell: str, place: str
) -> None:
    result = run("completion", shell, "--install", "--json")

    path = home / place
    assert document_of(result)["path"] == str(path)
    assert "_CONCLAVE_COMPLETE" in path.read_text()


def test_version_names_the_etcd_api(run: RunConclave) -> None:
    document = document_of(run("version", "--json"))

    assert document["schema"] == "conclave/version.v1"
    assert document["etcd_api"] == "3.7.1"
    assert run("--version").stdout == run("version").stdout
