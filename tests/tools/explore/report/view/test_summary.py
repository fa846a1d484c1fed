"""The summary fits six lines, and says what was not tested."""

import shlex

import pytest
from msgspec.structs import replace

from conclave.tools.cli.commands.explore import explore_command
from conclave.tools.cli.explore_run import min_coverage_of, next_steps
from conclave.tools.explore.faults.table import FAULTS
from conclave.tools.explore.model.progress import Sign
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.report.document import CoveredRuns, SearchedTest
from conclave.tools.explore.report.outcome import with_current_results, with_min_coverage
from conclave.tools.explore.report.view.github import job_summary
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from conclave.tools.explore.report.view.summary import last_lines
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import width
from tests.support.search_report import HOSTILE, found


def summary_of(report, arguments="", paint=PLAIN):
    options = explore_command.make_context("explore", ["a.yaml", *shlex.split(arguments)]).params
    shown = report.without_outdated()
    return last_lines(shown, paint, next_steps(shown, "a.yaml", options))


def test_next_command_repeats_an_interrupted_suspect():
    report = found("a")
    runs = (replace(report.runs[0], outcome="suspect"),)
    report = replace(report, outcome="interrupted", findings=(), runs=runs)

    last = summary_of(report, "--faults crash --report a.json")[-1]

    assert last == "next: conclave explore a.yaml --faults crash --report a.json --resume a.json"


def worst_case():
    report = found(HOSTILE * 20)
    outcomes = "unclear", "suspect", "accepted", "choice", "skipped", "injected-error"
    rows = [*report.runs, *(replace(report.runs[0], outcome=each) for each in outcomes)]
    rows += [replace(row, fault="updates", taken_over=True, program_changed=True) for row in rows]
    steps, kinds = range(0, 40, 2), (*FAULTS, "updates")
    return replace(
        report,
        outcome="interrupted",
        runs=tuple(rows) * 100,
        findings=report.findings * 20,
        covered=tuple(CoveredRuns(step, kind, 100, 0) for step in steps for kind in kinds),
        tests=tuple(SearchedTest(HOSTILE, it) for it in ("left", "skipped", "inconclusive")) * 50,
        stuck=(Sign(kind="error", step=1, text=HOSTILE, hint=HOSTILE),),
        untried_faults=dict.fromkeys(FAULTS, 10),
        untried_fields=("spec.a",) * 1_000,
    )


@pytest.mark.parametrize("columns", [None, 40, 80, 200])
def test_worst_case_fits_six_lines_and_points_to_the_rest(columns):
    lines = summary_of(worst_case(), paint=Paint(on=True, width=columns))

    assert len(lines) == 6
    assert max(map(width, lines)) <= (columns or 100)
    assert "the operator is stuck" in lines[3]
    assert lines[4].endswith("more in -v")
    assert lines[5].endswith("run the command below FOUND")


def test_finding_has_its_command():
    assert summary_of(found()) == [
        "bugs: 1 finding in 2 runs",
        "unclear: 1 flaky run",
        "covered: 4 of 6 runs, 1 passed",
        "not tested: 1 run not started; 1 run not reached",
        "next: conclave explore bank.yaml --only 'crash at bank put bank/a'",
    ]


def test_search_without_time_names_the_rest_and_how_to_resume(scripted):
    assert summary_of(scripted(for_s=0), "--faults lost --for 5m --report r.json") == [
        "bugs: none found",
        "covered: 1 of 12 runs, 1 passed",
        "not tested: late (see --faults); 1 run not started; 10 runs not selected; no run of"
        " step 2, crash,",
        "  delay, down, reject",
        "next: conclave explore a.yaml --faults lost --for 300s --report r.json --resume r.json",
    ]


@pytest.mark.parametrize(
    ("faults", "last"),
    [
        (["lost"], "next: conclave explore a.yaml"),
        ([], "next: conclave explore a.yaml --faults all"),
        (["all"], "covered: 14 of 14 runs, 14 passed"),
    ],
)
def test_next_command_tests_more(scripted, faults, last):
    arguments = " ".join(f"--faults {each}" for each in faults)

    assert summary_of(scripted(faults=faults), arguments)[-1] == last


def with_rows(*outcomes):
    """The first run is that of `alive`, and the others are fields."""
    first = found().runs[0]
    rows = [replace(first, fault="alive"), *(replace(first, fault="updates") for _ in outcomes)]
    for place, outcome in enumerate(outcomes, 1):
        remark = Remark(outcome) if outcome in ("rejected", "stuck") else None
        rows[place] = replace(rows[place], outcome="skipped" if remark else outcome, remark=remark)
    return replace(found(), outcome="passed", exit_code=0, findings=(), runs=tuple(rows))


@pytest.mark.parametrize("outcome", ["left", "stuck", "not-reached"])
def test_search_without_a_field_or_a_fault_does_not_say_that_it_found_no_bug(outcome):
    report = with_min_coverage(with_rows(outcome))

    assert report.exit_code == 12
    assert "bugs: unknown, because no field and no fault was tried" in "".join(summary_of(report))
    assert all("no field and no fault" in view(report) for view in (junit_xml, job_summary))
    assert "NO FINDING" not in html_page(report)


@pytest.mark.parametrize(
    ("outcomes", "least", "code"),
    [
        ("left", "0", 12),
        ("passed left", "0", 0),
        ("left", "1", 12),
        ("rejected", "1", 12),
        ("passed left left", "2", 12),
        ("passed choice left", "2", 0),
        ("passed rejected", "10", 0),
        ("passed stuck", "100%", 12),
        ("passed left left", "33%", 0),
        ("passed left left", "34%", 12),
        ("", "10", 12),
    ],
)
def test_min_coverage_decides_the_exit_code(outcomes, least, code):
    report = with_min_coverage(with_rows(*outcomes.split()), min_coverage_of(least))

    assert report.exit_code == code


def test_results_of_another_build_are_not_covered(scripted):
    earlier = scripted(faults=())
    scripted.program = "second"

    lines = summary_of(scripted(faults=(), resume=[earlier]), "--report r.json --resume r.json")

    assert lines[1] == "covered: 0 of 12 runs, 0 passed"
    assert "12 runs with only another build's result" in lines[2]
    assert lines[-1] == "next: conclave explore a.yaml"


def test_resumed_search_of_another_build_is_inconclusive(scripted):
    earlier = scripted(faults=())
    same = with_min_coverage(scripted(faults=(), resume=[earlier]))
    scripted.program = "second"

    changed = with_min_coverage(scripted(faults=(), resume=[earlier]))

    assert (same.exit_code, changed.exit_code) == (0, 12)
    assert changed.hint.startswith("the program has changed")


def test_search_without_a_time_limit_needs_all_results_from_this_build():
    current = with_rows("passed", "passed")
    *others, last = current.runs
    mixed = replace(current, runs=(*others, replace(last, program_changed=True)))

    assert [with_current_results(each).exit_code for each in (current, mixed)] == [0, 12]
