"""A virtual environment with conclave in it, and commands that have a time limit."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

INSTALL_S = 600.0
UV = Path(sys.executable).with_name("uv")


class Failed(Exception):
    """A command failed or took too long; the text has its output."""


@dataclass(frozen=True)
class Environment:
    """A virtual environment."""

    path: Path

    def program(self, name: str) -> Path:
        """A program that is installed there."""
        return self.path / "bin" / name

    def install(self, *requirements: str | Path, constraints: Sequence[str] = ()) -> None:
        """Install the newest versions that the constraints allow, from wheels alone.

        Raises:
            Failed: with what uv printed.
        """
        listed = self.path / "constraints.txt"
        listed.write_text("\n".join(constraints))
        options = (
            "--quiet",
            "--upgrade",
            "--only-binary=:all:",
            "--python",
            self.program("python"),
        )
        install = (UV, "pip", "install", *options, "--constraint", listed)
        run([*install, *requirements], timeout_s=INSTALL_S)


def install_lowest(
    wheel: Path, python: Path, directory: Path, constraints: Sequence[str]
) -> Environment:
    """Install the versions that the constraints name.

    Raises:
        Failed: with what uv printed.
    """
    run([UV, "venv", "--quiet", "--python", python, directory], timeout_s=INSTALL_S)
    environment = Environment(directory)
    environment.install(wheel, constraints=constraints)
    return environment


def install_with_pip(wheel: Path, python: Path, directory: Path) -> Environment:
    """Install the newest versions with the extras of backups. Only plyvel is built, and always.

    Raises:
        Failed: with what pip printed.
    """
    run([python, "-m", "venv", directory], timeout_s=INSTALL_S)
    environment = Environment(directory)
    options = ("--quiet", "--no-cache-dir", "--only-binary=:all:", "--no-binary=plyvel")
    run(
        [environment.program("pip"), "install", *options, f"{wheel}[s3,azure,age]"],
        timeout_s=INSTALL_S,
    )
    return environment


def can_build_plyvel() -> bool:
    """Whether this machine has g++ and LevelDB's headers."""
    return bool(shutil.which("g++", path=os.defpath)) and Path("/usr/include/leveldb").exists()


def install_as_tool(wheel: Path, python: Path, directory: Path) -> Environment:
    """Install with `uv tool install`, which takes the newest versions.

    Raises:
        Failed: with what uv printed.
    """
    places = {"UV_TOOL_DIR": str(directory), "UV_TOOL_BIN_DIR": str(directory / "bin")}
    install = (UV, "tool", "install", "--quiet", "--no-build", "--python", python, wheel)
    run(install, timeout_s=INSTALL_S, variables=places)
    return Environment(directory / "conclave-cluster")


def variables_of_user(variables: Mapping[str, str] | None) -> dict[str, str]:
    """Our environment variables without those of the checkout's environment, and some others."""
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("CONCLAVE_", "PYTHON", "PYTEST_")) and name != "VIRTUAL_ENV"
    }
    return inherited | dict(variables or {})


def run(
    command: Sequence[str | Path],
    *,
    timeout_s: float,
    directory: Path | None = None,
    variables: Mapping[str, str] | None = None,
) -> str:
    """Run a command outside of the checkout's environment; returns what it printed.

    Raises:
        Failed: it failed or took longer than `timeout_s`.
    """
    words = " ".join(map(str, command))
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout_s,
            cwd=directory,
            env=variables_of_user(variables),
        )
    except subprocess.TimeoutExpired as error:
        raise Failed(f"{words}: no end after {timeout_s:.0f} s") from error
    if done.returncode:
        raise Failed(f"{words}: exit code {done.returncode}\n{done.stdout}")
    return done.stdout
