"""Finds the runs and fields that are new since earlier searches. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.planned_run import RunType
from conclave.tools.explore.properties.updates import Updates
from conclave.tools.explore.report.document import RunRow, SearchReport


@dataclass(frozen=True)
class EarlierPlan:
    """The runs that earlier searches have planned, with or without a result."""

    reports: Sequence[SearchReport] = ()
    test: str = ""
    """The current one of several tests."""

    def new_rows(self, rows: Sequence[RunRow], catalog: Catalog) -> list[RunRow]:
        """Return the rows that no report has planned, the fields first."""
        known = {catalog.identity(row.planned) for row in self._rows()}
        listed = self._fully_listed(catalog.choice.shard) if known else ()
        candidates = (row for row in rows if row.outcome == "left" and row.fault in listed)
        new = (row for row in candidates if catalog.identity(row.planned) not in known)
        return sorted(new, key=lambda row: row.fault != Updates.name)

    def new_untried_fields(self, catalog: Catalog) -> list[str]:
        """Return the fields without a run that no report has named."""
        if not any(it.fault == Updates.name for report in self.reports for it in report.covered):
            return []
        known = {name for report in self.reports for name in report.untried_fields}
        known.update(row.point.key for row in self._rows())
        return [name for name in catalog.untried_fields if name not in known]

    def _rows(self) -> list[RunRow]:
        return [row for report in self.reports for row in report.runs if row.test == self.test]

    def _fully_listed(self, shard: tuple[int, int]) -> set[RunType]:
        """Return the faults and properties of which the reports have all runs in this shard.

        A run that `--only`, `--faults` or `--shard` has left out is not new.
        """
        faults = {row.title: row.fault for report in self.reports for row in report.runs}
        counts, listed = Counter(faults.values()), set[RunType]()
        for report in self.reports:
            whole = Counter[RunType]()
            for each in report.covered:
                whole[each.fault] += each.runs
            listed.update(fault for fault in whole if counts[fault] >= whole[fault])
            if shard[1] > 1 and report.shard == shard:
                listed.update(row.fault for row in report.runs)
        return listed
