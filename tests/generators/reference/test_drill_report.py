"""The guide explains every name that a report shows, and the reference every key of its JSON."""

from __future__ import annotations

from conclave.tools.drill.view.block import Items, Table
from conclave.tools.drill.view.content import sections
from tests.generators.reference.drill_report import guide, page
from tests.support import drill_report

PLAIN = {
    "over all faults",
    "min",
    "p50",
    "max",
    "budget",
    "fault",
    "at",
    "event",
    "node",
    "details",
}
PLAIN |= {"step", "nodes", "environment", "value", "faults", "rate", "p90", "p99", "p99.9"}
PLAIN |= {"client", "kind", "start", "duration", "service", "operations", "guarantees"}
"""Names that need no explanation."""


def test_reference_explains_all_keys() -> None:
    unexplained = [line for line in page().splitlines() if line.endswith("| |")]

    assert unexplained == []


def test_guide_explains_all_columns_and_rows() -> None:
    names: set[str] = set()
    for section in sections(drill_report.hostile()):
        for block in section.blocks:
            if isinstance(block, Table):
                names |= {column.title for column in block.columns}
                names |= {str(row.cells[0]) for row in block.rows if row.meaning}
            elif isinstance(block, Items):
                names.add(block.label)
    text = guide()

    assert {name for name in names - PLAIN if name not in text} == set()
