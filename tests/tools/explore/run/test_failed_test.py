"""Searches with a test on the scripted back end. `simulated` explains the words of its programs."""

import dataclasses
import json

import pytest
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.plan.scenario import from_one_shot, with_entries
from conclave.tools.explore.report.resume import Origin
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.report.view import brief
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from conclave.tools.explore.report.view.text import report_lines
from conclave.tools.explore.search import Search
from conclave.tools.explore.suite import Suite
from conclave.tools.scenario.plan.service import ServicePlan
from tests.tools.explore.recorded import scenario_of
from tests.tools.explore.simulated import ScriptedBackend

LOST = "lost at test put a"
IGNORES = {"ON_ERROR": "ignore"}


def failing(text, then="range a"):
    return f"put a; {then}; failed say {text}; failed exit 1; exit 0"


PASSES = "put a; exit 0"
WRONG = failing("got 2, want 1")
ERROR = failing("etcdserver: request timed out", then="sleep 0")
RAISED = "panic: etcdserver: request timed out"
UNCLEAR = failing("cannot sell", then="sleep 0")


def alone(test, **keys):
    scenario = scenario_of(json.dumps({"steps": [{"test": test}], **keys}))
    plan = replace(scenario.drill.services["test"], env=IGNORES)
    return scenario.with_keys(services={"test": plan})


def beside(app, test, **keys):
    services = {"app": {"run": app}}
    return scenario_of(json.dumps({"services": services, "steps": [{"test": test}], **keys}))


@pytest.fixture
def search_of(tmp_path):
    def search_of(scenario, *only, faults=(), origin=None):
        backend, choice = ScriptedBackend(scenario, Workspace(tmp_path)), read_choice(only, faults)
        choice = dataclasses.replace(choice, is_shared=origin is not None)
        return Search(backend, choice, str, machine=Machine(tmp_path), origin=origin)

    return search_of


def result_of(report):
    return *(row.outcome for row in report.runs), report.exit_code


@pytest.mark.parametrize(
    ("test", "keys", "result"),
    [
        (PASSES, {}, ("passed", 0)),
        (WRONG, {}, ("failed", 11)),
        (ERROR, {}, ("injected-error", 0)),
        (UNCLEAR, {}, ("unclear", 12)),
        (UNCLEAR, {"allow_error": "cannot"}, ("injected-error", 0)),
        (UNCLEAR, {"allow_error": "cannot", "fail_on": "sell"}, ("failed", 11)),
        (ERROR, {"fail_on": "exit code 1"}, ("failed", 11)),
        (failing("9 | cannot; failed say 2 != 1"), {"allow_error": "cannot"}, ("failed", 11)),
        ("put a; failed say 1 skipped; exit 0", {}, ("not-reached", 12)),
        (ERROR.replace("exit 1", "sleep 40"), {}, ("passed", 0)),
        ("put a; failed exit 0; range a; exit 0", {}, ("not-reached", 12)),
        ("put a; range a; exit 0", {}, ("passed", 0)),
        (failing(RAISED, then="failed put a"), {}, ("unclear", 12)),
        (failing(RAISED, then="put a 0"), {}, ("injected-error", 0)),
        ("put a; failed sleep 40; exit 0", {}, ("passed", 0)),
        ("put a; failed sleep 999; exit 0", {}, ("failed", 11)),
        (ERROR.replace("exit 1", "sleep 999"), {}, ("unclear", 12)),
        ("put a; say cannot; exit 1", {"allow_error": "cannot"}, (12,)),
        ("exit 0", {}, (12,)),
    ],
)
def test_output_of_a_test_decides_its_run(search_of, test, keys, result):
    assert result_of(search_of(alone(test, **keys), LOST).run()) == result


def test_test_that_cannot_be_built_shows_the_end_of_its_output(search_of):
    report = search_of(alone("say no plug-in; " + "say advice; " * 6 + "exit 1")).run()

    assert "no plug-in" in report.detail


def test_no_fault_stops_a_test_that_is_alone(search_of):
    report = search_of(alone(f"mark l 5; {PASSES}"), faults=["all"]).run(only_list=True)

    assert {row.fault for row in report.runs} == {"lost", "reject", "delay"}
    with pytest.raises(BadRequest, match="'crash' needs a service"):
        search_of(alone(PASSES), faults=["crash"])


@pytest.mark.parametrize(
    ("test", "outcome"),
    [
        ("needs-app connection refused", "injected-error"),
        ("needs-app no result", "unclear"),
        ("set a 1; sleep 1", "passed"),
    ],
)
def test_test_beside_a_service_is_neither_retried_nor_compared(search_of, test, outcome):
    scenario = beside("watch maps; copy-changes a b", test, kubernetes=True)

    report = search_of(scenario, "down at app step 1").run()

    assert [(row.outcome, row.retries) for row in report.runs] == [(outcome, ())]


@pytest.mark.parametrize(("wait_s", "outcome"), [(0, "injected-error"), (8, "unclear")])
def test_error_of_a_service_has_to_end_with_the_fault(search_of, wait_s, outcome):
    scenario = beside("watch a", f"ask put a or sleep {wait_s} or fail 500 != 200")

    assert search_of(scenario, "lost at app put a").run().runs[0].outcome == outcome


def test_each_report_shows_an_unclear_output(search_of):
    report = search_of(alone(UNCLEAR.replace("sell", "sold-out")), LOST).run()

    views = (
        brief.summary_lines(report),
        report_lines(report),
        [junit_xml(report)],
        [html_page(report)],
    )
    assert all("cannot sold-out" in "\n".join(lines) for lines in views)
    assert "--allow-error" in report.hint


def test_printed_entry_accepts_the_finding_of_a_test(search_of):
    (finding,) = search_of(alone(WRONG), LOST).run().findings

    same, other = (with_entries(alone(it), finding.accept) for it in (WRONG, failing("3, want 1")))

    assert result_of(search_of(same, LOST).run()) == ("accepted", 0)
    assert result_of(search_of(other, LOST).run()) == ("failed", 11)


def test_failed_first_run_of_a_program_is_shown_and_can_fail(search_of):
    program = from_one_shot(ServicePlan(run=WRONG.replace("failed", "first failed")), {})

    shown = search_of(program, "lost at app put a").run()
    strict = search_of(program.with_keys(fail_on=("want",)), "lost at app put a").run()

    lines = brief.summary_lines(shown)
    assert (result_of(shown), result_of(strict)) == (("passed", 0), ("failed", 11))
    assert "  got 2, want 1" in lines
    assert "--test" in " ".join(lines)
    assert "fail_on: got 2, want 1" in strict.findings[0].detail


# Several tests.


@pytest.fixture
def suite(search_of):
    def suite(*tests, only=(), earlier=None, **options):
        def own_search(test, origin):
            return search_of(alone(test), *only, faults=["lost"], origin=origin)

        rows = (*earlier.runs, *earlier.other_runs) if earlier else ()
        return Suite(tests, own_search, Origin(rows=rows), Listener()).run(**options)

    return suite


@pytest.mark.parametrize(
    ("tests", "outcomes", "code"),
    [
        ((PASSES, ERROR), ["passed", "passed"], 0),
        ((UNCLEAR, WRONG, PASSES), ["inconclusive", "found", "passed"], 11),
        ((PASSES, "exit 1"), ["passed", "inconclusive"], 12),
        (("exit 0", PASSES), ["skipped", "passed"], 0),
        (("exit 0", "range a; exit 0"), ["skipped", "skipped"], 12),
    ],
)
def test_worst_test_decides(suite, tests, outcomes, code):
    report = suite(*tests)

    assert ([each.outcome for each in report.tests], report.exit_code) == (outcomes, code)


@pytest.mark.parametrize(
    ("other", "result"), [("b", ("passed", "passed", 0)), ("c", ("passed", 12))]
)
def test_each_selected_run_has_to_be_in_some_test(suite, other, result):
    report = suite(PASSES, "put b; exit 0", only=[LOST, f"lost at test put {other}"])

    assert result_of(report) == result


def test_runs_with_one_name_keep_their_own_findings(suite):
    other = failing("got 3, want 1")

    report = suite(WRONG, other)

    assert [(row.test, row.finding) for row in report.runs] == [(WRONG, 1), (other, 2)]
    assert [each.number for each in report.findings] == [1, 2]


def test_resumed_search_begins_with_the_test_that_was_left(suite):
    first = suite(PASSES, WRONG, for_s=0)
    second = suite(PASSES, WRONG, earlier=first, for_s=0)
    third = suite(PASSES, WRONG, earlier=second)

    assert "1 of 2 tests not started" in " ".join(brief.summary_lines(first))
    assert (first.exit_code, second.exit_code, third.exit_code) == (0, 11, 11)
    assert [(row.test, row.taken_over) for row in third.runs] == [(WRONG, False), (PASSES, True)]
