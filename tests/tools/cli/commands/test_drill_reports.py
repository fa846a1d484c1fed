"""`conclave drill reports` lists runs, and deletes those that it is told to."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.places import data_root
from conclave.cluster.host.reports import DRILLS
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import new_folder, standalone_reports
from conclave.tools.drill.view.directory import write_report
from tests.support.command import RunConclave, document_of
from tests.support.drill_report import leader_kill, void

DAY = timedelta(days=1)


def put_report(root: Path, name: str, age: timedelta = timedelta()) -> Path:
    """A run of that age."""
    began = datetime.now(UTC) - age
    folder = new_folder(root, name, began)
    write_report(replace(leader_kill(), name=name, began=rfc3339(began)), folder)
    return folder


@pytest.fixture
def runs(home: Path) -> list[Path]:
    """Three runs, oldest first: two on clusters of this name, one on a cluster of its own."""
    return [
        put_report(data_root() / "demo" / DRILLS, "old", 30 * DAY),
        put_report(standalone_reports(), "middle", 10 * DAY),
        put_report(data_root() / "lab" / DRILLS, "new"),
    ]


def names(document: dict[str, Any], field: str = "reports") -> list[str]:
    """The drills in one list of the document."""
    return [run["name"] for run in document[field]]


def test_reports_are_listed_oldest_first(run: RunConclave, runs: list[Path]) -> None:
    document = document_of(run("drill", "reports", "--json"))
    lines = run("drill", "reports").stdout.splitlines()

    assert names(document) == ["old", "middle", "new"]
    assert [each["cluster"] for each in document["reports"]] == ["demo", None, "lab"]
    assert [line.split()[0] for line in lines] == ["RUN", *(folder.name for folder in runs)]


def test_list_marks_a_pass_with_warnings(run: RunConclave, runs: list[Path]) -> None:
    write_report(replace(leader_kill(), warnings=("fault 1 met no message",)), runs[0])

    lines = run("drill", "reports").stdout.splitlines()

    assert ["passed, with warnings" in line for line in lines[1:]] == [True, False, False]


def test_no_reports_are_no_failure(run: RunConclave) -> None:
    result = run("drill", "reports")

    assert result.exit_code == Exit.DONE
    assert "conclave drill run" in result.stdout


@pytest.mark.parametrize(
    ("options", "left"),
    [
        (("--keep", "1"), ["new"]),
        (("--keep", "0"), []),
        (("--keep", "9"), ["old", "middle", "new"]),
        (("--older-than", "20d"), ["middle", "new"]),
        (("--older-than", "5d", "--keep", "2"), ["middle", "new"]),
        (("--older-than", "5d", "--keep", "1"), ["new"]),
        (("--older-than", "20d", "--keep", "1"), ["middle", "new"]),
        (("-c", "demo", "--keep", "0"), ["middle", "new"]),
    ],
)
def test_reports_are_deleted_by_number_and_age(
    run: RunConclave, runs: list[Path], options: tuple[str, ...], left: list[str]
) -> None:
    planned = document_of(run("drill", "reports", "--dry-run", "--json", *options))
    assert all(folder.exists() for folder in runs)

    document = document_of(run("drill", "reports", "--json", *options))

    gone = [name for name in ("old", "middle", "new") if name not in left]
    assert names(document, "deleted") == names(planned, "would_delete") == gone
    assert names(document_of(run("drill", "reports", "--json"))) == left


def test_variable_for_other_verbs_hides_no_reports(
    run: RunConclave, runs: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CONCLAVE_CLUSTER", "demo")

    assert len(document_of(run("drill", "reports", "--json"))["reports"]) == 3


def test_run_that_goes_on_is_left_alone_and_a_killed_one_is_listed(
    run: RunConclave, home: Path
) -> None:
    killed, going = (new_folder(standalone_reports(), name, datetime.now(UTC)) for name in "ab")
    (killed / "ops.jsonl").write_bytes(bytes(1_000))
    for path in (killed / "ops.jsonl", killed):
        os.utime(path, (0, 0))

    (listed,) = document_of(run("drill", "reports", "--keep", "0", "--json"))["deleted"]

    assert (listed["name"], listed["outcome"], listed["size_bytes"]) == ("a", "unfinished", 1_000)
    assert (killed.exists(), going.exists()) == (False, True)


def test_run_of_a_clock_that_was_ahead_is_deleted_by_number_but_not_by_age(
    run: RunConclave, home: Path
) -> None:
    folder = put_report(standalone_reports(), "ahead", -30 * DAY)

    assert run("drill", "reports", "--older-than", "0").exit_code == Exit.DONE
    assert folder.exists()
    assert run("drill", "reports", "--keep", "0").exit_code == Exit.DONE
    assert not folder.exists()


@pytest.mark.parametrize(
    ("slower_ms", "code"), [(0.0, Exit.DONE), (1_900.0, Exit.BUDGET)], ids=["same", "slower"]
)
def test_comparison_fails_a_job_if_a_figure_got_worse(
    run: RunConclave, home: Path, slower_ms: float, code: Exit
) -> None:
    write_report(leader_kill(1), home / "baseline")
    write_report(leader_kill(2, slower_ms=slower_ms), home / "new" / "run")  # --report-dir new

    result = run("drill", "compare", "--fail", "baseline", "new")

    assert result.exit_code == code
    assert ("worse than baseline: unavailable" in result.stderr) == bool(slower_ms)


def test_comparison_of_too_few_values_says_that_nothing_is_decided(
    run: RunConclave, home: Path
) -> None:
    report = leader_kill()
    short = msgspec.structs.replace(report, failovers=report.failovers[:4])
    write_report(short, home / "a")

    shown, gate = run("drill", "compare", "a", "a"), run("drill", "compare", "--fail", "a", "a")

    assert (shown.exit_code, gate.exit_code) == (Exit.VOID, Exit.VOID)
    for result in (shown, gate):
        assert "a metric needs at least five samples on each side" in result.stderr


@pytest.mark.parametrize(("sides", "letter"), [(("void", "good"), "A"), (("good", "void"), "B")])
def test_gate_with_a_void_side_is_void(run: RunConclave, home: Path, sides, letter) -> None:
    write_report(void(), home / "void")
    write_report(leader_kill(), home / "good")

    result = run("drill", "compare", "--fail", *sides)

    assert result.exit_code == Exit.VOID
    assert f"all runs of {letter} are inconclusive (only 12 operations a second" in result.stderr


def test_several_reports_become_one_junit_file(run: RunConclave, home: Path) -> None:
    for number in (1, 2):
        write_report(leader_kill(number), home / "new" / str(number))

    for arguments in (["new"], ["new/1", "new/2"]):
        result = run("drill", "report", *arguments, "--junit", "junit.xml")
        assert result.exit_code == Exit.DONE, result.stderr
        assert Path("junit.xml").read_text().count("<testsuite ") == 2
