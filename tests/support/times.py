"""A pytest plug-in that records where the time goes, over several runs of pytest.

    pytest --times FILE                 appends a line for each phase of each test
    python -m tests.support.times FILE  prints the slowest tests and files, and each group's sum

A group above its budget is named, but fails nothing: the seconds depend on the machine.
A fixture that several tests share counts for the first of them (setup) and the last (teardown).
"""

from __future__ import annotations

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from math import inf
from pathlib import Path

import pytest

TESTS_SHOWN, FILES_SHOWN = 50, 15
PHASES = ("setup", "call", "teardown")
BUDGETS_S = {
    "quick": 600,
    "clusters": 2_900,
    "drills": 600,
    "searches": 600,
    "pages": 600,
    "kubernetes": 700,
    "kubernetes-searches": 800,
    "containers": 450,
    "simulations": 450,
}
"""The sum of each group's tests in CI, on two cores."""


class Recorder:
    """Writes each line at once, so that a run that is killed leaves its times."""

    def __init__(self, file: Path) -> None:
        self._file = file
        file.parent.mkdir(parents=True, exist_ok=True)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        # The report of a crashed worker has no properties.
        group = dict(report.user_properties).get("group", "unknown")
        with self._file.open("a") as file:
            print(json.dumps([report.nodeid, group, report.when, report.duration]), file=file)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--times", type=Path, metavar="FILE", help="append the duration of each test to this file"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.option.times and not hasattr(config, "workerinput"):  # xdist's controller writes
        config.pluginmanager.register(Recorder(config.option.times.absolute()))


def summary(recorded: Iterable[str]) -> Iterator[str]:
    """Yield the tables for the lines of a file."""
    phases: dict[str, Counter[str]] = defaultdict(Counter)
    tests, files, groups = Counter[str](), Counter[str](), Counter[str]()
    group_of = {}
    for test, group, phase, seconds in map(json.loads, recorded):
        phases[test][phase] += seconds
        tests[test] += seconds
        files[test.partition("::")[0]] += seconds
        groups[group] += seconds
        group_of[test] = group

    yield f"== the {min(TESTS_SHOWN, len(tests))} slowest tests, in seconds"
    yield f"{'total':>8} {'setup':>8} {'call':>8} {'teardown':>8}  {'group':<19} test"
    for test, seconds in tests.most_common(TESTS_SHOWN):
        parts = " ".join(f"{phases[test][phase]:8.1f}" for phase in PHASES)
        yield f"{seconds:8.1f} {parts}  {group_of[test]:<19} {test}"
    yield f"== the {min(FILES_SHOWN, len(files))} slowest files, in seconds"
    for file, seconds in files.most_common(FILES_SHOWN):
        yield f"{seconds:8.1f}  {file}"
    yield "== the sum of each group, in seconds; several tests run at a time"
    yield f"{'total':>8} {'budget':>8} {'tests':>8}  group"
    counts = Counter(group_of.values())
    for group, seconds in groups.most_common():
        budget = BUDGETS_S.get(group)
        excess = f": {seconds - budget:.0f} s over its budget" if seconds > (budget or inf) else ""
        yield f"{seconds:8.1f} {budget or '-':>8} {counts[group]:8}  {group}{excess}"


if __name__ == "__main__":
    lines = summary(Path(sys.argv[1]).read_text().splitlines())
    sys.stdout.writelines(f"{line}\n" for line in lines)
