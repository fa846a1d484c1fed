"""The HTML report of a search shows all of it, and a program's text stays text."""

from __future__ import annotations

import re
from xml.etree import ElementTree

import pytest
from msgspec.structs import replace

from conclave.tools.explore.report.document import Trace, TraceMark
from conclave.tools.explore.report.view.page import ROWS_AFTER, ROWS_BEFORE, html_page
from tests.support.search_report import HOSTILE, found, inconclusive, record, without_runs


def body_of(report):
    """The body is also XML, so a strict parser can read it."""
    page = html_page(report).encode().decode()
    return ElementTree.fromstring(re.search("<body>.*</body>", page, re.DOTALL)[0])


def text_of(element):
    return " ".join(" ".join(element.itertext()).split())


def sides_of(trace):
    report = found()
    finding = replace(report.findings[0], clean_trace=trace)
    return body_of(replace(report, findings=(finding,))).findall(".//div[@class='traces']/div")


def test_finding_has_its_trace_beside_the_clean_one():
    sides = sides_of(found().findings[0].clean_trace)

    faulty, clean = ([(li.get("class"), text_of(li)) for li in it.iter("li")] for it in sides)
    assert faulty == [
        ("mark", "-0.021 s step 1: exec: move"),
        ("request", "-0.011 s bank range bank/ rev 2"),
        ("point", "-0.001 s bank put bank/a rev 2"),
        ("fault", "+0.000 s fault: crash at bank put bank/a"),
    ]
    assert clean[2:] == [
        ("point", "+0.000 s bank put bank/a rev 2"),
        ("request", "+0.010 s bank put bank/b rev 2"),
    ]


def test_point_is_not_folded_into_equal_requests():
    polls = tuple(record(1_000 + 10 * number, "range", "job") for number in range(5))

    _, side = sides_of(Trace(records=polls, point=2, time_ms=1_020))

    rows = [(li.get("class"), "2 times" in text_of(li)) for li in side.iter("li")]
    assert rows == [("request", True), ("point", False), ("request", True)]


def test_long_trace_is_open_around_a_step_and_says_what_it_lacks():
    puts = tuple(record(number, "put", f"key/{number}") for number in range(100))
    step = TraceMark(49.5, "step 2")

    _, side = sides_of(Trace(records=puts, marks=(step,), omitted=7, time_ms=step.time_ms))

    before, after = side.findall("div/ol")
    assert (len(before), len(after)) == (ROWS_BEFORE, ROWS_AFTER)
    assert text_of(after[0]) == "+0.000 s step 2"
    assert len(list(side.iter("li"))) == 101
    assert "Omitted: 7 records" in text_of(side)


def test_page_has_the_command_the_notes_and_all_runs_with_failures_first():
    body = body_of(found())

    outcomes = [text_of(row[1])[2:] for row in body.findall(".//section[@id='runs']//tbody/tr")]
    assert outcomes == ["failed", "failed", "flaky", "not reached", "passed", "left"]
    for text in (
        "conclave explore bank.yaml --only 'crash at bank put bank/a'",
        "the total is 90",
        "step 1 hangs in 1 of 2 runs",
        "no requests from audit were seen",
        "Not tested: 1 of 6 runs.",
    ):
        assert text in text_of(body)


def test_finding_precedes_the_notes_and_minor_ones_are_collapsed():
    body = body_of(replace(found(), notes=("add a rule", "was down"), minor_notes=("was down",)))

    assert text_of(body).index("the total is 90") < text_of(body).index("add a rule")
    assert text_of(body.find(".//section[@id='notes']/details/ul")) == "was down"
    assert text_of(body).count("was down") == 1


@pytest.mark.parametrize(
    ("report", "texts"),
    [
        (inconclusive(), ["INCONCLUSIVE", "step 1 fails", "connection refused", "a ready check"]),
        (without_runs(outcome="interrupted"), ["INTERRUPTED"]),
        (without_runs(outcome="passed"), ["This shard has no runs."]),
    ],
)
def test_search_without_runs_says_why(report, texts):
    assert [each for each in texts if each not in text_of(body_of(report))] == []


@pytest.mark.parametrize("report", [found(HOSTILE), inconclusive(HOSTILE)])
def test_hostile_text_stays_text_and_links_stay_in_the_page(report):
    page, body = html_page(report), body_of(report)

    assert "<script>alert" not in page
    assert "<script>alert(1)</script>" in text_of(body)
    assert not set(page) & set("\x00\x1b\x0b\ufffe\u202e")
    assert "default-src 'none'" in page
    targets = {f"#{each.get('id')}" for each in body.iter()}
    assert {each.get("href") for each in body.iter("a")} <= targets
