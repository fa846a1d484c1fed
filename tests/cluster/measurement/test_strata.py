"""The plan of a survey, on keyspaces in memory."""

from __future__ import annotations

import random
from bisect import bisect_left
from contextlib import suppress
from dataclasses import dataclass

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.cluster.measurement.keyspace import BYTES_MAX, DIVIDING_FRACTION, REQUESTS_MAX
from conclave.cluster.measurement.prefixes import largest_prefixes, printable
from conclave.cluster.measurement.strata import Page, Strata

KEYS = 100_000


@dataclass
class Survey:
    strata: Strata
    counted: int = 0
    """The keys that a server would have had to count."""

    @property
    def size(self) -> float:
        return sum(self.strata.sizes().values())

    @property
    def prefixes(self) -> list[str]:
        return list(map(printable, largest_prefixes(self.strata.sizes())))


def survey(sizes: dict[bytes, int], requests_max: int = REQUESTS_MAX) -> Survey:
    keys, result = sorted(sizes), Survey(Strata())
    requests = received = 0
    for step, fraction in ((result.strata.divide, DIVIDING_FRACTION), (result.strata.sample, 1)):
        plan = step()
        with suppress(StopIteration):
            read = next(plan)
            while requests < requests_max * fraction and received < BYTES_MAX * fraction:
                assert read.end is None or read.start <= read.end
                low = bisect_left(keys, read.start)
                high = len(keys) if read.end is None else bisect_left(keys, read.end)
                page = [(key, sizes[key]) for key in keys[low : min(high, low + read.limit)]]
                requests += 1
                received += sum(size for _, size in page)
                result.counted += high - low
                read = plan.send(Page(page, high - low - len(page)))
    return result


awkward_keys = st.lists(st.sampled_from(b"\0\1/a\xfe\xff"), min_size=1, max_size=6).map(bytes)


@given(st.dictionaries(awkward_keys, st.sampled_from([7, 300_000]), max_size=80))
def test_small_keyspace_is_measured_exactly(sizes: dict[bytes, int]) -> None:
    result = survey(sizes)

    assert not result.strata.is_estimate
    assert (result.strata.keys, result.strata.sizes()) == (len(sizes), sizes)
    assert not any(a != b and a.startswith(b) for a in result.prefixes for b in result.prefixes)


def test_few_large_keys_are_found_among_many_small_ones() -> None:
    sizes = {b"/registry/events/ns-%d/e%d" % (n % 50, n): 200 for n in range(KEYS)}
    sizes |= {b"/registry/pods/ns-%d/p%d" % (n % 50, n): 200 for n in range(KEYS)}
    sizes |= {b"/registry/leases/ns-%d/l%d" % (n % 50, n): 1 << 20 for n in range(500)}

    result = survey(sizes)

    assert result.strata.keys == len(sizes)
    assert result.size == pytest.approx(sum(sizes.values()), rel=0.1)
    assert result.prefixes == ["/registry/leases/"]
    assert survey(sizes, 120).strata.is_representative


def test_estimate_does_not_favour_the_first_keys() -> None:
    sizes = {b"item%07d" % n: 20 + n // 20 for n in range(KEYS)}

    result = survey(sizes, 600)

    assert result.strata.is_estimate
    assert result.size == pytest.approx(sum(sizes.values()), rel=0.05)
    assert result.prefixes == ["item"]


def test_scattered_large_values_are_not_underestimated() -> None:
    rng = random.Random(1)
    sizes = {rng.randbytes(12): 100_000 if rng.random() < 0.01 else 100 for _ in range(KEYS)}

    result = survey(sizes)

    assert result.size == pytest.approx(sum(sizes.values()), rel=0.2)
    assert result.counted < 25 * KEYS


def test_survey_that_ends_at_once_is_not_representative() -> None:
    sizes = {b"%d" % n: 10 for n in range(1_000)}

    assert not survey(sizes, 1).strata.is_representative
    assert survey(sizes, 100).strata.is_representative
