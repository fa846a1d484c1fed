"""Installs conclave as users do and tries it; `make install-check` is this.

    wheels of all dependencies, for each Python on x86-64 and ARM64, with glibc and musl
    the lowest versions that `setup.cfg` allows, on each CPython before the newest with wheels
    the newest versions by `uv tool install`, on the newest CPython with wheels
    the newest versions by `pip install`, on each later CPython, which builds plyvel from source
    the pytest fixture in a project whose folders and modules have common names, with the pytest of
        Debian 12 and with the newest

The oldest Python and those with the newest versions come from conda-forge, whose Pythons lack some
system calls. Each Python reads the data of those before it, also with another binding of LevelDB.
At the end, the one before the newest reads the newest's data. The oldest and the newest take the
whole tour, the others a short one.

A source distribution is built from the checkout, and a wheel from that. Each environment lives in a
temporary folder; uv and conda keep their downloads in their own caches. There is one line for each
environment, and the exit code is 1 if one of them failed. Without conda, this machine's Pythons are
used. Without g++ and LevelDB's headers, the build is skipped. With CI=true, both are failures.
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Lock

from tests.install import foreign, platforms
from tests.install.environment import (
    UV,
    Environment,
    Failed,
    can_build_plyvel,
    install_as_tool,
    install_lowest,
    install_with_pip,
)
from tests.install.interpreters import (
    CONDAS,
    find_conda,
    find_interpreter,
    install_from_conda_forge,
)
from tests.install.tour import Tour
from tests.install.wheel import Wheel, build_wheel

OLD_PYTEST = ("pytest==7.2.1", "pluggy==1.0.0")
"""As in Debian 12."""
Installer = Callable[[Path, Path, Path], Environment]
"""Installs a wheel for a Python in a directory."""


@dataclass
class Report:
    """Prints a line for each step, and counts."""

    counts: dict[str, int] = field(default_factory=lambda: {"passed": 0, "failed": 0, "skipped": 0})

    def run(self, title: str, step: Callable[[], str]) -> None:
        """Do one step, which returns what is worth a mention."""
        started = time.monotonic()
        try:
            detail, outcome = step(), "passed"
        except Failed as error:
            detail, outcome = str(error), "failed"
        self.tell(outcome, f"{title} ({time.monotonic() - started:.0f} s)", detail)

    def skip(self, title: str, reason: str) -> None:
        """Say what was not run."""
        self.tell("skipped", title, reason)

    def lack(self, title: str, reason: str) -> None:
        """Say that a program is missing, which CI must have."""
        self.tell("failed" if os.environ.get("CI") == "true" else "skipped", title, reason)

    def tell(self, outcome: str, title: str, detail: str) -> None:
        """Print one line, and more for a failure's output."""
        self.counts[outcome] += 1
        say(f"{outcome:<8} {title}: {detail}")


def say(text: str) -> None:
    """Print a line at once, also into a pipe."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main() -> int:
    """Returns the exit code."""
    report = Report()
    with tempfile.TemporaryDirectory(prefix="conclave-install-") as name:
        try:
            wheel = build_wheel(Path(name))
        except Failed as error:
            report.tell("failed", "wheel", str(error))
        else:
            check(wheel, Path(name), report)
    say(", ".join(f"{count} {outcome}" for outcome, count in report.counts.items()))
    return 1 if report.counts["failed"] or not report.counts["passed"] else 0


def check(wheel: Wheel, directory: Path, report: Report) -> None:
    """Try a wheel. Downloads run beside the tours, which share their data and so take turns."""
    with ThreadPoolExecutor(8) as pool, Tour(directory / "home") as tour:
        resolved = pool.submit(platforms.check, UV, wheel, directory)
        installations = begin_installations(wheel, directory, pool, report)
        oldest, newest = min(installations, default=""), max(installations, default="")

        def take_tour(title: str) -> str:
            return tour.take(installations[title].result(), whole=title in (oldest, newest))

        def test_project(title: str, *pytest: str) -> str:
            environment = installations[title].result()
            return foreign.check(environment, directory / "foreign", tour.variables, *pytest)

        for title in installations:
            report.run(title, partial(take_tour, title))
        if len(installations) > 1:
            older = sorted(installations)[-2]
            report.run(
                f"{older}, again", lambda: tour.take(installations[older].result(), whole=False)
            )
        if installations:
            report.run("the fixture with an old pytest", partial(test_project, oldest, *OLD_PYTEST))
            report.run(
                "the fixture with the newest pytest", partial(test_project, newest, "pytest")
            )
        report.run("wheels for each Python and machine", resolved.result)


def begin_installations(
    wheel: Wheel, directory: Path, pool: Executor, report: Report
) -> dict[str, Future[Environment]]:
    """Begin to install the wheel for each interpreter; returns them by title, soonest first."""
    conda = find_conda()
    downloading = Lock()  # all downloads write to conda's cache

    def install(installer: Installer, version: str, python: Path | None) -> Environment:
        if python is None:
            with downloading:
                python = install_from_conda_forge(conda, version, directory / f"conda{version}")
        return installer(wheel.path, python, directory / f"python{version}")

    versions = wheel.pythons()
    with_wheels = [each for each in versions if each not in platforms.WITHOUT_PLYVEL]
    local, downloaded = {}, {}
    for version in versions:
        if version not in with_wheels:
            way, installer = "pip install, plyvel from source", install_with_pip
        elif version == with_wheels[-1]:
            way, installer = "uv tool install", install_as_tool
        else:
            way = "lowest versions"
            installer = partial(install_lowest, constraints=wheel.lowest_versions())
        if installer is install_with_pip and not can_build_plyvel():
            report.lack(f"Python {version}", "g++ or LevelDB's headers are missing")
        elif conda and version not in with_wheels[1:-1]:
            title = f"Python {version} of conda-forge, {way}"
            downloaded[title] = pool.submit(install, installer, version, None)
        elif found := find_interpreter(version):
            title = f"Python {found.version}, {way}"
            local[title] = pool.submit(install, installer, version, found.path)
        else:
            report.skip(f"Python {version}", "not on PATH, not below pyenv, or without venv")
    if conda is None:
        report.lack("Pythons of conda-forge", f"none of {', '.join(CONDAS)} is on PATH")
    return local | downloaded


if __name__ == "__main__":
    sys.exit(main())
