"""Real changes between two sets of reports are found, and random ones are not."""

from __future__ import annotations

import random

import msgspec
import pytest

from conclave.tools.drill.report.document import Report, ServiceResult
from conclave.tools.drill.view.compare import (
    Comparison,
    change,
    change_row,
    compare_reports,
    comparison_lines,
    worsened,
)
from conclave.tools.terminal.view.colour import Paint
from tests.support.drill_report import against_etcd, leader_kill, void


def several(first_seed: int, *, slower_ms: float = 0.0) -> list[Report]:
    """Return four runs of the same drill."""
    return [leader_kill(first_seed + i, slower_ms=slower_ms) for i in range(4)]


def test_compare_reports_finds_a_planted_difference_and_no_other() -> None:
    found = compare_reports(several(10), several(20, slower_ms=120))

    assert [one.name for one in found.changes if one.seen] == ["unavailable", "detect"]
    detect = next(one for one in found.changes if one.name == "detect")
    assert detect.low is not None
    assert detect.high is not None
    assert 0 < detect.low < 120 < detect.high


def test_compare_reports_of_the_same_cluster_sees_no_difference() -> None:
    found = compare_reports(several(10), several(20))

    assert [one.name for one in found.changes if one.seen] == []
    assert "no significant difference" in "\n".join(comparison_lines(found))


@pytest.mark.parametrize("count", [4, 5])
def test_values_of_one_kind_rarely_differ(count: int) -> None:
    """At a confidence of 99 %, two of 200 comparisons may report a change by chance."""
    chances = random.Random(1)

    def values() -> list[float]:
        return [chances.lognormvariate(5, 0.5) for _ in range(count)]

    assert sum(change("detect", "ms", values(), values()).seen for _ in range(200)) <= 4


def test_lost_writes_are_worse_without_statistics() -> None:
    report = leader_kill()
    lost = msgspec.structs.replace(report.operations, lost=1)

    found = compare_reports([report], [msgspec.structs.replace(report, operations=lost)])

    assert worsened(found) == ["lost"]


def test_compare_reports_says_the_same_again_and_as_json() -> None:
    found = compare_reports(several(10), several(20, slower_ms=120))

    again = compare_reports(several(10), several(20, slower_ms=120))
    assert msgspec.json.decode(msgspec.json.encode(found), type=Comparison) == again


def test_compare_reports_names_different_conditions() -> None:
    found = compare_reports([leader_kill()], [against_etcd()])

    assert found.notes[0].startswith(
        "engine: conclave vs. etcd; the engines are different programs"
    )
    assert "detect" not in [one.name for one in found.changes]


def test_compare_reports_without_figures_on_both_sides() -> None:
    lines = comparison_lines(compare_reports([leader_kill()], [void()]))

    assert lines[-1] == "no metric was measured on both sides"


def test_compare_reports_needs_two_sides() -> None:
    with pytest.raises(ValueError, match="each side needs at least one report"):
        compare_reports([leader_kill()], [])


def test_comparison_lines_say_which_way_it_went() -> None:
    slower = compare_reports(several(10), several(20, slower_ms=120))
    faster = compare_reports(several(20, slower_ms=120), several(10))

    assert "WORSE by" in "\n".join(comparison_lines(slower, Paint(on=True)))
    assert worsened(slower) == ["unavailable", "detect"]
    assert worsened(faster) == []
    assert "better by" in "\n".join(comparison_lines(faster))


def with_shop(report: Report, share: float, wait_ms: float, **known: object) -> Report:
    """Return a report whose service had these figures."""
    shop = ServiceResult(
        name="shop",
        outcome="passed",
        unavailable_max_ms=0,
        unavailable_total_ms=0,
        probes=100,
        failed=0,
        failed_share=share,
        failed_worst_second=share,
        p50_ms=wait_ms,
        p99_ms=wait_ms,
    )
    return msgspec.structs.replace(report, services=(shop,), **known)


def test_every_figure_of_a_service_is_compared() -> None:
    a = [with_shop(leader_kill(n), 0.0, 10.0 + n) for n in range(5)]
    b = [with_shop(leader_kill(n), 0.3, 480.0 + n) for n in range(5)]

    found = compare_reports(a, b)

    assert {name for name in worsened(found) if name.startswith("shop")} == {
        "shop failed",
        "shop failed in the worst second",
        "shop p50",
        "shop p99",
    }
    assert "shop outage" in {one.name for one in found.changes}


def test_void_runs_are_counted_and_left_out() -> None:
    slow = with_shop(void(), 1.0, 9_000.0)

    found = compare_reports(
        [with_shop(leader_kill(), 0.0, 10.0)], [slow, with_shop(leader_kill(), 0.0, 10.0)]
    )

    assert next(one for one in found.changes if one.name == "shop p99").b == 10
    assert found.b.reports == 2
    assert "inconclusive runs (excluded): 0 vs. 1" in found.notes


def test_difference_between_ways_to_lose_a_leader_is_explained() -> None:
    patient = msgspec.structs.replace(leader_kill(), leader_loss="etcd")

    (note,) = compare_reports([leader_kill()], [patient]).notes

    assert note.startswith("leader loss: fast vs. etcd; leader failover takes")


@pytest.mark.parametrize(
    ("unit", "a", "b", "cells"),
    [
        ("ms", 1_412.0, 650.0, ["1.41 s", "0.65 s", "-0.76 s"]),
        ("ms", 4.2, 231.0, ["4.2 ms", "231.0 ms", "+226.8 ms"]),
        ("", 1.0, 1.5, ["1.0", "1.5", "+0.5"]),
    ],
)
def test_both_sides_have_the_same_decimals(unit: str, a: float, b: float, cells: list[str]) -> None:
    row = change_row(change("metric", unit, [a], [b]), Paint(on=False))

    assert [row[1], row[2], row[4]] == cells
