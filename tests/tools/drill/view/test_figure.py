"""A figure has one value: the views show the one that the budget has judged."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from conclave.cluster.dashboard.reports import summarise
from conclave.tools.check import History
from conclave.tools.drill.judge.budget import budget_lines
from conclave.tools.drill.judge.judge import judge_run, measure_run
from conclave.tools.drill.report.document import Injection, Report, decode_report, encode_report
from conclave.tools.drill.view.content import highlights
from conclave.tools.drill.view.figure import figures
from conclave.tools.scenario.plan.drill import Budget, Steady
from conclave.wording import format_compared, format_measured
from tests.tools.drill.judge.test_judge import play
from tests.tools.drill.row import MS, fault, row
from tests.tools.drill.view.test_claim import views_of

STALL = "." * 10 + "x" * 50 + "." * 140
"""Two seconds, with an outage from 100 ms to 602 ms."""


def number(text: str) -> Decimal | str:
    """Return a duration in milliseconds or a count exactly as it is written, or else the word."""
    if not (match := re.fullmatch(r"([\d.]+) ?(ms|s|)", text)):
        return text
    return Decimal(match[1]) * (1_000 if match[2] == "s" else 1)


def measured(letters: str, budget: Budget, **known: Any) -> Report:
    """Return the figures and limits of a run whose client has one letter for each 10 ms."""
    run, _ = play(**known)
    run = replace(run, recording=replace(run.recording, ended_ns=10 * len(letters) * MS))
    report = measure_run(run, History(tuple(row(letters))))
    return replace(report, budget=tuple(budget_lines(budget, report)))


def stalled(steady_ms: float) -> Report:
    """Return the verdict on a run with `STALL`, and a harmless fault after it."""
    run, _ = play(
        injections=(fault(1_500, 1_600),),
        budget=Budget(unavailable_max_ms=200),
        steady=Steady(operations_min=0),
        steady_ms=steady_ms,
        events=(),
    )
    run = replace(run, recording=replace(run.recording, ended_ns=2_000 * MS))
    operations = [replace(e, request=replace(e.request, key=b"%d" % e.id)) for e in row(STALL)]
    return judge_run(run, History(tuple(operations)))


@st.composite
def faults(draw: st.DrawFn) -> tuple[Injection, ...]:
    """Faults of nodes, some without an end or an effect."""
    starts = sorted(draw(st.lists(st.integers(0, 3_000), max_size=4, unique=True)))
    lengths = st.none() | st.integers(1, 2_000)
    return tuple(
        replace(fault(at_ms, (ms := draw(lengths)) and at_ms + ms, place), idle=draw(st.booleans()))
        for place, at_ms in enumerate(starts, 1)
    )


@settings(max_examples=150, deadline=None)
@given(
    parts=st.lists(
        st.tuples(st.sampled_from("..Lx?"), st.integers(1, 120)), min_size=1, max_size=6
    ),
    injections=faults(),
    steady_ms=st.none() | st.floats(0, 1_000),
    elected_ms=st.lists(st.floats(0, 3_000), max_size=3),
    limit_ms=st.sampled_from([0, 55, 250, 800, 2_000, 15_000]),
)
def test_views_show_the_figures_that_the_budget_has_judged(
    parts: list[tuple[str, int]],
    injections: tuple[Injection, ...],
    steady_ms: float | None,
    elected_ms: list[float],
    limit_ms: float,
) -> None:
    limits = dict.fromkeys(("unavailable_max_ms", "unavailable_p50_ms", "recover_max_ms"), limit_ms)
    report = measured(
        "".join(letter * count for letter, count in parts),
        Budget(**limits, elections_max=1),
        injections=injections,
        steady_ms=steady_ms,
        events=tuple({"type": "leader.elected", "at_ms": each} for each in sorted(elected_ms)),
    )

    rows = {each.name: each.texts() for each in figures(report)}
    tiles = {each.label: each.value for each in highlights(report)}
    shown = {
        "unavailable_max": [rows["unavailable"][2], tiles["longest outage"]],
        "unavailable_p50": [rows["unavailable"][1]],
        "recover_max": [rows["recover"][2], tiles["longest recovery"]],
        "elections_max": [rows["elections"][2]],
    }
    listed_ms = summarise(msgspec.to_builtins(report))["unavailable_max_ms"]
    shown["unavailable_max"].append(format_measured(listed_ms))
    for line in (each for each in report.budget if each.found != "unknown"):
        # A value that its rounding would put at the limit has more digits in the budget.
        is_close = line.value is not None and number(format_measured(line.value)) == limit_ms
        judged = limit_ms if is_close and line.name != "elections_max" else number(line.found)
        assert {number(text) for text in shown[line.name]} == {judged}, line


@given(st.floats(0, 99_000), st.integers(0, 99_000))
def test_value_beside_its_limit_is_rounded_once(value_ms: float, limit_ms: int) -> None:
    value_ms = round(value_ms, 1)

    found, limit = map(number, format_compared(value_ms, limit_ms))

    usual = Decimal(number(format_measured(value_ms)))
    assert limit == limit_ms
    assert (Decimal(found) > limit_ms) == (value_ms > limit_ms)
    is_clear = usual != limit_ms and (usual > limit_ms) == (value_ms > limit_ms)
    assert found == usual or not is_clear


def test_outage_during_the_steps_is_judged_although_no_fault_caused_it() -> None:
    report = stalled(steady_ms=50)

    assert report.reasons[0] == (
        "unavailable_max was 502ms, the limit is 200ms (before the first fault)"
    )
    for text in views_of(report).texts:
        assert "o fault of the drill caused the longest outage" in text


def test_outage_before_the_cluster_was_steady_is_shown_apart() -> None:
    report = stalled(steady_ms=1_400)

    views = views_of(report)

    assert [(line.found, line.kept) for line in report.budget] == [("0ms", True)]
    assert report.warnings == ("the cluster had an outage of 502 ms before it was steady",)
    assert "longest outage 0 ms for every fault · budget 200ms" in views.page
    for text in views.texts:
        assert "ot judged: an outage of 502 ms at 100 ms, because it ended before" in text


@pytest.mark.parametrize("steady_ms", [50, 1_400])
def test_report_of_an_earlier_release_shows_the_outage_that_it_judged(steady_ms: float) -> None:
    document = msgspec.json.decode(encode_report(stalled(steady_ms)))
    new = ("findings", "steady_ms", "longest_outage_ms", "power_losses")
    old = {key: value for key, value in document.items() if key not in new}
    old["budget"] = [{"name": "unavailable_max", "limit": "200ms", "found": "0ms", "kept": True}]

    page = views_of(decode_report(msgspec.json.encode(old))).page

    assert "longest outage 0 ms" in page
    assert "Not judged: an outage of 502 ms at 100 ms, because it began before the first" in page


@pytest.mark.parametrize(("limit_ms", "colour"), [(100.0, "red"), (1_000.0, "")])
def test_longest_outage_is_marked_if_it_exceeds_its_limit(limit_ms: float, colour: str) -> None:
    report = measured(STALL, Budget(unavailable_max_ms=limit_ms), injections=(fault(100, 150),))

    assert highlights(report)[0].colour == colour


def test_end_of_a_fault_without_effect_is_no_recovery() -> None:
    injections = fault(0, None), replace(fault(1, 2, 2), idle=True)

    (line,) = measured("." * 10, Budget(recover_max_ms=100), injections=injections).budget

    assert (line.kept, line.note) == (False, "no fault ended during the run")
