"""Each check of `conclave doctor`, passing and failing. A failing check names a fix."""

from __future__ import annotations

import os
import resource
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from conclave.cluster.client.client import KnownCluster
from conclave.cluster.resources.ports import remember
from conclave.tools.cli import machine_check as checks
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.machine_check import Finding, Level
from tests.support.command import RunConclave, document_of, error_of
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document


@pytest.mark.parametrize(
    ("finding", "level"),
    [
        (checks.check_python((3, 11, 0)), "ok"),
        (checks.check_python((3, 10, 9)), "fail"),
        (checks.check_packages(["click>=8.1", 'pytest; extra == "test"']), "ok"),
        (checks.check_packages(["click>=8.1", "no-such-distribution>=1"]), "fail"),
        (checks.check_kernel([("pidfd_open", True)]), "ok"),
        (checks.check_kernel([("pidfd_open", False)]), "fail"),
        (checks.check_loopback(""), "ok"),
        (checks.check_loopback("the loopback interface (lo) cannot be used"), "fail"),
        (checks.check_open_files(65_536, 65_536), "ok"),
        (checks.check_open_files(resource.RLIM_INFINITY, resource.RLIM_INFINITY), "ok"),
        (checks.check_open_files(1_024, 65_536), "warn"),
        (checks.check_open_files(1_024, 1_024), "warn"),
        (checks.check_memory(4 << 30), "ok"),
        (checks.check_memory(100 << 20), "warn"),
        (checks.check_shared_memory(1 << 20), "ok"),
        (checks.check_stale([]), "ok"),
        (checks.check_stale(["old"]), "warn"),
        (checks.check_etcdctl("/usr/bin/etcdctl"), "ok"),
        (checks.check_etcdctl(None), "warn"),
        (checks.judge_sync([0.1, 0.2, 0.3]), "ok"),
        (checks.judge_sync([15.0, 20.0, 30.0]), "warn"),
    ],
)
def test_check_level_and_fix(finding: Finding, level: Level) -> None:
    assert finding.level == level
    assert bool(finding.fix) == (level != "ok")


def test_check_runtime_directory_by_length_of_socket_paths(tmp_path: Path) -> None:
    name = "n" * 32  # the longest one
    short = checks.check_runtime_directory(Path("/run/user/1000/0123456789/conclave", name))
    long = checks.check_runtime_directory(tmp_path / ("d" * 80))

    assert short.level == "ok"
    assert long.level == "fail"
    assert "the limit is 107" in long.detail


def test_check_runtime_directory_below_a_file(tmp_path: Path) -> None:
    (tmp_path / "file").touch()

    assert checks.check_runtime_directory(tmp_path / "file" / "x").level == "fail"


@pytest.mark.parametrize(
    ("supervisor", "name", "level", "detail"),
    [
        (None, "mine", "warn", "in use: {} by pid "),
        ("mine", "mine", "ok", "{} are used by this cluster"),
        ("mine", "other", "ok", "in use: {} by cluster mine; a new cluster will use other ports"),
    ],
)
def test_check_ports_names_the_user(
    supervisor: str | None, name: str, level: Level, detail: str
) -> None:
    # The process that started this one stands for a supervisor.
    mine = KnownCluster(supervisor, "running", Path(), Path(), os.getppid())
    clusters = [mine] if supervisor else []
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        port = listener.getsockname()[1]

        found = checks.check_ports([port], lambda port: checks.port_holder(port, clusters), name)

    assert found.level == level
    assert detail.format(port) in found.detail
    assert checks.check_ports([port], lambda _: "").level == "ok"


def test_check_disk_measures_and_leaves_nothing_behind(tmp_path: Path) -> None:
    room, sync = checks.check_disk(tmp_path / "not" / "yet")

    assert (room.check, sync.check) == ("disk", "disk sync")
    assert "p50" in sync.detail
    assert list(tmp_path.iterdir()) == []


def test_doctor_reports_every_check_with_json(run: RunConclave) -> None:
    result = run("doctor", "--json")

    document = document_of(result)
    assert document["schema"] == "conclave/doctor.v1"
    assert {finding["check"] for finding in document["findings"]} == {
        "python",
        "packages",
        "kernel",
        "loopback",
        "accounts",
        "namespaces",
        "open files",
        "memory",
        "shared memory",
        "runtime directory",
        "disk",
        "disk sync",
        "ports",
        "stale clusters",
        "etcdctl",
    }


def test_doctor_fails_when_something_is_unfit(
    run: RunConclave, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(checks, "PYTHON_MIN", (9, 9))

    result = run("doctor", "--json")

    assert result.exit_code == Exit.FAILED
    assert document_of(result)["fit"] is False
    assert error_of(result)["message"] == "checks failed: python"


def test_doctor_names_a_stale_cluster_with_its_fix(run: RunConclave, home: Path) -> None:
    with ManagementServer(home / "kept", status_document(), name="left"):
        pass

    result = run("doctor")

    assert "supervisor exited unexpectedly: left" in result.stdout
    assert "conclave up -c left" in result.stdout


def test_doctor_reads_what_the_next_up_will_read(run: RunConclave, home: Path) -> None:
    data = home / "cluster"
    data.mkdir()
    (data / "cluster.json").write_text("{")

    said = run("doctor", "--data", str(data))

    assert said.exit_code == Exit.FAILED
    assert "cluster.json is corrupt" in said.stdout


@pytest.mark.parametrize(
    "check",
    [
        lambda path: checks.check_disk(path)[0],
        lambda _: checks.check_shared_memory(8192),
    ],
    ids=["disk", "shared memory"],
)
def test_check_of_what_takes_nothing_names_the_reason(
    tmp_path: Path, check: Callable[[Path], Finding]
) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1024, hard))
    try:
        finding = check(tmp_path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))

    assert finding.level == "fail"
    assert "File too large" in finding.detail
    assert "limited to 1 KiB (ulimit -f)" in finding.detail
    assert finding.fix


def test_port_of_a_node_that_does_not_run_belongs_to_its_cluster(tmp_path: Path) -> None:
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))  # as supervisors reserve ports: without listening
        port = held.getsockname()[1]
        remember(tmp_path / "ports.json", [port])
        clusters = [KnownCluster("mine", "running", tmp_path, Path(), os.getpid())]

        found = checks.check_ports([port], lambda port: checks.port_holder(port, clusters))

    assert f"{port} by cluster mine" in found.detail
