"""The headline of every format is the worst finding, with its fault and node."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import msgspec
import pytest
from msgspec.structs import replace

from conclave.cluster.dashboard.reports import summarise
from conclave.tools.cli.drill_result import check_passed
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.drill.judge.finding.limit import KINDS
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.report.document import Injection, Outcome, Report
from conclave.tools.drill.view.junit import junit_xml
from conclave.tools.drill.view.markdown import github_summary, markdown_text
from conclave.tools.drill.view.page import html_page
from conclave.tools.drill.view.text import report_lines
from conclave.tools.scenario.plan.drill import Budget, Steady
from conclave.tools.scenario.plan.service import ServiceBudget
from tests.support.traced_run import PAUSE, report_of, two_leaders
from tests.tools.drill.judge.test_judge import lose, play
from tests.tools.drill.judge.test_service import DEATH
from tests.tools.drill.row import fault
from tests.tools.drill.stage import Stage

TIGHT = ServiceBudget(unavailable_max_ms=500)
TWO_LEADERS = (
    "app had two leaders (app-2, app-1): app.two_leaders_max was 14.0s, the limit is 1.0s"
    " (during fault 2: pause app-1)"
)
FAULTS = (fault(2_000, 3_000), replace(PAUSE, number=2, ended_ms=16_500.0))


def outage(service: str, at_ms: float, length_ms: float) -> list[dict[str, Any]]:
    began = {"type": "service.unavailable", "at_ms": at_ms, "late_ms": 0.0, "error": "refused"}
    ended = {"type": "service.available", "at_ms": at_ms + length_ms, "after_ms": length_ms}
    return [{**each, "node": service} for each in (began, ended)]


def split_brain(**known: Any) -> Report:
    """The outage of the service is longer than its time with two leaders, and comes first."""
    known = {"injections": FAULTS, "events": tuple(outage("app", 2_100, 20_000)), **known}
    return report_of(two_leaders(probes=10, budget=TIGHT), [], **known)


def unavailable(**lengths_ms: float) -> Report:
    """Each service has a short outage during the first fault, and one during the second."""
    services = tuple(ServiceRun(name=name, probes=10, budget=TIGHT) for name in lengths_ms)
    events = [
        event
        for name, length_ms in lengths_ms.items()
        for event in (*outage(name, 2_100, 600), *outage(name, 10_100, length_ms))
    ]
    return report_of(services[0], [], services=services, injections=FAULTS, events=tuple(events))


def last_line(*reports: Report) -> Failure:
    with pytest.raises(Failure) as raised:
        check_passed([(Path(f"run-{place}"), each) for place, each in enumerate(reports)])
    return raised.value


def test_two_leaders_head_every_format() -> None:
    report = split_brain()

    assert report.reasons[1].startswith("app.unavailable_max was 20.0s")
    assert report_lines(report)[0] == f"test  ✗ OVER BUDGET  {TWO_LEADERS}"
    assert str(last_line(report)) == TWO_LEADERS
    for text in (markdown_text(report), github_summary(report)):
        assert text.split("\n\n")[1].replace("\\", "") == f"**{TWO_LEADERS}**"
    assert f'<li class="headline">{TWO_LEADERS}</li>' in html_page(report)
    failure = next(ElementTree.fromstring(junit_xml([report])).iter("failure"))
    assert failure.attrib["message"].endswith(TWO_LEADERS)
    assert summarise(msgspec.to_builtins(report))["reason"] == TWO_LEADERS
    assert TWO_LEADERS in repr(report)


@pytest.mark.parametrize(
    ("known", "outcome"),
    [
        ({"steady": Steady(operations_min=1e6)}, Outcome.BUDGET),
        ({"events": ({**DEATH, "type": "node.exited", "reason": "killed"},)}, Outcome.BUDGET),
        ({"aborted": "wait: no leader"}, Outcome.ABORTED),
        ({"exec_failed": "./check.sh: exit code 1"}, Outcome.VIOLATED),
        ({"events": ({**DEATH, "node": "app-1"},)}, Outcome.VIOLATED),
    ],
)
def test_two_leaders_come_before_other_troubles(known: dict[str, Any], outcome: Outcome) -> None:
    report = split_brain(**known)

    assert (report.exit_code, report.reasons[0]) == (outcome, TWO_LEADERS)


def test_lost_writes_of_a_service_come_before_two_leaders() -> None:
    service = two_leaders()
    writes = {"writes": ((7, True, 0), (8, True, 2)), "write_times": ((7, 5e3, 5.1e3),)}
    promises = replace(service.promises, keys=("leads", "writes"), **writes)

    report = report_of(replace(service, promises=promises), [], injections=FAULTS)

    assert [each.kind for each in report.findings] == ["lost", "duplicated", "two-leaders"]
    assert report.reasons[0].endswith("lost: 7 (the last one before fault 2: pause app-1)")
    assert report.reasons[1].endswith("8 (it is not known which of the 2 faults caused it)")


def test_longest_outage_comes_first_and_names_its_own_fault() -> None:
    report = unavailable(web=700, shop=3_000)

    assert report.reasons[0] == (
        "shop.unavailable_max was 3.00s, the limit is 0.50s (during fault 2: pause app-1)"
    )


@pytest.mark.parametrize(
    ("faults", "origin"),
    [
        ((fault(20, 40), fault(90, 150, 2)), "on n1 during fault 2: kill n1"),
        ((fault(20, 40), fault(110, 150, 2), fault(160, 170, 3)), "on n1 before fault 2: kill n1"),
        ((fault(20, 40),), "on n1 60 ms after the end of fault 1: kill n1"),
        ((), "on n1"),
    ],
)
def test_lost_write_names_its_fault(faults: tuple[Injection, ...], origin: str) -> None:
    run, stage = play(lose, injections=faults, budget=Budget(elections_max=0))

    report = judge_run(run, stage.history())

    assert report.reasons[0] == f"1 acknowledged writes were lost (the last one {origin})"


def test_each_broken_guarantee_names_the_fault_at_its_time() -> None:
    def read_stale(stage: Stage) -> None:
        stage.put()
        stage.read_old(1)

    faults = (fault(20, 40), fault(90, 150, 2), fault(160, 170, 3))
    run, stage = play(read_stale, injections=faults)

    report = judge_run(run, stage.history())

    assert report.reasons[0].startswith("1 linearizable reads were stale")
    assert len(report.reasons) > 1
    assert all(each.endswith("on n1 during fault 2: kill n1)") for each in report.reasons)


def test_long_headline_keeps_its_fault() -> None:
    run, stage = play(exec_failed=f"./check.sh: exit code 1: {'output ' * 200}")

    headline = report_lines(judge_run(run, stage.history()))[0]

    assert "exec: ./check.sh: exit code 1" in headline
    assert headline.endswith("(after fault 1: kill n1)")


def test_last_line_of_several_runs_has_their_worst_finding() -> None:
    short, long = unavailable(web=700), replace(unavailable(web=3_000), name="second")
    run, stage = play(aborted="wait: no leader")
    aborted = judge_run(run, stage.history())

    assert str(last_line(short, long, short)).endswith(f"did not pass: second: {long.reasons[0]}")
    assert str(last_line(long, aborted)).endswith("wait: no leader")
    failure = last_line(long, aborted, split_brain())
    assert (str(failure).endswith(TWO_LEADERS), failure.code) == (True, Outcome.ABORTED)


def test_every_limit_has_a_kind() -> None:
    limits = {*Budget.__struct_fields__, *ServiceBudget.__struct_fields__}

    assert {name.removesuffix("_ms") for name in limits} == set(KINDS)
