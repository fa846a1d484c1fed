"""Finds the CPythons of this machine, and installs those of conda-forge."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.install.environment import INSTALL_S, run

CONDAS = ("micromamba", "mamba", "conda")
PROBE = """
import ensurepip, platform, venv
print(platform.python_implementation(), platform.python_version())
"""


@dataclass(frozen=True)
class Interpreter:
    """A CPython that can make virtual environments."""

    path: Path
    version: str


def find_interpreter(version: str) -> Interpreter | None:
    """The first usable CPython of a version such as 3.13."""
    for path in candidates(version):
        if path.exists():
            # A shim of pyenv exists for versions that are not chosen, too, and fails.
            probe = subprocess.run([path, "-I", "-c", PROBE], capture_output=True, text=True)
            implementation, _, full = probe.stdout.strip().partition(" ")
            if implementation == "CPython" and full.startswith(f"{version}."):
                return Interpreter(path, full)
    return None


def candidates(version: str) -> Iterator[Path]:
    """Where it may be: beside the one that runs this, on PATH, below pyenv."""
    program = f"python{version}"
    yield Path(sys.base_prefix, "bin", program)
    for folder in os.get_exec_path():
        yield Path(folder, program)
    pyenv = Path(os.environ.get("PYENV_ROOT") or Path.home() / ".pyenv")
    yield from sorted(pyenv.glob(f"versions/{version}.*/bin/{program}"), reverse=True)


def find_conda() -> str | None:
    """A program that installs packages of conda-forge."""
    return next(filter(None, map(shutil.which, CONDAS)), None)


def install_from_conda_forge(conda: str, version: str, prefix: Path) -> Path:
    """Install a CPython that is built against an old libc, and so lacks some of `os` and `fcntl`.

    Raises:
        Failed: with what conda printed.
    """
    create = (conda, "create", "--quiet", "--yes", "--prefix", prefix)
    channel = ("--override-channels", "--channel", "conda-forge")
    run([*create, *channel, f"python={version}"], timeout_s=INSTALL_S)
    return prefix / "bin" / "python"
