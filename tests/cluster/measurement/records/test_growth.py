"""Totals that arrive every five seconds give the right rates in each second."""

from conclave.cluster.diagnosis.sample import Durations, MemberSample
from conclave.cluster.measurement.records.growth import Growth
from conclave.node.metrics.totals import METHODS, Totals


def totals(syncs, puts=0):
    requests = tuple(puts * (method == "Put") for method in METHODS)
    return Totals(syncs=syncs, sync_ns=syncs * 400_000_000, requests=requests)


def filled(readings, seconds):
    growth, members = Growth(), [MemberSample() for _ in seconds]
    for reading in readings:
        growth.add(*reading)
    for second, member in zip(seconds, members, strict=True):
        growth.fill(member, second, second + 1)
    return members


def test_growth_is_spread_and_adds_up():
    members = filled([(0.5, totals(100, 1_000)), (5.5, totals(103, 1_500))], range(1, 5))

    assert [each.requests for each in members] == [{"Put": 100}] * 4
    assert sum((each.syncs for each in members), Durations()) == Durations(3, 1_200)


def test_sample_across_a_reading_has_both_rates():
    readings = [(0.5, totals(0, 0)), (5.5, totals(0, 500)), (10.5, totals(0, 2_000))]

    assert filled(readings, [5])[0].requests == {"Put": 200}


def test_last_rate_continues_only_until_the_next_reading_is_overdue():
    members = filled([(0, totals(0, 0)), (5, totals(0, 500))], [9, 12])

    assert [each.requests for each in members] == [{"Put": 100}, {}]


def test_totals_of_a_new_process_begin_again():
    readings = [(0, totals(0)), (5, totals(500)), (10, totals(5)), (15, totals(10))]

    assert [each.syncs.count for each in filled(readings, [7, 12])] == [0, 1]
