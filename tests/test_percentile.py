"""Lists and histograms have the same percentiles."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from conclave.percentile import percentile, percentile_bucket


@given(st.lists(st.integers(0, 50), max_size=8), st.sampled_from([0.0, 0.5, 0.99, 1.0]))
def test_bucket_is_that_of_the_percentile_of_all_values(counts: list[int], share: float) -> None:
    values = [bucket for bucket, count in enumerate(counts) for _ in range(count)]

    assert percentile_bucket(counts, share) == (percentile(values, share) if values else None)


def test_p99_of_few_values_is_the_largest() -> None:
    assert [percentile([1, 2, 500], share) for share in (0.0, 0.5, 0.99)] == [1, 2, 500]
