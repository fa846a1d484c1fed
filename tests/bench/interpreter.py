"""Runs a measurement on a Python that was built with profile-guided optimisation.

    python -m tests.bench.interpreter MODULE [ARGUMENT...]

Such a Python is up to twice as fast. If this one was built without, it searches PATH and /usr/bin
for another one of the same minor version, and gives it the packages of this environment. Every
process of the measurement then runs on that Python. If there is none, the module runs on this one.
"""

from __future__ import annotations

import json
import os
import platform
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Final, NamedTuple

_LEND: Final = "import site; site.addsitedir({!r})\n"
"""A line of a .pth file that adds a folder. Unlike a plain path, it reads its .pth files too."""


class Interpreter(NamedTuple):
    """A Python, and how it was built."""

    program: str
    version: str
    abi: str
    """The ABI tag. Pythons with the same tag can load the same extension modules."""
    optimised: bool
    """Whether it was built with profile-guided optimisation."""

    def __str__(self) -> str:
        """Return one line for people."""
        if self.optimised:
            return f"Python {self.version} with profile-guided optimisation"
        return (
            f"Python {self.version} without profile-guided optimisation: conclave may take twice"
            " as long"
        )


def this_interpreter() -> Interpreter:
    """Return the running Python.

    Python's build applies the profile with `--enable-optimizations`. Debian and conda apply it in
    their own build scripts instead, and leave PGO_PROF_USE_FLAG empty.
    """
    abi, arguments, flag = sysconfig.get_config_vars("SOABI", "CONFIG_ARGS", "PGO_PROF_USE_FLAG")
    optimised = "--enable-optimizations" in str(arguments) or not str(flag).strip()
    return Interpreter(sys.executable, platform.python_version(), str(abi), optimised)


def find_optimised(abi: str, folders: list[str]) -> Interpreter | None:
    """Return the first optimised Python of these folders that can load our extension modules."""
    name = f"python3.{sys.version_info.minor}"
    for program in filter(None, (shutil.which(name, path=folder) for folder in folders)):
        command = [program, "-I", __file__]
        try:
            ran = subprocess.run(command, capture_output=True, timeout=10.0, check=True)
        except (OSError, subprocess.SubprocessError):
            continue  # such as a launcher for a version that is not installed
        found = Interpreter(*json.loads(ran.stdout))
        if found.optimised and found.abi == abi:
            return found
    return None


def lend_packages(program: str, folder: Path) -> str:
    """Make a virtual environment of another Python with the packages of this one.

    Returns:
        The Python of that environment.
    """
    subprocess.run([program, "-m", "venv", "--clear", "--without-pip", folder], check=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    (packages / "lent.pth").write_text(_LEND.format(sysconfig.get_path("purelib")))
    return str(folder / "bin" / "python")


def main(arguments: list[str]) -> None:
    """Replace this process by the measurement. Without arguments, describe this Python as JSON."""
    python = this_interpreter()
    if not arguments:
        print(json.dumps(python))
        return
    program = python.program
    if not python.optimised:
        found = find_optimised(python.abi, [*os.get_exec_path(), "/usr/bin"])
        if found is not None:
            program = lend_packages(found.program, Path(sys.prefix) / "optimised")
    os.execv(program, [program, "-m", *arguments])


if __name__ == "__main__":
    main(sys.argv[1:])
