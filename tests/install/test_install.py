"""The parts of the installation check that need no installation."""

from __future__ import annotations

import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from configparser import ConfigParser
from email.parser import Parser
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

from tests.install import names
from tests.install.__main__ import Report, begin_installations
from tests.install.environment import Failed, run
from tests.install.interpreters import find_interpreter
from tests.install.wheel import ROOT, Wheel, lowest_versions


def lines_of(section: str, option: str) -> list[str]:
    settings = ConfigParser()
    settings.read(ROOT / "setup.cfg")
    return settings[section][option].strip().splitlines()


def test_lowest_versions_keep_markers_and_leave_extras_out() -> None:
    required = ['one>=1.5; python_version < "3.12"', "two>=2,!=2.1", 'three>=3; extra == "test"']

    assert lowest_versions(required) == ['one==1.5; python_version < "3.12"', "two==2"]


def test_requirement_without_a_lower_bound_is_refused() -> None:
    with pytest.raises(ValueError, match="no lower bound"):
        lowest_versions(["one<2"])


def test_every_dependency_of_ours_has_a_lower_bound() -> None:
    assert lowest_versions(metadata.requires("conclave-cluster") or [])


def test_admitted_pythons_are_those_of_the_classifiers_and_the_manual() -> None:
    named = [each.split()[-1] for each in lines_of("metadata", "classifiers") if ":: 3." in each]
    (required,) = lines_of("options", "python_requires")

    admitted = list(SpecifierSet(required).filter(f"3.{minor}" for minor in range(100)))

    assert admitted == named
    assert f"CPython {named[0]} to {named[-1]}" in (ROOT / "docs/install.md").read_text()


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_each_python_gets_one_binding_of_leveldb(machine: str) -> None:
    required = map(Requirement, lines_of("options", "install_requires"))
    bindings = [each for each in required if each.name.startswith("plyvel")]

    for minor in range(11, 20):
        place = {"python_version": f"3.{minor}", "platform_machine": machine}
        (name,) = (each.name for each in bindings if each.marker.evaluate(place))
        assert (name == "plyvel-next") == (12 <= minor <= 14)  # as its own metadata demands


def test_wheel_names_its_pythons_oldest_first() -> None:
    names = ("3.12", "3 :: Only", "3.9", "3.11")
    text = "".join(f"Classifier: Programming Language :: Python :: {name}\n" for name in names)

    assert Wheel(Path("any.whl"), Parser().parsestr(text)).pythons() == ["3.9", "3.11", "3.12"]


def test_running_interpreter_is_found() -> None:
    major, minor, *_ = sys.version_info

    found = find_interpreter(f"{major}.{minor}")

    assert found is not None
    assert found.version.startswith(f"{major}.{minor}.")


def test_version_that_is_not_here_is_not_found() -> None:
    assert find_interpreter("3.999") is None


def test_failed_command_tells_what_it_printed() -> None:
    with pytest.raises(Failed, match="exit code 3\nno such thing"):
        run([sys.executable, "-c", "print('no such thing'); exit(3)"], timeout_s=30)


def test_command_without_an_end_fails() -> None:
    with pytest.raises(Failed, match="no end after"):
        run([sys.executable, "-c", "import time; time.sleep(60)"], timeout_s=0.1)


@pytest.mark.parametrize(
    ("target", "stamps", "installs"),
    [
        ("up", [], ["'.'"]),
        ("up", ["product"], []),
        ("up", ["installed"], []),
        ("check", ["product"], ["'.[test]'"]),
    ],
)
def test_make_installs_packages_for_tests_only_where_needed(
    target: str, stamps: list[str], installs: list[str], tmp_path: Path
) -> None:
    for name in ("Makefile", "setup.cfg", "pyproject.toml"):
        shutil.copyfile(ROOT / name, tmp_path / name)
    (tmp_path / ".venv/bin").mkdir(parents=True)
    for stamp in stamps:
        (tmp_path / ".venv" / stamp).touch()

    planned = run(["make", "--dry-run", target], timeout_s=60, directory=tmp_path)

    assert re.findall(r"pip install .* (\S+)", planned) == installs


@pytest.mark.parametrize(("ci", "outcome"), [("true", "failed"), ("", "skipped")])
def test_missing_conda_is_a_failure_only_in_ci(
    ci: str, outcome: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setenv("PATH", str(tmp_path))
    text = "".join(f"Classifier: Programming Language :: Python :: 3.{n}\n" for n in (998, 999))
    wheel = Wheel(Path("any.whl"), Parser().parsestr(text))

    with ThreadPoolExecutor() as pool:
        assert begin_installations(wheel, tmp_path, pool, Report()) == {}

    last = capsys.readouterr().out.splitlines()[-1]
    assert last.split()[0] == outcome
    assert last.endswith("Pythons of conda-forge: none of micromamba, mamba, conda is on PATH")


def test_name_that_another_python_lacks_is_found(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("os.only_here", 1, raising=False)
    (tmp_path / "module.py").write_text("os.getpid(), os.only_here, socket.of_a_variable")

    with pytest.raises(Failed, match=r"this Python lacks os\.only_here; "):
        names.check(Path(sys.executable), tmp_path)
