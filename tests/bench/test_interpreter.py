"""The search for a faster Python, and its environment."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import conclave
from tests.bench.interpreter import (
    Interpreter,
    find_optimised,
    lend_packages,
    this_interpreter,
)

NAME = f"python3.{sys.version_info.minor}"


def program(folder: Path, script: str) -> str:
    """Write a program with the name of a Python, and return its folder."""
    folder.mkdir()
    path = folder / NAME
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return str(folder)


def test_first_optimised_python_that_fits_is_found(tmp_path: Path) -> None:
    abi = this_interpreter().abi
    wanted = Interpreter("/fast", "3.11.9", abi, optimised=True)
    answers = {
        "slow": wanted._replace(optimised=False),
        "debug": wanted._replace(abi="other"),
        "fast": wanted,
        "late": wanted._replace(program="/late"),
    }
    folders = [
        str(tmp_path / "absent"),
        program(tmp_path / "broken", "exit 127"),
        *(program(tmp_path / name, f"echo '{json.dumps(one)}'") for name, one in answers.items()),
    ]

    assert find_optimised(abi, folders) == wanted
    assert find_optimised(abi, folders[:4]) is None


def test_lent_packages_are_those_of_this_python(tmp_path: Path) -> None:
    python = lend_packages(sys.executable, tmp_path / "lent")

    script = "import sys, msgspec, conclave; print(sys.prefix, conclave.__file__)"
    ran = subprocess.run([python, "-I", "-c", script], capture_output=True, text=True)

    assert ran.stdout == f"{tmp_path / 'lent'} {conclave.__file__}\n", ran.stderr
