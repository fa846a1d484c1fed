"""The section of a report on lost disks, restores and recoveries. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from conclave.cluster.model.hints import command
from conclave.tools.drill.report.coverage import measures_outages
from conclave.tools.drill.report.document import Disaster, Report
from conclave.tools.drill.view.block import Block, Column, Depth, Lines, Note, Row, Table
from conclave.tools.report.word import NONE, plural
from conclave.wording import format_measured


def disaster_blocks(report: Report) -> list[Block]:
    """Return the downtime and the loss of each disaster, and where its old data is."""
    if not report.disasters:
        return []
    titles = ("repaired", "downtime", "given up", "written in")
    columns = [Column("disaster"), *(Column(title, number=True) for title in titles)]
    rows = [row for each in report.disasters for row in _rows(report, each)]
    places = [place for each in report.disasters for place in each.set_aside]
    broken = " ".join(node for each in report.disasters if not each.repair for node in each.disks)
    recover = command("recover", dry_run=True).on("NAME")  # a report does not name its cluster
    hint = f"no step has repaired {broken}; if the cluster still runs: {recover}"
    return [
        Table("disasters", columns, rows),
        Note(hint if broken else ""),
        Lines("Data that was set aside, until the cluster is deleted", places, Depth.REPORT),
    ]


def _rows(report: Report, disaster: Disaster) -> Iterator[Row]:
    lost = f"{plural(len(disaster.disks), 'disk')} lost" if disaster.disks else ""
    cells = (
        ", ".join(filter(None, (lost, disaster.repair))),
        format_measured(disaster.repaired_ms),
        _downtime(disaster.downtime_ms) if measures_outages(report) else NONE,
        _writes(disaster.given_up),
        format_measured(disaster.given_up_ms or None),
    )
    yield Row(cells)
    for each in disaster.services:
        yield Row(
            (each.name, "", _downtime(each.downtime_ms), _writes(each.given_up), ""), part=True
        )


def _downtime(downtime_ms: float | None) -> str:
    return "to the end" if downtime_ms is None else format_measured(downtime_ms)


def _writes(count: int | None) -> str:
    return NONE if count is None else plural(count, "write")
