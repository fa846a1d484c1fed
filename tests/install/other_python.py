"""Acts as a Python that this machine lacks, for the tests of the Makefile's choice.

    other_python.py FACTS PROGRAM [-I] -c CODE       runs the code, which sees the facts
    other_python.py FACTS PROGRAM [-I] -m venv DIR   creates an environment, whose pip only logs

FACTS is a dictionary with `version` and `log`. It may also have `venv` (False: as on Debian without
python3-venv), `free_threaded`, `host` and `include`.
"""

import ast
import shutil
import sys
import sysconfig
from pathlib import Path
from typing import Any


def run_code(facts: dict[str, Any], program: str, code: str) -> None:
    sysconfig.get_config_vars().update(
        CXX="g++",
        HOST_GNU_TYPE=facts.get("host", "x86_64-pc-linux-gnu"),
        Py_GIL_DISABLED=int(facts.get("free_threaded", False)),
        INCLUDEPY=facts.get("include", str(Path(facts["log"]).parent / "include")),
    )
    if not facts.get("venv", True):
        sys.modules["ensurepip"] = None
    sys.version_info = (*map(int, facts["version"].split(".")), 0)
    sys._base_executable = program
    exec(code, {})


def create_environment(facts: dict[str, Any], program: str, directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    (directory / "bin").mkdir(parents=True)
    (directory / "bin/python").symlink_to(program)
    (directory / "bin/pip").write_text(f"#!/bin/sh\necho {facts['version']} >> {facts['log']}\n")
    (directory / "bin/pip").chmod(0o755)


if __name__ == "__main__":
    _, facts, program, *_, last = sys.argv
    if "-c" in sys.argv:
        run_code(ast.literal_eval(facts), program, last)
    else:
        create_environment(ast.literal_eval(facts), program, Path(last))
