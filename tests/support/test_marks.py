"""The rules of the suite itself: its marks, and skips in CI."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

SUITE = """
import subprocess

import pytest


def start():
    subprocess.run(["true", "-m", "conclave.tools.cli", "up"])


@pytest.fixture
def cluster(clusters):
    start()


def test_cluster_of_fixture(cluster):
    pass


def test_cluster_without_mark():
    start()


@pytest.fixture(params=["own", "etcd"])
def engine():
    pass


@pytest.mark.first_in_ci
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_variant(engine, fault):
    pass


def test_skipped():
    pytest.skip("needs a tape drive")


def test_excused():
    pytest.xfail("needs a tape drive")
"""


def run(directory: Path, *options: str) -> subprocess.CompletedProcess[str]:
    (directory / "test_it.py").write_text(SUITE)
    plugins = ["no:cacheprovider", "tests.support.marks", "tests.support.skips"]
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-v", *(f"-p{x}" for x in plugins), *options, directory],
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},  # they are slow to load
        capture_output=True,
        text=True,
    )


def test_cluster_needs_the_mark_which_its_fixture_gives(tmp_path: Path) -> None:
    output = run(tmp_path).stdout

    assert "test_cluster_of_fixture PASSED" in output
    assert "test_cluster_without_mark FAILED" in output


def test_variants_after_the_first_are_long(tmp_path: Path) -> None:
    output = run(tmp_path, "-k", "test_variant", "-m", "not long").stdout

    assert re.findall(r"test_variant\[(\S+)\]", output) == ["own-kill"]


def test_run_of_the_quiet_tests_imports_only_their_files(tmp_path: Path) -> None:
    (tmp_path / "test_own.py").write_text("import pytest\n@pytest.mark.quiet\ndef test_a(): pass")
    (tmp_path / "test_other.py").write_text("raise ImportError")

    ended = run(tmp_path, "-m", "quiet")

    assert (ended.returncode, "test_a PASSED" in ended.stdout) == (0, True)


def test_quiet_mark_from_another_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "common.py").write_text("import pytest\nalone = pytest.mark.quiet")
    (tmp_path / "test_other.py").write_text("from common import alone\n@alone\ndef test_a(): pass")

    ended = run(tmp_path, "-m", "not quiet")

    assert ended.returncode == pytest.ExitCode.USAGE_ERROR
    assert "in its own file" in ended.stderr


@pytest.mark.parametrize(
    ("name", "listed", "exit_code"),
    [
        ("test_skipped", "a tape drive", 0),
        ("test_skipped", "a printer", 1),
        ("test_excused", "a tape drive", 0),
        ("test_excused", "a printer", 1),
    ],
)
def test_skip_fails_the_run_unless_it_is_listed(
    tmp_path: Path, name: str, listed: str, exit_code: int
) -> None:
    (tmp_path / "skips").write_text(f"# reasons\n\n{listed}\n")

    ended = run(tmp_path, "-k", name, f"--allowed-skips={tmp_path / 'skips'}")

    assert ended.returncode == exit_code
    assert ("needs a tape drive" in ended.stdout.partition("skips that")[2]) == bool(exit_code)
