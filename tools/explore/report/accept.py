"""Matches failures with the scenario's accepted findings. Pure.

An entry accepts a failure only if it has both the run and the symptom.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.selector import read_selection
from conclave.tools.explore.report.document import AcceptResult, AcceptState, RunRow
from conclave.tools.explore.report.symptom_pattern import fits, pattern_like
from conclave.tools.scenario.plan.drill import AcceptEntry
from conclave.tools.scenario.secret.hiding import Secrets

REASON: Final = "known bug, not fixed yet"
UNCLEAR_REASON: Final = "checked by hand"
LINES_MAX: Final = 40
FRAME: Final = re.compile(r'\s+(at |File "|/\S+:\d)|[\s^~]*$')
"""A line of a stack trace that depends on the machine, or is empty."""
TMPDIR: Final = re.compile(r"/[\w./-]*?conclave-explore-\w+/run\b")
OF_SECRET: Final = re.compile(r"\bSecret[. ][^;]*")
"""A difference of a Secret. A semicolon precedes the next difference."""
HASH: Final = re.compile(r"(?<=sha256:)[0-9a-f]{8}\b")


def symptom_text(symptom: Symptom, directory: str) -> str:
    """Return all that tells a symptom from others, in the same form on each machine.

    Args:
        directory: the working directory.
    """
    lines = [it for it in (symptom.facts or symptom.output).splitlines() if not FRAME.match(it)]
    del lines[1:-LINES_MAX]  # the first line and the last ones stay
    title = "objects differ" if symptom.kind == "objects" else symptom.text
    text = ": ".join(filter(None, (title, " | ".join(lines))))
    text = TMPDIR.sub("$TMPDIR", without_hashes(text)).replace(f"{directory}/", "./")
    return " ".join(text.split())


def without_hashes(text: str) -> str:
    """Return a text with `*` for each hash of a Secret. Each search has its own key for them."""
    return OF_SECRET.sub(lambda difference: HASH.sub("*", difference[0]), text)


def proposed_entries(
    rows: Iterable[RunRow], learned: str, reason: str = REASON
) -> tuple[AcceptEntry, ...]:
    """Return the entries for a finding's runs. `learned` is the confirmed run's pattern."""
    groups = grouped(rows, lambda row: pattern_like(row.symptom, learned))
    return tuple(
        AcceptEntry(symptom=symptom, runs=tuple(row.name for row in own), reason=reason)
        for symptom, own in groups.items()
    )


class Acceptance:
    """The entries of a scenario, each with those of its runs that exist."""

    def __init__(self, entries: Sequence[AcceptEntry], catalog: Catalog) -> None:
        self._identity = catalog.identity
        self._runs = {entry: set[Hashable]() for entry in entries}
        for entry, runs in self._runs.items():
            for text in entry.runs:
                selected = catalog.select(read_selection(text))
                runs.update(catalog.identity(run) for run in selected if catalog.may_have(run))
        self._shown = {entry: entry.symptom for entry in entries}
        """The symptom of each entry, without any secret that the search has seen."""
        self.learn(catalog.clean.secrets)

    def learn(self, secrets: Secrets) -> None:
        """Take the secrets of a run."""
        for entry, shown in self._shown.items():
            self._shown[entry] = without_hashes(secrets.hide(shown))

    def entries_for(self, planned: PlannedRun, symptom: str) -> list[AcceptEntry]:
        """Return the entries that accept a failure."""
        run = self._identity(planned)
        return [it for it, runs in self._runs.items() if run in runs and fits(symptom, it.symptom)]

    def results(self, rows: Sequence[RunRow]) -> Iterator[AcceptResult]:
        """Yield what these runs have shown about each entry."""
        accepted = defaultdict[AcceptEntry, list[RunRow]](list)
        for row in rows:
            if row.outcome == "accepted":
                for entry in self.entries_for(row.planned, row.symptom):
                    accepted[entry].append(row)
        decided = {self._identity(row.planned) for row in rows if row.is_decided}
        for entry, runs in self._runs.items():
            unmatched: AcceptState = "obsolete" if runs <= decided else "untested"
            yield AcceptResult(
                replace(entry, symptom=self._shown[entry]),
                "matched" if accepted[entry] else unmatched,
                tuple(row.name for row in accepted[entry]),
            )
