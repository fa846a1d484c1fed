"""Timeline and latency as SVG."""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from xml.etree import ElementTree

import msgspec
import pytest

from conclave.tools.drill.report.document import DrillFinding, Report
from conclave.tools.drill.view.chart import (
    lanes,
    latency_svg,
    timeline_svg,
)
from conclave.tools.report.drawing import COLOURS, LEFT, LETTER, OF_PAGE, WIDTH, round_step
from tests.support import drill_report


@pytest.mark.parametrize("draw", [timeline_svg, latency_svg])
@pytest.mark.parametrize(
    "make", [drill_report.leader_kill, drill_report.void, drill_report.hostile]
)
def test_svg_is_xml_and_always_the_same(
    make: Callable[[], Report], draw: Callable[[Report], str]
) -> None:
    svg = draw(make())

    assert ElementTree.fromstring(svg).tag.endswith("svg")
    assert svg == draw(make())


def test_lanes_have_the_cause_above_its_effects() -> None:
    names = [lane.name for lane in lanes(drill_report.leader_kill())]

    assert names == [
        "faults",
        "leader",
        "campaigns",
        "outage failover",
        "outage :2379",
        "outage :22379",
        "outage :32379",
    ]


def test_lanes_without_events_show_outages() -> None:
    names = [lane.name for lane in lanes(drill_report.against_etcd())]

    assert names[:2] == ["faults", "outage failover"]


def test_lanes_show_a_fault_without_an_end_until_the_run_is_over() -> None:
    report = drill_report.leader_kill(faults=1)
    lasting = msgspec.structs.replace(report.injections[0], ended_ms=None)
    faults = lanes(msgspec.structs.replace(report, injections=(lasting,)))[0]

    assert faults.bars[0].began_ms + faults.bars[0].length_ms == report.duration_ms


@pytest.mark.parametrize("draw", [timeline_svg, latency_svg])
def test_svg_takes_its_colours_from_the_page(draw: Callable[..., str]) -> None:
    svg = draw(drill_report.leader_kill(), OF_PAGE)

    assert [value for value in COLOURS.values() if value in svg] == []
    assert "var(--load)" in svg


def test_timeline_draws_each_fault_where_it_began() -> None:
    report = drill_report.leader_kill(faults=2)
    root = ElementTree.fromstring(timeline_svg(report))
    styles = [one for one in root.iter() if "stroke-dasharray:2 2" in one.get("style", "")]
    share = [(float(one.get("x1", "0")) - 120) / (948 - 120) for one in styles]

    expected = [one.at_ms / report.duration_ms for one in report.injections if one.harmful]
    assert share == pytest.approx(expected, abs=0.001)


@pytest.mark.parametrize("faults", [1, 5, 20])
def test_bar_of_each_fault_has_its_step_and_node(faults: int) -> None:
    report = drill_report.leader_kill(faults=faults)
    labels = [f"{place} {each.label}" for place, each in enumerate(report.faults, 1)]

    root = ElementTree.fromstring(timeline_svg(report))

    texts = [each for each in root.iterfind("{*}text") if each.text in labels]
    assert [each.text for each in texts] == labels
    rows = sorted((float(e.attrib["y"]), float(e.attrib["x"]), len(e.text or "")) for e in texts)
    for (y, x, length), (next_y, next_x, _) in pairwise([*rows, (0.0, 0.0, 0)]):
        assert LEFT <= x <= (next_x if y == next_y else WIDTH) - LETTER * length


def test_bars_without_room_for_a_text_have_a_tooltip() -> None:
    report = drill_report.leader_kill(faults=300)
    finding = DrillFinding(kind="outage", text="", injection=report.faults[149].number)

    root = ElementTree.fromstring(
        timeline_svg(msgspec.structs.replace(report, findings=(finding,)))
    )

    assert "150 kill leader → n3" in [each.text for each in root.iterfind("{*}text")]
    assert (
        sum("kill leader → n" in (each.text or "") for each in root.iterfind(".//{*}title")) == 300
    )
    assert float(root.attrib["viewBox"].split()[3]) < 600


@pytest.mark.parametrize(("least", "step"), [(0.9, 1), (1.1, 2), (3.2, 5), (32, 50), (0.05, 0.05)])
def test_ticks_have_round_distances(least: float, step: float) -> None:
    assert round_step(least) == pytest.approx(step)
