"""Reads chosen series from Prometheus text. Pure.

The library's parser needs tens of milliseconds for a whole page of etcd, which would stall the
supervisor's loop. So a filter by name comes first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from prometheus_client.metrics_core import Metric
    from prometheus_client.samples import Sample

SAMPLES_MAX: Final = 5_000
VALUE_MAX: Final = 2**63


@cache
def load_parser() -> Callable[[str], Iterable[Metric]]:
    """Import the library. That takes tens of milliseconds, which a cluster's start must not wait
    for."""
    from prometheus_client.parser import text_string_to_metric_families

    return text_string_to_metric_families


def read_samples(page: str, *prefixes: str) -> Iterator[Sample]:
    """Yield the samples whose names begin with one of the prefixes.

    The callers read counts, sizes and times. So a line is left out if it is malformed, or if its
    value is negative, too large or not a number.
    """
    parse = load_parser()
    wanted = (line for line in page.split("\n") if line.startswith(prefixes))
    for line in islice(wanted, SAMPLES_MAX):
        with suppress(ValueError, IndexError, OverflowError):  # the parser raises each of them
            for family in parse(line):
                yield from (each for each in family.samples if 0 <= each.value < VALUE_MAX)
