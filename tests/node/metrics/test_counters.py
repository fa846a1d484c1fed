"""Counters, histograms and samples."""

from __future__ import annotations

import pytest

from conclave.node.metrics.counters import SAMPLES_MAX, Histogram, OperationCounters, Samples


@pytest.mark.parametrize(
    ("done", "txns"),
    [((0, 0, 0), 0), ((1, 0, 0), 0), ((0, 1, 0), 0), ((1, 1, 0), 1), ((0, 0, 2), 1)],
)
def test_several_operations_at_once_count_as_a_txn(done: tuple[int, int, int], txns: int) -> None:
    counters = OperationCounters()

    counters.operations(*done)

    assert (counters.ranges, counters.puts, counters.deletes, counters.txns) == (*done, txns)


def test_histogram_bucket_includes_its_upper_bound() -> None:
    histogram = Histogram((0.1, 0.2))

    for seconds in (0.0, 0.1, 0.15, 0.2, 5.0):
        histogram.add(seconds)

    assert histogram.counts == [2, 2, 1]
    assert histogram.sum_seconds == pytest.approx(5.45)


def test_samples_are_forgotten_by_age_and_by_number() -> None:
    samples = Samples()

    for second in range(SAMPLES_MAX + 50):
        samples.add(second / 1000, 0.002)
    samples.add(2.0, 0.5)

    assert samples.percentiles(2.0) == (0.002, 0.002)
    assert samples.percentiles(11.9) == (0.5, 0.5)
    assert samples.percentiles(12.1) == (0.0, 0.0)


def test_one_slow_sample_among_few_is_their_p99() -> None:
    samples = Samples()

    for seconds in (0.002, 0.002, 0.5):
        samples.add(1.0, seconds)

    assert samples.percentiles(1.0) == (0.002, 0.5)
