"""A search as JUnit XML: only a run that has passed looks like a pass."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from conclave.tools.explore.report.view.junit import junit_xml
from tests.support.search_report import HOSTILE, found, inconclusive, without_runs


def results_of(report):
    cases = ElementTree.fromstring(junit_xml(report).encode()).iter("testcase")
    return {case.get("name"): [(each.tag, each.get("message")) for each in case] for case in cases}


def test_each_run_is_a_case_with_its_reason():
    run = "crash at bank put bank/a"

    assert results_of(found()) == {
        run: [("failure", "step 2 fails if bank crashes after its put of bank/a")],
        f"{run} #2": [("failure", f"step 2 fails, as with '{run}'")],
        f"{run} #3": [("skipped", "flaky: step 1 hangs in 1 of 2 runs")],
        f"{run} #4": [("skipped", "not reached: the fault was not injected in 2 runs")],
        f"{run} #5": [],
        f"{run} #6": [("skipped", "left: the search ended before this run")],
    }


def test_failure_has_the_finding_and_the_document_has_counts_and_notes():
    root = ElementTree.fromstring(junit_xml(found()))

    counts = [root.get(name) for name in ("tests", "failures", "errors", "skipped", "time")]
    assert counts == ["6", "2", "0", "3", "9.000"]
    assert "the total is 90" in root.findtext(".//failure")
    assert "--only 'crash at bank put bank/a'" in root.findtext(".//failure")
    assert "no requests from audit were seen" in root.findtext(".//system-out")


@pytest.mark.parametrize(
    ("report", "result"),
    [
        (inconclusive(), ("error", "inconclusive: clean run 1: step 1 fails")),
        (without_runs(outcome="interrupted"), ("error", "interrupted")),
        (without_runs(outcome="passed"), ("skipped", "this shard has no runs")),
    ],
)
def test_search_without_a_result_is_no_pass(report, result):
    assert results_of(report) == {"search": [result]}


@pytest.mark.parametrize("report", [found(HOSTILE), inconclusive(HOSTILE)])
def test_hostile_text_stays_text(report):
    root = ElementTree.fromstring(junit_xml(report).encode())

    assert root.find(".//script") is None
    assert "<script>alert(1)</script>" in "".join(root.find("testsuite").itertext())
