"""Matches failures with the scenario's accepted findings. Pure.

An entry accepts a failure only if it has both the run and the symptom.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from conclave.tools.drill.plan.drill import AcceptEntry
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.selector import read_selection
from conclave.tools.explore.plan.symptom_pattern import fits, pattern_like
from conclave.tools.explore.report import AcceptResult, AcceptState, RunRow
from conclave.tools.explore.result import Symptom

REASON: Final = "known bug, not fixed yet"
LINES_MAX: Final = 40
FRAME: Final = re.compile(r'\s+(at |File "|/\S+:\d)|[\s^~]*$')
"""A line of a stack trace that depends on the machine, or is empty."""
TMPDIR: Final = re.compile(r"/[\w./-]*?conclave-explore-\w+/run\b")


def symptom_text(symptom: Symptom, directory: str) -> str:
    """Return all that tells a symptom from others, in the same form on each machine.

    Args:
        directory: the working directory.
    """
    lines = [it for it in (symptom.facts or symptom.output).splitlines() if not FRAME.match(it)]
    del lines[1:-LINES_MAX]
    title = "objects differ" if symptom.kind == "objects" else symptom.text
    text = ": ".join(filter(None, (title, " | ".join(lines))))
    return " ".join(TMPDIR.sub("$TMPDIR", text).replace(f"{directory}/", "./").split())


def proposed_entries(rows: Iterable[RunRow], learned: str) -> tuple[AcceptEntry, ...]:
    """Return the entries for a finding's runs. `learned` is the confirmed run's pattern."""
    names = defaultdict[str, list[str]](list)
    for row in rows:
        names[pattern_like(row.symptom, learned)].append(row.name)
    return tuple(
        AcceptEntry(symptom=symptom, runs=tuple(runs), reason=REASON)
        for symptom, runs in names.items()
    )


class Acceptance:
    """The entries of a scenario, each with those of its runs that exist."""

    def __init__(self, entries: Sequence[AcceptEntry], catalog: Catalog) -> None:
        self._identity = catalog.identity
        self._runs = {
            entry: {
                catalog.identity(run)
                for text in entry.runs
                for run in filter(catalog.has, catalog.select(read_selection(text)))
            }
            for entry in entries
        }

    def entries_for(self, planned: PlannedRun, symptom: str) -> list[AcceptEntry]:
        """Return the entries that accept a failure."""
        own = (entry for entry, runs in self._runs.items() if self._identity(planned) in runs)
        return [entry for entry in own if fits(symptom, entry.symptom)]

    def results(self, rows: Sequence[RunRow]) -> Iterator[AcceptResult]:
        """Yield what these runs have shown about each entry."""
        accepted = [row for row in rows if row.outcome == "accepted"]
        decided = {self._identity(row.planned) for row in rows if row.is_decided}
        for entry, runs in self._runs.items():
            names = [
                it.name for it in accepted if entry in self.entries_for(it.planned, it.symptom)
            ]
            unmatched: AcceptState = "obsolete" if runs <= decided else "untested"
            yield AcceptResult(entry, "matched" if names else unmatched, tuple(names))
