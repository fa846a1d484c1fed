"""All views agree with the verdict, and claim only what the run has tested."""

from __future__ import annotations

import html
import re
from collections.abc import Callable
from functools import cache, partial
from typing import Any, NamedTuple
from xml.etree import ElementTree

import msgspec
import pytest
from msgspec.structs import replace

from conclave.cluster.dashboard.reports import summarise
from conclave.tools.check import History
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.report.document import Outcome, Report, ServiceOutage
from conclave.tools.drill.view.compare import compare_reports, comparison_lines
from conclave.tools.drill.view.junit import junit_xml
from conclave.tools.drill.view.markdown import github_summary, markdown_text
from conclave.tools.drill.view.page import html_page
from conclave.tools.drill.view.text import report_lines
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.plan.drill import Budget, Drill, Steady, Workload
from conclave.tools.scenario.plan.file import write_drill
from conclave.tools.scenario.plan.service import ServiceBudget
from tests.support import drill_report
from tests.support.weakness import CASES, RECORDED, Recorded
from tests.tools.drill.judge.test_judge import lose, play
from tests.tools.drill.row import fault

APP = ServiceRun(name="app", probes=10)
FOUND = "found a weakness of app: 31% of its requests failed; the limit is 10%"
NOT_TESTED = "not tested: no other replica took over"
WARNING = "fault 1 met no message"
LIMITS = Budget(unavailable_max_ms=1_000, recover_max_ms=1_000, elections_max=2)


class Views(NamedTuple):
    """The words of each view, and the JUnit cases that pass."""

    terminal: str
    markdown: str
    github: str
    page: str
    junit: str
    passing: set[str]

    @property
    def texts(self) -> tuple[str, ...]:
        return self[:5]


def views_of(report: Report) -> Views:
    page = re.sub(r"<(style|script|svg).*?</\1>|<[^>]*>", " ", html_page(report), flags=re.S)
    markdown = (re.sub(r"\\|\*\*", "", write(report)) for write in (markdown_text, github_summary))
    root = ElementTree.fromstring(junit_xml([report]))
    texts = ("\n".join(report_lines(report)), *markdown, html.unescape(page), *root.itertext())
    words = [" ".join(text.split()) for text in (*texts[:4], " ".join(texts[4:]))]
    return Views(*words, {case.attrib["name"] for case in root.iter("testcase") if not len(case)})


def judged(happen: Any = lambda _: None, **known: Any) -> Report:
    run, stage = play(happen, **known)
    return judge_run(run, stage.history())


def promising(**promises: Any) -> Report:
    return judged(services=(replace(APP, promises=PromiseRun(**promises)),))


def with_workload(**workload: Any) -> Report:
    plan = write_drill(Drill(name="test", steps=(), workload=Workload(**workload)))
    return judged(plan=plan, budget=Budget(unavailable_max_ms=1_000))


def without_load() -> Report:
    run, _ = play(budget=Budget(unavailable_max_ms=1_000), steady=Steady(operations_min=0))
    return judge_run(run, History())


def unsettled() -> Report:
    return judged(recording=replace(play()[0].recording, settled=False, note="no member answers"))


def with_verdict(outcome: Outcome, reason: str, service: Any = "passed") -> Report:
    """Return a report with the verdict of a row of `conclave drill service`."""
    report = judged(services=(APP,))
    services = (replace(report.services[0], outcome=service),)
    name = outcome.name.lower()
    return replace(report, outcome=name, exit_code=outcome, reasons=(reason,), services=services)


def recorded(name: str) -> Report:
    """Return the report of a recorded drill. Its load on etcd is not recorded."""
    run = msgspec.json.decode((RECORDED / f"{name}.json").read_bytes(), type=Recorded).run
    recording = replace(run.recording, endpoints=0)
    return judge_run(replace(run, steady=Steady(operations_min=0), recording=recording), History())


REPORTS: dict[str, Callable[[], Report]] = {
    **{name: partial(recorded, name) for name in CASES},
    "passed": drill_report.leader_kill,
    "over budget": drill_report.over_budget,
    "lost": partial(judged, lose, services=(APP,)),
    "probed": partial(judged, services=(APP,)),
    "no probe": partial(judged, services=(replace(APP, probes=0),)),
    "down": partial(judged, services=(replace(APP, down="HTTP status 503"),)),
    "unmeasured": partial(
        judged, services=(replace(APP, budget=ServiceBudget(stale_max_ms=1_000)),)
    ),
    "writes kept": partial(promising, keys=("writes",), writes=((1, True, 1),)),
    "writes lost": partial(promising, keys=("writes",), writes=((1, True, 0),)),
    "writes refused": partial(promising, keys=("writes",), writes=((1, False, 0),)),
    "writes not listed": partial(promising, keys=("writes",), list_error="exit code 1"),
    "one replica": partial(promising, keys=("leads",), leads=(("app", 0.0, 0.0, True),)),
    "no step": partial(judged, services=(APP,), injections=(), void="not steady", budget=LIMITS),
    "no fault": partial(judged, injections=(), budget=LIMITS),
    "aborted": partial(judged, services=(APP,), aborted="step 2: no new leader"),
    "command failed": partial(judged, services=(APP,), exec_failed="exit code 1"),
    "no load": without_load,
    "no writers": partial(with_workload, rate=0.0),
    "no leases": partial(with_workload, leases=0, watchers=0),
    "unsettled": unsettled,
    "found": partial(with_verdict, Outcome.BUDGET, FOUND, "budget"),
    "not tested": partial(with_verdict, Outcome.VOID, NOT_TESTED),
    "warned": lambda: replace(drill_report.leader_kill(), warnings=(WARNING,)),
}
each_report = pytest.mark.parametrize("name", REPORTS)


@cache
def shown(name: str) -> tuple[Report, Views]:
    report = REPORTS[name]()
    return report, views_of(report)


def ticks(views: Views, check: str) -> set[bool]:
    """Return whether the views give a check a tick; two values = they disagree. With services, the
    terminal and its copy in JUnit have one line for the checks of the built-in workload."""
    of_etcd = not check.startswith(("service", "writes", "exec"))
    folded = of_etcd and "built-in workload: " in views.terminal
    label = "checkers agree" if check == "cross-check" else check
    texts = (views.markdown, views.github, views.page) if folded else views.texts
    return {f"check {check}" in views.passing, *(f" {label} ✓" in text for text in texts)}


def test_reports_have_every_outcome() -> None:
    reports = [shown(name)[0] for name in REPORTS]
    of_services = {service.outcome for report in reports for service in report.services}

    assert {report.exit_code for report in reports} == set(Outcome)
    assert of_services >= {"passed", "budget", "down"}


@each_report
def test_service_has_a_tick_only_if_the_verdict_clears_it(name: str) -> None:
    report, views = shown(name)
    completed = report.outcome not in ("void", "aborted") and name != "command failed"

    for service in report.services:
        damaged = service.writes and (service.writes.lost or service.writes.doubled)
        cleared = completed and service.outcome == "passed" and not damaged
        assert ticks(views, f"service {service.name}") == {cleared}


@each_report
def test_check_that_is_not_ok_has_no_tick(name: str) -> None:
    report, views = shown(name)

    for check in report.checks:
        assert ticks(views, check.name) in (
            [{True}, {False}] if check.result == "ok" else [{False}]
        )


@each_report
def test_only_a_passed_report_looks_passed(name: str) -> None:
    report, views = shown(name)
    passed = report.outcome == "passed"

    assert ("outcome" in views.passing) == passed
    assert {"✓ PASSED" in views.terminal, "✓ PASSED" in views.page} == {passed}
    assert views.markdown.startswith("## ✓") == passed
    assert not passed or not any("✗" in text for text in views.texts)


@each_report
def test_main_reason_precedes_every_other_explanation(name: str) -> None:
    report, views = shown(name)

    for reason in report.reasons[:1]:
        for text in views.texts:
            before, found, _ = text.partition(reason[:60])
            assert found
            assert not re.search(
                "limit|check|is inconclusive|was lost", before.replace(report.title, "")
            )
        assert reason.startswith(summarise(msgspec.to_builtins(report))["reason"][:60] or "?")


@each_report
def test_claim_about_writes_names_whose_writes_were_checked(name: str) -> None:
    report, views = shown(name)
    checked = {
        each.name
        for each in report.services
        if each.writes and each.writes.acked and not each.writes.lost
    }
    if report.operations.acked and not report.operations.lost:
        checked.add("the built-in workload")
    claimed = checked if report.outcome in ("passed", "budget") else set()

    for text in (views.markdown, views.github, views.page):
        assert set(re.findall("No acknowledged write of (.*?) was lost", text)) == claimed
        assert not re.search("no (data|write) was lost|all (promises|guarantees)", text, re.I)


@each_report
def test_service_is_cleared_only_of_what_was_measured(name: str) -> None:
    report, views = shown(name)

    for service in report.services:
        unmeasured = {
            "outage": not service.probes,
            "second leader": service.two_leaders_max_ms is None,
            "stale data": service.stale_max_ms is None,
        }
        for text in views.texts:
            cleared = " ".join(re.findall(rf"{service.name} had no [^.]*|no outage", text))
            assert [word for word, so in unmeasured.items() if so and word in cleared] == []


@pytest.mark.parametrize(
    ("name", "cases"),
    [
        ("writes refused", ["check writes of app"]),
        ("no step", ["budget unavailable_max", "budget recover_max", "budget elections_max"]),
        ("no fault", ["budget recover_max", "budget elections_max"]),
        ("no load", ["budget unavailable_max", "check linearizability", "check watch"]),
        ("no writers", ["budget unavailable_max"]),
        ("no leases", ["check lease", "check watch"]),
        ("unmeasured", ["budget app.stale_max", "check service app"]),
        ("not tested", ["check service app"]),
        ("warned", ["warning 1"]),
    ],
)
def test_junit_skips_what_was_not_tested(name: str, cases: list[str]) -> None:
    root = ElementTree.fromstring(junit_xml([shown(name)[0]]))

    assert {case.get("name") for case in root.iterfind(".//testcase[skipped]")} >= {*cases}


def test_junit_passes_what_was_tested() -> None:
    report, views = shown("writes kept")
    checks = {f"check {check.name}" for check in report.checks}

    assert views.passing == {"outcome", *checks}


@pytest.mark.parametrize(
    ("name", "count"), [("no load", "lost"), ("unsettled", "lost"), ("no load", "stale")]
)
def test_count_that_was_not_tested_is_not_zero(name: str, count: str) -> None:
    for text in shown(name)[1].texts:
        assert f"{count} ?" in text
        assert f"0 {count}" not in text


@pytest.mark.parametrize("name", ["found", "not tested"])
def test_verdict_of_a_row_gets_no_other_explanation(name: str) -> None:
    for text in shown(name)[1].texts:
        assert not re.search("was exceeded|traffic|shows nothing", text)


def test_warning_of_a_passed_report_is_in_every_view() -> None:
    report, views = shown("warned")

    assert all(f"arning: {WARNING}" in text for text in views.texts)
    assert summarise(msgspec.to_builtins(report))["warnings"] == [WARNING]
    assert "1 warning" in comparison_lines(compare_reports([report], [report]))[0]


@pytest.mark.parametrize(
    ("name", "metric"), [("no probe", "app outage"), ("no load", "unavailable")]
)
def test_outage_that_was_not_measured_is_not_compared_or_listed(name: str, metric: str) -> None:
    report, _ = shown(name)
    row = summarise(msgspec.to_builtins(report))

    assert metric not in {each.name for each in compare_reports([report], [report]).changes}
    assert row["services"] == {}
    assert (row["unavailable_max_ms"] is None) == (name == "no load")


def test_outage_that_lasts_into_the_next_fault_is_named_for_both() -> None:
    report = judged(services=(APP,), injections=(fault(50, 60), fault(100, 110, number=2)))
    outage = ServiceOutage(began_ms=55.0, ended_ms=150.0, error="503", injection=1)
    services = (replace(report.services[0], outages=(outage,)),)

    text = views_of(replace(report, services=services)).terminal

    assert re.search("Fault 1.*app was unavailable for 95 ms.*Fault 2.*was still unavailable", text)


def test_terminal_explains_the_columns_of_a_service_outage() -> None:
    report = judged(services=(APP,), injections=(fault(50, 60),))
    outage = ServiceOutage(began_ms=55.0, ended_ms=150.0, error="503", injection=1)
    with_outage = replace(report, services=(replace(report.services[0], outages=(outage,)),))

    assert "served, cluster: time from the fault" in views_of(with_outage).terminal
    assert "served, cluster" not in views_of(report).terminal
