"""The resources that processes use."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.drill.run.footprint import footprint, growth_lines
from tests.support.status_document import status_document


@pytest.fixture
def living() -> Iterator[subprocess.Popen[bytes]]:
    """A process without children. It ends with its input."""
    command = [sys.executable, "-c", "print(flush=True); input()"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield process
        process.communicate(b"\n")


def test_footprint_looks_at_living_processes(
    tmp_path: Path, living: subprocess.Popen[bytes]
) -> None:
    (tmp_path / "file").write_bytes(b"x" * 100_000)
    status = status_document()
    status["directory"] = str(tmp_path)
    status["supervisor"]["pid"] = living.pid
    for node in status["nodes"]:
        node["pid"] = None
    status["nodes"][0]["pid"] = living.pid

    found = footprint(status)

    assert min(found["n1_memory_bytes"], found["supervisor_memory_bytes"]) > 1 << 20
    assert "n2_memory_bytes" not in found  # it does not run
    assert found["n1_threads"] >= 1
    assert found["n1_descriptors"] >= 3
    assert found["zombies"] == 0
    assert found["disk_bytes"] >= 100_000


def test_growth_is_a_table_of_first_and_last() -> None:
    rows = growth_lines({"n1_memory_bytes": 61 << 20}, {"n1_memory_bytes": 64 << 20, "zombies": 0})

    assert rows == [["METRIC", "FIRST", "LAST"], ["n1 memory", "61M", "64M"], ["zombies", "-", "0"]]
