"""The trend keeps a limited number of samples, each with the round trips of its own second."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.cluster.supervisor.table import Node, Table
from conclave.cluster.supervisor.trend import KEPT, Trend
from conclave.node.metrics.status_page import StatusPage, StatusPageReader, create_page
from tests.support.status_document import status_document

MS = 1_000_000


@pytest.fixture
def pages(tmp_path: Path) -> Iterator[dict[str, StatusPage]]:
    """Two nodes' pages, as they write them."""
    pages = {}
    for name in ("n1", "n2"):
        (tmp_path / name).touch()
        create_page(str(tmp_path / name))
        pages[name] = StatusPage(str(tmp_path / name))
    yield pages
    for page in pages.values():
        page.close()


@pytest.fixture
def nodes(tmp_path: Path, pages: dict[str, StatusPage]) -> Table:
    return Table(
        Node(name=name, member_id=at, endpoint="", page=StatusPageReader(str(tmp_path / name)))
        for at, name in enumerate(pages, 1)
    )


def links_of(trend: Trend) -> list[dict[str, list[float]]]:
    return [json.loads(line)["links"] for line in trend.since(0).splitlines()]


def test_sample_has_the_round_trips_since_the_last_one(
    pages: dict[str, StatusPage], nodes: Table
) -> None:
    trend, status = Trend(), status_document()
    link = pages["n1"].link(2)

    link.record_rtt(100 * MS, 1 * MS)
    trend.add(status, nodes)
    link.record_rtt(200 * MS, 50 * MS)
    trend.add(status, nodes)
    trend.add(status, nodes)

    first, second, third = links_of(trend)
    assert first["n1:n2"] == pytest.approx([1, 1], rel=0.1)
    assert second["n1:n2"] == pytest.approx([50, 50], rel=0.1)
    assert third == {}


def test_round_trips_are_counted_anew_in_a_new_window(
    pages: dict[str, StatusPage], nodes: Table
) -> None:
    trend, status = Trend(), status_document()
    link = pages["n1"].link(2)
    for _ in range(9):
        link.record_rtt(31 * 1_000 * MS, 1 * MS)
    trend.add(status, nodes)

    link.record_rtt(62 * 1_000 * MS, 4 * MS)
    trend.add(status, nodes)

    assert links_of(trend)[1]["n1:n2"] == pytest.approx([4, 4], rel=0.1)


def test_oldest_samples_are_dropped(nodes: Table) -> None:
    trend = Trend()

    for second in range(KEPT + 10):
        trend.add({**status_document(), "uptime_ms": second * 1e3}, nodes)

    samples = [json.loads(line) for line in trend.since(0).splitlines()]
    assert len(samples) == KEPT
    assert samples[0]["t_ms"] == 10_000
    assert len(trend.since((KEPT + 8) * 1e3).splitlines()) == 1
