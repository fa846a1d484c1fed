"""Numbers in Prometheus text are spelled as Go spells them."""

from __future__ import annotations

import math

import pytest
from prometheus_client import CollectorRegistry, Gauge

from conclave.node.api.metrics_text import go_number, render


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (0.0, "0"),
        (1.0, "1"),
        (-1.0, "-1"),
        (10, "10"),
        (0.0001, "0.0001"),
        (0.000015, "1.5e-05"),
        (999_999.0, "999999"),
        (1e6, "1e+06"),
        (-1_234_567.0, "-1.234567e+06"),
        (1_798_290_530.12, "1.79829053012e+09"),
        (2.0**34, "1.7179869184e+10"),
        (1e21, "1e+21"),
        (math.inf, "+Inf"),
        (math.nan, "NaN"),
    ],
)
def test_number_is_spelled_as_in_go(value: float, text: str) -> None:
    assert go_number(value) == text


def test_only_values_are_respelled() -> None:
    registry = CollectorRegistry()
    Gauge("up", "Since 1.0", ["path"], registry=registry).labels("a 1.0\n").set(1)

    assert render(registry) == b'# HELP up Since 1.0\n# TYPE up gauge\nup{path="a 1.0\\n"} 1\n'
