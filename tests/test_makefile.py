"""`make help` describes each target, and the Makefile's lines are short."""

from __future__ import annotations

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[1]


def make(*arguments: str) -> list[str]:
    return subprocess.check_output(["make", *arguments], cwd=ROOT, text=True).splitlines()


def test_help_describes_each_target_once() -> None:
    database = make("--dry-run", "--print-data-base", "help")
    (targets,) = (line.split()[1:] for line in database if line.startswith(".PHONY:"))

    rows = [line.split(maxsplit=1) for line in make("help") if line.startswith(" ")]

    assert sorted(name for name, _description in rows) == sorted(targets)


def test_default_target_starts_a_cluster() -> None:
    assert make("--dry-run") == make("--dry-run", "up")


def test_lines_have_at_most_100_characters() -> None:
    lines = (ROOT / "Makefile").read_text().expandtabs().splitlines()

    assert [line for line in (*lines, *make("help")) if len(line) > 100] == []
