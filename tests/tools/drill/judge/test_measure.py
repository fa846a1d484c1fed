"""Outages, phases and slices of operations written as letters."""

from __future__ import annotations

import pytest

from conclave.tools.drill.judge.leader_loss import LeaderLoss
from conclave.tools.drill.judge.measure import load_of, samples_of, slices_of, stall_of, windows_of
from conclave.tools.drill.report.document import FAILOVER, Window
from tests.tools.drill.row import MS, fault, row


@pytest.mark.parametrize(
    ("letters", "gaps"),
    [
        ("..........", []),
        ("..x.......", [(20, 32)]),
        ("..xxx.....", [(20, 52)]),
        ("..x..x....", [(20, 62)]),  # two successes do not end an outage
        ("..x....x....", [(20, 32), (70, 82)]),
        ("..L.......", [(20, 32)]),  # a late answer counts as a failure
        ("..??......", [(20, 42)]),
        ("....xxxxxx", [(40, 100)]),  # until the end of the run
        ("....xxxxx.", [(40, 92)]),  # one more success before the end
        ("xxxx......", [(0, 42)]),
        ("L" * 24, [(0, 150)]),  # slow answers, one every 10 ms
    ],
)
def test_gap_of_one_client(letters: str, gaps: list[tuple[int, int]]) -> None:
    samples = samples_of(row(letters), 0, 100 * MS)

    windows = windows_of(samples, (), len(letters) * 10)

    assert [(window.began_ms, window.ended_ms) for window in windows] == gaps


def test_gap_is_put_down_to_the_last_fault_before_it() -> None:
    operations = row("..xx......xx......xx......")
    faults = [fault(95.0), fault(185.0, number=2)]

    windows = windows_of(samples_of(operations, 0, 260 * MS), faults, 260)

    assert [window.injection for window in windows] == [None, 1, 2]


def test_fault_that_finds_clients_waiting_has_not_caused_their_gap() -> None:
    operations = row("......xxxxxxxxxx......")  # from 60 to 162
    faults = [fault(55.0), fault(120.0, number=2)]

    (caused,) = windows_of(samples_of(operations, 0, 220 * MS), faults, 220)
    (earlier,) = windows_of(samples_of(operations, 0, 220 * MS), faults[1:], 220)

    assert (caused.injection, earlier.injection) == (1, None)


def test_gap_that_ended_before_a_fault_is_not_its_consequence() -> None:
    """Not even on a slow cluster, where operations are under way for long."""
    samples = samples_of(row("..xx..........."), 0, 150 * MS)

    (window,) = windows_of(samples, [fault(65.0)], 150, stall_ms=200)

    assert (window.ended_ms, window.injection) == (42, None)


def test_operation_under_way_when_the_fault_came_belongs_to_its_gap() -> None:
    operations = row("......????????......")

    (window,) = windows_of(samples_of(operations, 0, 200 * MS), [fault(65.0)], 200)

    assert (window.began_ms, window.injection) == (60, 1)


def test_slow_cluster_without_a_leader_has_an_outage() -> None:
    """Also if another fault came before the usual latency was over."""
    samples = samples_of(row("....L.........L....."), 0, 200 * MS)
    loss = LeaderLoss(injection=1, began_ms=45, lost_ms=46, led_ms=75, ended_ms=80)

    windows = windows_of(samples, [fault(45.0), fault(90.0, number=2)], 200, 300, [loss])

    assert [(each.began_ms, each.injection) for each in windows] == [(45, 1)]


def test_run_that_ends_with_its_last_fault_has_no_rate_after_it() -> None:
    samples = samples_of(row("." * 12), 0, 120 * MS)

    figures = load_of(samples, [fault(40, 109.7)], 110)

    assert [each.phase for each in figures] == ["before", "during"]


def test_gap_belongs_to_a_client_and_a_kind() -> None:
    operations = [
        *row("..x......."),
        *row("...xx.....", "writer-0", endpoint="n2"),
        *row("....x.....", "reader-0", endpoint="n2", reads=True),
    ]

    windows = windows_of(samples_of(operations, 0, 100 * MS), (), 100)

    assert windows == [
        Window(client=FAILOVER, kind="write", began_ms=20, ended_ms=32),
        Window(client="n2", kind="write", began_ms=30, ended_ms=52),
        Window(client="n2", kind="read", began_ms=40, ended_ms=52),
    ]


def test_delay_of_the_probe_is_no_outage() -> None:
    operations = row("....")
    late = [
        type(each)(
            *(each.id, each.client, each.endpoint, each.intended_ns - 300 * MS, each.start_ns),
            *(each.end_ns, each.outcome, each.request, each.response),
        )
        for each in operations
    ]

    assert windows_of(samples_of(late, -300 * MS, 100 * MS), (), 100) == []


def test_stall_follows_a_cluster_that_is_slow_all_the_time() -> None:
    samples = samples_of(row("LLLLLLLLLL"), 0, 100 * MS)

    assert stall_of(samples, 100) == 300
    assert stall_of(samples_of(row(".........."), 0, 100 * MS), 100) == 25


def test_load_has_a_row_for_each_phase() -> None:
    samples = samples_of(row("....xx..L..."), 0, 120 * MS)

    figures = load_of(samples, [fault(40, 90)], 120)

    assert [(each.phase, each.kind, each.rate, each.max_ms) for each in figures] == [
        ("before", "write", 100, 2),
        ("during", "write", 60, 150),
        ("after", "write", 100, 2),
    ]


def test_slices_hold_every_operation_once() -> None:
    samples = samples_of(row("....xx?L" * 5), 0, 400 * MS)

    slices = slices_of(samples, 400)

    assert [each.at_ms for each in slices] == [0, 100, 200, 300]
    assert sum(each.acked for each in slices) == 25
    assert sum(each.failed for each in slices) == 15


def test_outage_that_was_almost_over_does_not_belong_to_the_next_leader_loss() -> None:
    """On a slow cluster, the next fault comes within the usual latency."""
    samples = samples_of(row("..xxxxxx............"), 0, 200 * MS)
    losses = [LeaderLoss(1, 15, 16, 70, 75), LeaderLoss(2, 78, 130, 135, 140, campaign_ms=125)]

    windows = windows_of(samples, [fault(15.0), fault(78.0, number=2)], 200, 300, losses)

    assert [(each.ended_ms, each.injection) for each in windows] == [(82, 1)]
