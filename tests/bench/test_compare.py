"""Comparisons with a real etcd, and the files that keep their results."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.bench.compare import Load, Row, compare, compare_for_tests, rendered
from tests.bench.parts.past import PLOT, keep
from tests.bench.parts.side import EtcdSide, ProgramSide

FAST = ("--unsafe-no-fsync", "--heartbeat-interval=20", "--election-timeout=200")


@pytest.mark.long
@pytest.mark.e2e
def test_comparison_of_etcd_with_itself() -> None:
    loads = [Load(workload=each, clients=2) for each in ("put", "mixed", "watch")]

    rows = compare((EtcdSide(FAST), EtcdSide(FAST)), loads, seconds=0.05, rounds=2)

    titles = [row.title for row in rows]
    assert {"put, 2 clients", "put, 2 clients, p99"} <= set(titles)
    assert "put, 1 client over all members" in titles
    assert "killed leader to the next write" in titles
    # These may be too small to count, or come before the answer.
    counted = [row for row in rows if row.unit not in ("ms/put", "KiB/put", "%")]
    counted = [row for row in counted if not row.title.startswith("event at")]
    assert all(row.conclave > 0 and row.etcd > 0 and row.ratio > 0 for row in counted)
    assert all(len(row.ratios) == 2 for row in rows if row.unit == "1/s")


@pytest.mark.e2e
def test_comparison_for_test_suites() -> None:
    rows = compare_for_tests((ProgramSide(1), EtcdSide(FAST, 1)), rounds=1, keys=100)

    assert [row.title for row in rows] == [
        "first cluster of a program",
        "further cluster, start",
        "further cluster, end",
        "restore of 100 keys",
    ]
    assert all(row.conclave > 0 and row.etcd > 0 for row in rows)


@pytest.mark.long
def test_results_are_kept_by_date_and_plotted(tmp_path: Path) -> None:
    row = Row(title="put, 1 clients", unit="1/s", conclave=2.0, etcd=1.0, ratios=(1.5, 2.0, 2.5))
    (tmp_path / "2026-01-02.json").write_text(rendered([row], {"rounds": 3}))

    keep(tmp_path, rendered([row], {"rounds": 3}))

    assert len(list(tmp_path.glob("*.json"))) == 2
    assert b"2026-01-02" in (tmp_path / PLOT).read_bytes()
