"""Each run leaves its own report and JUnit file. An earlier result never stands in for them."""

from __future__ import annotations

import json
import signal
from datetime import UTC, datetime, timedelta
from pathlib import Path
from xml.etree import ElementTree

import pytest
from msgspec.structs import replace

from conclave.tools.cli.drill_result import write_junit
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import find, load_report, new_folder, standalone_reports
from conclave.tools.drill.view.directory import write_report
from tests.support.command import RunConclave
from tests.support.drill_report import leader_kill
from tests.support.home import at_home
from tests.support.staging import wait

NO_ETCD = "cluster: {nodes: 1, settings: {engine: etcd}}\nsteps: [{kill: n1}]"


@pytest.fixture
def without_etcd(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONCLAVE_ETCD", "/no/etcd")
    Path("nightly.yaml").write_text(NO_ETCD)


def failing_cases(path: Path = Path("result.xml")) -> list[str]:
    cases = ElementTree.parse(path).findall("*/testcase/*")
    return [each.attrib["message"] for each in cases if each.tag in ("error", "failure")]


def pass_earlier(root: Path | None = None, began: datetime | None = None) -> None:
    """Leave the report and the JUnit file of a run that has passed."""
    report = replace(leader_kill(), name="nightly")
    began = began or datetime.now(UTC) - timedelta(days=1)
    write_report(report, new_folder(root or standalone_reports(), "nightly", began))
    write_junit(Path("result.xml"), [report])
    assert failing_cases() == []


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("drill run nightly.yaml", "unknown step 'kil'"),
        ("drill run nightly.yaml --dry-run", "unknown step 'kil'"),
        ("drill run missing.yaml", "missing.yaml"),
        ("drill run leader-kill --repeat 0", "without the result of a drill"),
        ("drill chaos -c gone", "gone"),
        ("drill service web", "not running"),
        ("drill replay no-such-run", "no report found"),
        ("drill report no-such-run", "without the result of a drill"),
        ("run --drill nightly.yaml", "unknown step 'kil'"),
    ],
)
def test_refusal_replaces_the_earlier_junit_file(
    run: RunConclave, home: Path, line: str, said: str
) -> None:
    pass_earlier()
    Path("nightly.yaml").write_text("steps: [{kil: n1}]")

    result = run(*line.split(), "--junit", "result.xml", *["true"] * line.startswith("run"))

    (message,) = failing_cases()
    assert result.exit_code in (Exit.USAGE, Exit.NOT_RUNNING)
    assert said in message


def test_dry_run_that_succeeds_has_no_case(run: RunConclave, home: Path) -> None:
    result = run("drill", "run", "leader-kill", "--dry-run", "--junit", "result.xml")

    assert result.exit_code == Exit.DONE
    assert ElementTree.parse("result.xml").findall("*/testcase") == []


def test_refusal_leaves_a_report_in_the_directory_of_a_job(run: RunConclave, home: Path) -> None:
    pass_earlier(Path("new"))
    Path("nightly.yaml").write_text("steps: [{kil: n1}]")

    refused = run("drill", "run", "nightly.yaml", "--report-dir", "new", "--json")
    run("drill", "report", "--junit", "result.xml", "new")

    assert (refused.exit_code, refused.stdout) == (Exit.USAGE, "")
    assert "unknown step 'kil'" in failing_cases()[0]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("drill run --junit result.xml --repeat 2 nightly.yaml", "/no/etcd is not an executable"),
        ("run --junit result.xml --drill nightly.yaml ./no-tests", "command not found"),
    ],
)
def test_missing_program_aborts_the_run(
    run: RunConclave, without_etcd: None, line: str, said: str
) -> None:
    pass_earlier(began=datetime.now(UTC))

    result = run(*line.split())
    shown = run("drill", "report", "nightly")

    assert result.exit_code == Exit.ABORTED
    assert said in failing_cases()[0]
    assert ("ABORTED" in shown.stdout, "0 lost" in shown.stdout) == (True, False)


def test_aborted_run_is_one_json_document(run: RunConclave, without_etcd: None) -> None:
    report = json.loads(run("drill", "run", "nightly.yaml", "--json").stdout)

    assert (report["outcome"], Path(report["folder"])) == ("aborted", find(""))


@pytest.mark.parametrize("name", ["", "nightly", "new"])
def test_earlier_report_is_not_shown_for_a_killed_run(
    run: RunConclave, home: Path, name: str
) -> None:
    root = Path(name) if name == "new" else standalone_reports()
    pass_earlier(root)
    new_folder(root, "nightly", datetime.now(UTC))

    result = run("drill", "report", "--junit", "result.xml", name)

    assert (result.exit_code, "has no report" in result.stderr) == (Exit.USAGE, True)
    assert failing_cases()


def test_empty_directory_is_not_taken_for_a_part_of_a_name(run: RunConclave, home: Path) -> None:
    pass_earlier()
    Path("night").mkdir()

    assert run("drill", "report", "night").exit_code == Exit.USAGE


def test_junit_file_fails_exactly_if_the_command_does(home: Path) -> None:
    not_tested = replace(leader_kill(), outcome="void", exit_code=Exit.VOID, reasons=("no lease",))

    write_junit(Path("service.xml"), [leader_kill(), not_tested])
    write_junit(Path("run.xml"), [leader_kill()], "the command exited with code 5")

    assert failing_cases(Path("service.xml")) == []
    assert failing_cases(Path("run.xml")) == ["the command exited with code 5"]


@pytest.mark.e2e
@pytest.mark.parametrize(
    "line", ["drill run", pytest.param("run -n 1 --drill", marks=pytest.mark.long)]
)
def test_signals_during_the_start_leave_an_aborted_run(tmp_path: Path, line: str) -> None:
    (tmp_path / "slow.yaml").write_text("setup: [{sleep: 1h}]\nsteps: [{kill: n1}]")
    command = ["true"] if line.startswith("run") else []
    with at_home(tmp_path) as home:
        process = home.start(*line.split(), "slow.yaml", "--junit", "result.xml", *command)
        wait(lambda: any(tmp_path.glob("data/conclave/drills/*-slow")), "the run did not begin")
        for number in (signal.SIGINT, signal.SIGTERM):
            process.send_signal(number)
        _, err = process.communicate(timeout=120)

    (folder,) = tmp_path.glob("data/conclave/drills/*-slow")
    assert process.returncode == load_report(folder).exit_code == Exit.ABORTED, err
    assert failing_cases(tmp_path / "result.xml") == ["aborted: interrupted"]
