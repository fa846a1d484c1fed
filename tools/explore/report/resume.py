"""Decides what a search does with the results of earlier ones. Pure.

It performs its runs in this order, and takes over the results of all others:

1. Runs that have failed, even if the time is up. So no finding is lost. If such a point has gone,
   all runs with its fault during its step take its place.
2. Runs that no earlier search has planned, such as those of a new field or a new write.
3. Runs that were unclear with another program. They keep the search inconclusive until then.
4. Runs without a result.
5. Runs that were flaky, unclear or not reached, and accepted runs of another program, the oldest
   first.
6. With a time limit: runs whose result is old or from another program, the oldest first. Of one
   day's results, the fields without a visible effect come last.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Final

from msgspec.structs import replace

from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.report.accept import Acceptance, without_hashes
from conclave.tools.explore.report.document import Finding, RunRow
from conclave.tools.explore.report.earlier_plan import EarlierPlan
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts

FRESH: Final = timedelta(hours=12)
"""Nightly searches then renew all results in turn, even after a change that no digest shows."""


@dataclass(frozen=True)
class Origin:
    """What a search knows before its first run. `SearchReport` describes the digests."""

    scenario_digest: str = ""
    program_digest: str = ""
    rows: Sequence[RunRow] = ()
    """The results of earlier searches, and the runs that those have only swept."""
    findings: Mapping[str, Finding] = field(default_factory=dict)
    """By the title of each row that shows one."""
    plan: EarlierPlan = field(default_factory=EarlierPlan)


def hidden_row(row: RunRow, hide: Hide) -> RunRow:
    """Return a stored result without secrets and hashes of Secrets, which a report may have."""
    return replace(
        row.explained(without_hashes(hide(row.reason)), hide(row.command)),
        symptom=without_hashes(hide(row.symptom)),
        retries=tuple(hidden_texts(each, hide) for each in row.retries),
        panics=tuple(hidden_texts(each, hide) for each in row.panics),
    )


def taken_over(row: RunRow, origin: Origin, hide: Hide, finding: int = 0) -> RunRow:
    """Return an earlier result as a row of this search."""
    changed = row.program_digest != origin.program_digest
    return replace(hidden_row(row, hide), taken_over=True, program_changed=changed, finding=finding)


class EarlierResults:
    """The rows with which a search begins."""

    def __init__(self, origin: Origin, catalog: Catalog, acceptance: Acceptance) -> None:
        self._origin = origin
        self._acceptance = acceptance
        self._must_be_alive = Alive.name in catalog.scenario.properties
        self._with_choices = catalog.scenario.selection.with_choices
        self._hide = catalog.clean.secrets.hide
        by_age = sorted(origin.rows, key=lambda row: row.performed)
        earlier = {catalog.identity(row.planned): self._taken_over(row) for row in by_age}
        self.rows: list[RunRow] = []
        for run in catalog.chosen():
            new = RunRow(name=str(run), fault=run.fault, point=run.point)
            row, is_first = earlier.pop(catalog.identity(run), new), run in catalog.first_pass
            self.rows.append(replace(row, name=new.name, point=run.point, first_pass=is_first))
        self.others: list[RunRow] = []
        """Results of runs that the user has not chosen this time."""
        self.vanished: list[RunRow] = []
        """Failures whose point no longer exists."""
        for row in earlier.values():
            if catalog.choice.selections or not catalog.choice.allows(row.planned):
                self.others.append(row)
            elif row.outcome == "suspect" and catalog.has(row.planned):
                self.rows.append(row)
            elif row.outcome == "suspect":
                self.vanished.append(row)
        self.failed = [row for row in self.rows if row.outcome == "suspect"]
        places = {(row.fault, row.step) for row in self.vanished}
        substitutes = (it for it in self.rows if (it.fault, catalog.step_of(it.planned)) in places)
        self.urgent = list(dict.fromkeys((*self.failed, *substitutes)))
        """The runs that are performed even if the time is up."""
        self.new = [it for it in origin.plan.new_rows(self.rows, catalog) if it not in self.urgent]
        """The other runs that no earlier search has planned."""

    def due(self, old_before: str | None) -> list[PlannedRun]:
        """Return the runs to perform.

        Args:
            old_before: earlier results are old; None = the search has no time limit.
        """
        idle = Remark("no-effect")
        by_age = sorted(
            self.rows, key=lambda it: (it.performed[:10], it.remark == idle, it.performed)
        )
        unclear, old = list[RunRow](), list[RunRow]()
        for row in by_age:
            if not row.is_decided or (row.outcome == "accepted" and row.program_changed):
                unclear.append(row)
            if old_before and (row.program_changed or row.performed < old_before):
                old.append(row)
        blocking = (row for row in unclear if row.outcome == "unclear" and row.program_changed)
        rows = (*self.urgent, *self.new, *blocking, *unclear, *old)
        return list(dict.fromkeys(row.planned for row in rows))

    def _taken_over(self, row: RunRow) -> RunRow:
        if row.outcome == "left":
            return row
        is_strict_now = row.outcome == "choice" and row.fault not in self._with_choices
        if is_strict_now or (self._must_be_alive and row.outcome == "passed" and row.panics):
            return RunRow(name=row.name, fault=row.fault, point=row.point)
        row = taken_over(row, self._origin, self._hide)
        if row.outcome not in ("failed", "suspect", "accepted", "unclear"):
            return row
        if entries := self._acceptance.entries_for(row.planned, row.symptom):
            return replace(row.explained(entries[0].reason), outcome="accepted", accept=())
        if row.outcome == "unclear":
            return row
        reason = f"it failed in an earlier search, and was not repeated yet: {row.symptom}"
        return replace(row.explained(reason), outcome="suspect")
