"""The blind test's scoring, and its draw of cases."""

from __future__ import annotations

import msgspec
import pytest

from tests.sequences.blind.clients import Latency
from tests.sequences.blind.faults import INJECT
from tests.sequences.blind.plan import GROUPS, UNSUPPORTED, draw
from tests.sequences.blind.score import Expected, Result, missed_limits

DISK, CPU, LINK = Expected("disk", "n2"), Expected("cpu", "n3"), Expected("network", "n2", "n1")


def result_of(expected: list[Expected], *found: str, group: str = "single") -> Result:
    """Each found cause is `CAUSE NODE [LINK]`."""
    causes = [
        {"cause": cause, "node": node, "details": {"link": link[0]} if link else {}}
        for cause, node, *link in map(str.split, found)
    ]
    return Result(draw(group, 0), expected, diagnosis={"causes": causes})


@pytest.mark.parametrize(
    ("expected", "found", "verdict", "has_extra"),
    [
        ([DISK], ["disk n2"], "right", False),
        ([DISK], ["disk n2", "cpu n1"], "right", True),
        ([DISK], ["disk n1"], "wrong", False),
        ([DISK], ["cpu n2", "disk n2"], "wrong", False),
        ([DISK], [], "undecided", False),
        ([DISK], ["undecided n2"], "undecided", False),
        ([Expected("space", "n2")], ["space n1"], "right", False),
        ([LINK], ["network n1 n1-n2"], "right", False),
        ([LINK], ["network n1 n1-n3"], "wrong", False),
        ([LINK], ["network n1"], "wrong", False),
        ([Expected("network", "n2")], ["network n1 n1-n2"], "wrong", False),
        ([DISK, CPU], ["cpu n3", "disk n2"], "right", False),
        ([DISK, CPU], ["cpu n3"], "half", False),
        ([], [], "right", False),
        ([], ["undecided n1"], "wrong", False),
    ],
)
def test_first_cause_decides_the_verdict(
    expected: list[Expected], found: list[str], verdict: str, has_extra: bool
) -> None:
    result = result_of(expected, *found)

    assert (result.verdict, result.has_extra) == (verdict, has_extra)


@pytest.mark.parametrize(
    ("undecided", "wrong", "missed"), [(6, 2, 0), (7, 2, 1), (0, 3, 1), (6, 3, 2)]
)
def test_single_faults_have_two_limits(undecided: int, wrong: int, missed: int) -> None:
    results = [result_of([DISK])] * undecided + [result_of([DISK], "cpu n2")] * wrong
    results += [result_of([DISK], "disk n2")] * (80 - len(results))
    results += [Result(draw("single", 0), [DISK], apart="not felt")] * 10

    assert len(missed_limits(results)) == missed


def test_cause_in_a_healthy_cluster_fails_the_run() -> None:
    assert missed_limits([result_of([], "cpu n1", group="healthy")])


def test_error_fails_the_run() -> None:
    assert missed_limits([Result(draw("pairs", 0), apart="error")])


@pytest.mark.parametrize(
    ("errors", "mean_ms", "p90_ms", "is_felt"),
    [(0, 11, 25, False), (0, 12, 25, True), (0, 3, 30, True), (1, 2, 15, True)],
)
def test_clients_feel_errors_and_much_higher_latency(
    errors: int, mean_ms: float, p90_ms: float, is_felt: bool
) -> None:
    usual = Latency(20, 0, mean_ms=2, p90_ms=15)

    assert Latency(20, errors, mean_ms, p90_ms).is_clearly_worse_than(usual) == is_felt


def test_seeds_reach_each_method_of_each_engine() -> None:
    cases = [draw("single", seed) for seed in range(600)]

    drawn = {(case.engine, *case.methods) for case in cases}

    assert drawn == {
        (engine, method)
        for engine, lacks in UNSUPPORTED.items()
        for method in INJECT.keys() - lacks
    }


@pytest.mark.parametrize("group", GROUPS)
def test_kept_case_is_read_back(group: str) -> None:
    result = result_of([DISK], "disk n2", group=group)

    assert msgspec.json.decode(msgspec.json.encode(result), type=Result) == result
