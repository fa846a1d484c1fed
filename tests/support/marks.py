"""A pytest plug-in that keeps the marks of tests true.

e2e      The test starts a cluster, a server or a container. A fixture that does so requests the
         fixture `clusters`, which gives the mark to all its tests. A test that starts one without
         the mark fails.
smoke    One of the few tests with the mark `e2e` that `make test` runs.
slow     The test needs seconds of CPU time, but no cluster. Each test of Hypothesis gets the mark.
quiet    The test needs a CPU of its own.
first_in_ci
         Only the first set of the test's parameters runs in CI. The others get the mark `long`.

A test's own file sets `smoke` and `quiet`, so that a run can skip the import of other files.

An `e2e` test also fails if it runs a container without the mark `needs_containers`, or a program
of Kubernetes without the mark `needs_kubernetes`.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Generator
from functools import cache
from pathlib import Path
from typing import Any

import pytest

STARTS_CLUSTER = re.compile(
    r"""
      start\.py\ conclave\.cluster(\.client\.fork_server)?(\ |$)
    | -m\ tests\.support\.cluster_daemon
    | (-m\ conclave\.tools\.cli|/conclave)\ (up|run|drill\ (run|service|chaos)|kube\ up)\b
    | (-m\ conclave\.tools\.etcd|/(conclave-)?etcd)\ .*--data-dir
    | \bpodman\ (run|create|build)\b
    """,
    re.VERBOSE,
)
"""Matches a command line."""
NEEDS = {
    "needs_containers": re.compile(r"\bpodman (run|create|build)\b"),
    "needs_kubernetes": re.compile(r"^(\S*/)?(kubectl|helm|kube-[a-z-]+)( |$)"),
}
"""The command lines that require each mark."""
ALL_E2E = re.compile(rb"^pytestmark = \[?\s*pytest\.mark\.e2e\b", re.MULTILINE)
"""Matches a file whose tests all have the mark `e2e`."""

_started: list[str] = []
_needed: dict[str, str] = {}


@pytest.fixture(scope="session")
def clusters() -> None:
    """Request this from a fixture that starts clusters."""


def pytest_configure() -> None:
    sys.addaudithook(_note_cluster)


def _note_cluster(event: str, details: tuple[Any, ...]) -> None:
    if event in ("subprocess.Popen", "os.posix_spawn"):
        line = " ".join(map(os.fsdecode, details[1]))
        if STARTS_CLUSTER.search(line) and "--help" not in line:
            _started.append(line)
        _needed.update({mark: line for mark, pattern in NEEDS.items() if pattern.search(line)})


@cache
def _sets(file: Path, mark: str) -> bool:
    return f"mark.{mark}".encode() in file.read_bytes()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """None leaves the decision to pytest's other rules."""
    if not collection_path.match("test_*.py"):
        return None
    if config.option.markexpr == "quiet":
        return not _sets(collection_path, "quiet") or None
    if config.getoption("group", None) == ["quick"] and not _sets(collection_path, "smoke"):
        return bool(ALL_E2E.search(collection_path.read_bytes())) or None
    return None


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if "clusters" in getattr(item, "fixturenames", ()):
            item.add_marker("e2e")
        if item.get_closest_marker("first_in_ci") and any(item.callspec.indices.values()):
            item.add_marker("long")
        if getattr(getattr(item, "obj", None), "is_hypothesis_test", False):
            item.add_marker("slow")
        for name in ("smoke", "quiet"):
            if item.get_closest_marker(name) and not _sets(item.path, name):
                raise pytest.UsageError(
                    f"{item.nodeid}: write `pytest.mark.{name}` in its own file"
                )
        for mark in list(item.iter_markers("needs_kubernetes")):
            if missing := ", ".join(mark.kwargs.get("missing", ())):
                item.add_marker(pytest.mark.skip(f"needs {missing} on PATH or in KUBE_BIN"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if _started and report.passed and not item.get_closest_marker("e2e"):
        report.outcome = "failed"
        report.longrepr = (
            f"This test starts a cluster: {_started[0]}\n"
            "Let its fixture request `clusters`, or give it the mark `e2e`."
        )
    for mark, line in _needed.items():
        if report.passed and item.get_closest_marker("e2e") and not item.get_closest_marker(mark):
            report.outcome = "failed"
            report.longrepr = f"This test runs: {line}\nGive it the mark `{mark}`."
    _started.clear()
    _needed.clear()
    return report
