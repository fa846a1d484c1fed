"""A test that hangs ends as a failure, wherever and however often it hangs."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

HANGS = """
from threading import Event

import pytest


@pytest.fixture
def endless_clean_up():
    yield
    Event().wait()


def test_hangs(endless_clean_up):
    try:
        Event().wait()
    finally:
        Event().wait()
"""


def test_hang_ends_in_each_phase_and_is_named_at_once(tmp_path: Path) -> None:
    (tmp_path / "test_hangs.py").write_text(HANGS)
    options = ["-p", "tests.support.time_limit", "--timeout=2", "-n1", "--no-summary"]

    ended = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *options, tmp_path],
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        timeout=240,
    )

    assert ended.returncode == 1
    assert "\nfailed: " in ended.stdout
