"""The Makefile describes each target, its lines are short, and it chooses a Python."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.install.environment import can_build_plyvel

ROOT = Path(__file__).parents[1]
SCRIPT = "tools/create_venv.sh"
OTHER_PYTHON = ROOT / "tests/install/other_python.py"

needs_leveldb = pytest.mark.skipif(
    not can_build_plyvel(),
    reason="needs g++ and LevelDB's headers",
)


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


@dataclass(frozen=True)
class Machine:
    """A checkout without `.venv`, and a PATH without Python or a compiler."""

    root: Path

    def add_python(self, path: str, version: str, **traits: object) -> None:
        """Install `other_python.py`, which describes the traits."""
        facts = {"version": version, "log": str(self.root / "installed")} | traits
        self.add_program(path, f'exec {sys.executable} -IS {OTHER_PYTHON} "{facts}" "$0" "$@"')

    def add_program(self, path: str, command: str) -> None:
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"#!/bin/sh\n{command}\n")
        file.chmod(0o755)

    def add_compiler(self, *options: str) -> None:
        self.add_program("bin/g++", f'PATH={os.defpath} exec g++ {" ".join(options)} "$@"')

    def make(self, *arguments: str) -> list[str]:
        """Install conclave. Returns the lines of the errors, without those of make itself."""
        path = f"{self.root}/bin:{self.root}/later"
        done = subprocess.run(
            ["make", ".venv/product", *arguments],
            cwd=self.root,
            env={"PATH": path, "HOME": str(self.root)},
            capture_output=True,
            text=True,
        )
        errors = [line for line in done.stderr.splitlines() if not line.startswith("make: ***")]
        assert bool(errors) == bool(done.returncode), done
        return errors

    def installations(self) -> list[str]:
        """The version of Python in each run of pip."""
        log = self.root / "installed"
        return log.read_text().split() if log.exists() else []


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    for folder in ("bin", "include", "tools"):
        (tmp_path / folder).mkdir()
    (tmp_path / "include/Python.h").touch()
    for name in ("Makefile", "setup.cfg", "pyproject.toml", SCRIPT):
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("make", "mktemp", "rm", "sed", "touch"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name) or name)
    return Machine(tmp_path)


@pytest.mark.parametrize(
    ("default", "traits"),
    [
        ("3.15", {}),
        ("3.10", {}),
        ("3.16", {}),
        ("3.12", {"venv": False}),
        ("3.14", {"free_threaded": True}),
        ("3.11", {"host": "x86_64-pc-linux-musl"}),
    ],
)
def test_python_with_wheels_is_preferred(machine: Machine, default: str, traits: dict) -> None:
    machine.add_python("bin/python3", default, **traits)
    machine.add_python("bin/python3.13", "3.13")
    machine.add_compiler()

    assert machine.make() == []
    assert machine.installations() == ["3.13"]


def test_default_python_is_used_if_it_has_wheels(machine: Machine) -> None:
    machine.add_python("bin/python3", "3.11")
    machine.add_python("bin/python3.14", "3.14")

    assert machine.make() == []
    assert machine.installations() == ["3.11"]


@pytest.mark.parametrize("path", ["later/python3.13", ".pyenv/versions/3.13.1/bin/python3"])
def test_shim_that_does_not_run_hides_no_python(machine: Machine, path: str) -> None:
    machine.add_program("bin/python3.13", "echo 'pyenv: python3.13: not found' >&2; exit 127")
    machine.add_python(path, "3.13")

    assert machine.make() == []
    assert machine.installations() == ["3.13"]


@needs_leveldb
@pytest.mark.parametrize("arguments", [[], ["PYTHON=python3"]])
def test_python_without_wheels_is_used_with_a_compiler(
    machine: Machine, arguments: list[str]
) -> None:
    machine.add_python("bin/python3", "3.15")
    if arguments:
        machine.add_python("bin/python3.13", "3.13")
    machine.add_compiler()

    assert machine.make(*arguments) == []
    assert machine.installations() == ["3.15"]


@pytest.mark.parametrize(
    ("manager", "advice"),
    [
        ("apt-get", "apt-get install g++ libleveldb-dev"),
        ("dnf", "dnf install gcc-c++ leveldb-devel"),
        ("apk", "apk add g++ leveldb-dev"),
        ("pacman", "pacman -S gcc leveldb"),
        ("other", "a C++ compiler and LevelDB's headers"),
    ],
)
def test_missing_compiler_is_one_line(machine: Machine, manager: str, advice: str) -> None:
    machine.add_python("bin/python3", "3.15")
    machine.add_program(f"bin/{manager}", "exit 1")

    (line,) = machine.make()

    assert advice in line
    assert "Python 3.11 to 3.14" in line
    assert not (machine.root / ".venv").exists()


@needs_leveldb
def test_missing_headers_are_one_line(machine: Machine) -> None:
    machine.add_python("bin/python3", "3.15", include="/nonexistent")
    machine.add_program("bin/apt-get", "exit 1")
    machine.add_compiler()

    (line,) = machine.make()

    assert "g++ libleveldb-dev python3.15-dev" in line


@needs_leveldb
def test_leveldb_without_rtti_gets_advice_that_works(machine: Machine) -> None:
    source = "#include <leveldb/comparator.h>\nleveldb::Comparator::~Comparator() {}"
    build = ["g++", "-xc++", "-", "-shared", "-fPIC", "-fno-rtti", "-o", "libleveldb.so"]
    subprocess.run(build, input=source, text=True, cwd=machine.root, check=True)
    machine.add_python("bin/python3", "3.15")
    machine.add_compiler(f"-L{machine.root}")

    (line,) = machine.make()

    assert "CPPFLAGS=-fno-rtti" in line
    assert machine.make("CPPFLAGS=-fno-rtti") == []


@pytest.mark.parametrize(
    ("version", "traits", "advice"),
    [
        ("3.10", {}, "needs CPython 3.11 to 3.15"),
        ("3.16", {}, "needs CPython 3.11 to 3.15"),
        ("3.12", {"venv": False}, "apt-get install python3.12-venv"),
        ("3.15", {}, "apt-get install g++"),
    ],
)
@pytest.mark.parametrize("arguments", [[], ["PYTHON=python3"]])
def test_unusable_python_is_one_line(
    machine: Machine, version: str, traits: dict, advice: str, arguments: list[str]
) -> None:
    machine.add_python("bin/python3", version, **traits)
    machine.add_program("bin/apt-get", "exit 1")
    if arguments:
        machine.add_python("bin/python3.13", "3.13")

    (line,) = machine.make(*arguments)

    assert advice in line
    assert machine.installations() == []


def test_misspelled_python_is_named(machine: Machine) -> None:
    (line,) = machine.make("PYTHON=pyhton3")

    assert "PYTHON=pyhton3 does not run" in line


@pytest.mark.parametrize(("first", "arguments"), [("3.15", []), ("3.12", ["PYTHON=python3.13"])])
def test_environment_of_a_failed_installation_is_replaced(
    machine: Machine, first: str, arguments: list[str]
) -> None:
    machine.add_python(".venv/bin/python", first)
    machine.add_program(".venv/bin/pip", "echo 'cannot build plyvel' >&2; exit 1")
    machine.add_python("bin/python3.13", "3.13")

    assert machine.make(*arguments) == []
    assert machine.installations() == ["3.13"]


def test_environment_without_pip_is_replaced(machine: Machine) -> None:
    machine.add_python(".venv/bin/python", "3.12")
    machine.add_python("bin/python3", "3.13")

    assert machine.make() == []
    assert machine.installations() == ["3.13"]


@pytest.mark.parametrize(("version", "stamps"), [("3.12", []), ("3.15", ["installed"])])
def test_working_environment_is_kept(machine: Machine, version: str, stamps: list[str]) -> None:
    machine.add_python("own/python", version)
    subprocess.run([machine.root / "own/python", "-m", "venv", machine.root / ".venv"], check=True)
    for stamp in stamps:
        (machine.root / ".venv" / stamp).touch()
    machine.add_python("bin/python3", "3.13")

    assert machine.make() == []
    assert machine.installations() == [version]
