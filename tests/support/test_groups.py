"""Each test is in one group, the `make` targets run all groups, and CI prints their times."""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.groups import LONG, QUICK, SLOW_GROUPS, group_of
from tests.support.times import BUDGETS_S, summary

ROOT = Path(__file__).parents[2]
SUITE = """
import subprocess

import pytest

from tests.support.control_plane import needs


def test_quick():
    pass


@pytest.mark.smoke
def test_quick_smoke(clusters):
    pass


def test_clusters(clusters):
    pass


@pytest.mark.slow
def test_simulations():
    pass


@pytest.mark.long
@pytest.mark.smoke
def test_long(clusters):
    pass


@needs("no-such-program")
def test_kubernetes(clusters):
    raise AssertionError("it is skipped")


@pytest.mark.needs_containers
def test_containers(clusters):
    subprocess.run(["true", "podman", "run"])


def test_clusters_with_a_container(clusters):
    subprocess.run(["true", "podman", "run"])


def test_clusters_with_kubectl(clusters):
    subprocess.run(["kubectl"], executable="true")
"""
FINDS_KUBERNETES = {"SEARCH_PATH", "PLACES", "ControlPlane", "unprobed_plane"}
"""The names in `control_plane` through which a test reaches the real programs."""


def run(directory: Path, *options: str) -> dict[str, str]:
    """Return the outcome of each test of `SUITE` that these options select."""
    (directory / "test_it.py").write_text(SUITE)
    plugins = ["no:cacheprovider", *(f"tests.support.{x}" for x in ("marks", "groups", "times"))]
    ended = subprocess.run(
        [sys.executable, "-m", "pytest", "-v", *(f"-p{x}" for x in plugins), *options, directory],
        cwd=ROOT,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},  # they take seconds to load
        capture_output=True,
        text=True,
    )
    return dict(re.findall(r"::test_(\w+) ([A-Z]+) ", ended.stdout))


def groups_of_target(target: str) -> list[list[str]]:
    """Return the groups of each run of pytest that a target starts."""
    planned = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, text=True)
    return [re.findall(r"--group=(\S+)", run) for run in planned.split("/pytest ")[1:]]


def test_groups_divide_the_tests(tmp_path: Path) -> None:
    first = run(tmp_path, "--group=quick", "--group=kubernetes")
    others = run(tmp_path, "--group=clusters", "--group=containers", "--group=simulations")

    assert first == {"quick": "PASSED", "quick_smoke": "PASSED", "kubernetes": "SKIPPED"}
    assert others == {
        "clusters": "PASSED",
        "containers": "PASSED",
        "simulations": "PASSED",
        "clusters_with_a_container": "FAILED",
        "clusters_with_kubectl": "FAILED",
    }


def test_quick_run_skips_files_of_slow_tests_and_each_property_test(tmp_path: Path) -> None:
    all_e2e = "import pytest\npytestmark = pytest.mark.e2e\n"
    (tmp_path / "test_slow.py").write_text(f"{all_e2e}raise ImportError")
    (tmp_path / "test_mixed.py").write_text(f"{all_e2e}@pytest.mark.smoke\ndef test_mixed(): pass")
    (tmp_path / "test_property.py").write_text(
        "from hypothesis import given, strategies\n@given(strategies.none())\ndef test_any(x): pass"
    )

    assert run(tmp_path, "--group=quick").keys() == {"quick", "quick_smoke", "mixed"}


@pytest.mark.parametrize(
    ("path", "group"),
    [
        ("tests/docs/test_guides.py", "pages"),
        ("tests/e2e/searches/test_explore_ci.py", "searches"),
        ("tests/tools/drill/run/test_runner.py", "drills"),
        ("tests/tools/scenario/run/test_perform.py", "drills"),
        ("tests/e2e/faults/test_failover.py", "clusters"),
    ],
)
def test_needs_decide_before_the_path(path: str, group: str) -> None:
    assert group_of(path, {"e2e"}) == group
    assert group_of(path, {"e2e", "slow", "needs_kubernetes"}).startswith("kubernetes")
    assert group_of(path, {"e2e", "slow", "needs_containers"}) == "containers"
    assert group_of(path, {"e2e", "long", "needs_containers"}) == group_of(path, {"long"}) == LONG


def test_each_group_has_a_target_and_test_all_runs_each() -> None:
    quick, parallel, quiet, *long = groups_of_target("test-all")

    assert (quick, long) == ([QUICK], [[LONG], [LONG]])
    assert sorted(parallel) == sorted(quiet) == sorted(SLOW_GROUPS)
    for group in SLOW_GROUPS:
        assert groups_of_target(f"test-{group}") == [[group], [group]]


def test_file_that_finds_the_programs_of_kubernetes_says_that_it_needs_them() -> None:
    """The supervisor starts them, so the plug-in `marks` cannot see it."""
    silent = []
    for file in (ROOT / "tests").rglob("test_*.py"):
        text = file.read_text()
        if "tests.support.control_plane" not in text or file.parent.name == "languages":
            continue
        names = {
            alias.name
            for node in ast.walk(ast.parse(text))
            if isinstance(node, ast.ImportFrom) and node.module == "tests.support.control_plane"
            for alias in node.names
        }
        if names & FINDS_KUBERNETES and not names & {"needs", "NEEDS_ALL", "NEEDS_BOTH"}:
            silent.append(file)

    assert silent == []


@pytest.mark.slow
def test_times_of_several_runs_are_in_one_file(tmp_path: Path) -> None:
    file = tmp_path / "times"

    run(tmp_path, f"--times={file}", "--group=quick")
    run(tmp_path, f"--times={file}", "--group=simulations", "-pxdist.plugin", "-n1")

    counts = {tuple(line.split()[2:]) for line in list(summary(file.read_text().splitlines()))[-2:]}
    assert counts == {("2", "quick"), ("1", "simulations")}


def test_slowest_tests_include_the_time_of_their_fixtures() -> None:
    recorded = [f'["a.py::{number}", "quick", "call", 1]' for number in range(60)]
    recorded += ['["b.py::b", "pages", "setup", 7]', '["b.py::b", "pages", "call", 0.5]']

    lines = [" ".join(line.split()) for line in summary(recorded)]

    assert lines[0] == "== the 50 slowest tests, in seconds"
    assert lines[2] == "7.5 7.0 0.5 0.0 pages b.py::b"
    assert lines[53:55] == ["60.0 a.py", "7.5 b.py"]
    assert lines[57:] == [
        f"60.0 {BUDGETS_S['quick']} 60 quick",
        f"7.5 {BUDGETS_S['pages']} 1 pages",
    ]


def test_each_group_of_ci_has_a_budget_that_fails_nothing(tmp_path: Path) -> None:
    file, budget = tmp_path / "times", BUDGETS_S["drills"]
    file.write_text(f'["a", "drills", "call", {budget + 5}]\n["b", "long", "call", 1]\n')

    printed = subprocess.check_output(
        [sys.executable, "-m", "tests.support.times", file], cwd=ROOT, text=True
    )

    assert BUDGETS_S.keys() == {QUICK, *SLOW_GROUPS}
    assert [" ".join(line.split()) for line in printed.splitlines()[-2:]] == [
        f"{budget + 5}.0 {budget} 1 drills: 5 s over its budget",
        "1.0 - 1 long",
    ]
