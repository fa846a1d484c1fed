"""The trend keeps a limited number of samples."""

from __future__ import annotations

import json

from conclave.cluster.model.document import LinkDocument
from conclave.cluster.supervisor.trend import KEPT, Trend
from tests.support.status_document import status_document


def link(to: str, ms: float | None) -> LinkDocument:
    return {
        "from": "n1",
        "to": to,
        "p50_ms": ms,
        "p99_ms": ms,
        "max_ms": ms,
        "age_ms": 1,
        "count": 9,
    }


def test_sample_has_the_measured_links_between_nodes() -> None:
    trend, links = Trend(), [link("n2", 50.0), link("n3", None), link("8e9e05c5", 1.0)]

    trend.add({**status_document(), "links": links})

    assert json.loads(trend.since(0))["links"] == {"n1:n2": [50.0, 50.0]}


def test_oldest_samples_are_dropped() -> None:
    trend = Trend()

    for second in range(KEPT + 10):
        trend.add({**status_document(), "uptime_ms": second * 1e3})

    samples = [json.loads(line) for line in trend.since(0).splitlines()]
    assert len(samples) == KEPT
    assert samples[0]["t_ms"] == 10_000
    assert len(trend.since((KEPT + 8) * 1e3).splitlines()) == 1
