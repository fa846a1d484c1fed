"""The page of the Python API has every public name, and examples that run."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

import conclave
from tests.generators.reference.python_api import EXAMPLES, page
from tests.support.home import at_home

PRINTED = ("50ms", "passed", "n1")


def test_page_has_every_name_of_the_package() -> None:
    text = page()

    assert [name for name in conclave._HOME if f"`{name}" not in text and name != "drill"] == []


def test_only_the_cluster_has_the_row_of_its_iteration() -> None:
    assert page().count("`for node in cluster`") == 1


@pytest.mark.e2e
@pytest.mark.parametrize(
    ("title", "printed"), list(zip(EXAMPLES, PRINTED, strict=True)), ids=PRINTED
)
def test_example_runs(title: str, printed: str, tmp_path: Path) -> None:
    with at_home(tmp_path) as home:
        command = [sys.executable, "-c", EXAMPLES[title]]
        done = subprocess.run(
            command, cwd=tmp_path, env=home.environment, capture_output=True, text=True, check=False
        )

    assert (done.returncode, done.stderr) == (0, "")
    assert printed in done.stdout
