"""Matches failures with the scenario's accepted findings. Pure.

An entry accepts a failure only if it has both the run and the symptom.

An entry of version 0.6.0 has at most 80 characters of a value, and may contain a part of a secret
or the hash of a Secret. It still matches, but is *weak*: the report proposes a replacement.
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
from conclave.tools.explore.report.symptom_pattern import fits, pattern_like, pattern_of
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
HIDDEN_LINES: Final = re.compile(
    r"(?:(?<=…)\S{,3}\\n|(?<=…)n)?(?P<name>\$\{\w+\}|\(hidden\))(?:\\n(?P=name))*(?:\\\S{,4}(?=…))?"
)
"""The same hidden value in successive lines, and the few characters of it next to a cut."""
HIDDEN_NAME: Final = re.compile(r'("(?:[^"\\]|\\.)*")|\(hidden\)')
"""Version 0.7.0 hid some kinds and field names. The group matches a value, which has to stay."""
SHORTENED: Final = re.compile(r"^objects differ: .*(?: is …|…, but )")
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


def _joined_lines(text: str) -> str:
    """Version 0.6.0 hid a value line by line. Return a text with one name for all those lines."""
    return HIDDEN_LINES.sub(r"\g<name>", text)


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
        self._weak_patterns = defaultdict[AcceptEntry, set[str]](set)
        """The same without the secrets of one run, to compare it with the symptom of that run."""
        self.learn(catalog.clean.secrets)

    def learn(self, secrets: Secrets) -> None:
        """Take the secrets of a run."""
        for entry, shown in self._shown.items():
            self._shown[entry] = without_hashes(secrets.hide(shown))
            pattern = without_hashes(secrets.hide(entry.symptom))
            self._weak_patterns[entry].add(_joined_lines(pattern))
            self._weak_patterns[entry].add(HIDDEN_NAME.sub(lambda it: it[1] or "*", pattern))

    def entries_for(self, planned: PlannedRun, symptom: str, short: str) -> list[AcceptEntry]:
        """Return the entries that accept a failure. `short` is as `RunRow.short_symptom`."""
        short = _joined_lines(short or symptom)
        found = list[AcceptEntry]()
        for entry, runs in self._runs.items():
            if self._identity(planned) not in runs:
                continue
            weak = self._weak_patterns[entry]
            if fits(symptom, entry.symptom) or any(fits(short, each) for each in weak):
                found.append(entry)
        return found

    def results(self, rows: Sequence[RunRow]) -> Iterator[AcceptResult]:
        """Yield what these runs have shown about each entry."""
        accepted = defaultdict[AcceptEntry, list[RunRow]](list)
        for row in rows:
            if row.outcome == "accepted":
                for entry in self.entries_for(row.planned, row.symptom, row.short_symptom):
                    accepted[entry].append(row)
        decided = {self._identity(row.planned) for row in rows if row.is_decided}
        for entry, runs in self._runs.items():
            is_complete = runs <= decided
            unmatched: AcceptState = "obsolete" if is_complete else "untested"
            yield AcceptResult(
                replace(entry, symptom=self._shown[entry]),
                "matched" if accepted[entry] else unmatched,
                tuple(row.name for row in accepted[entry]),
                self._replacement(entry, accepted[entry], is_complete=is_complete),
            )

    def _replacement(
        self, entry: AcceptEntry, rows: Sequence[RunRow], *, is_complete: bool
    ) -> tuple[AcceptEntry, ...]:
        """Return the entries to write instead of a weak one; () = it is not weak.

        Args:
            rows: the runs that it has accepted.
            is_complete: the search has a result for each of its runs.
        """
        # A result that was taken over from version 0.6.0 lacks the whole difference.
        rows = [row for row in rows if not SHORTENED.search(row.symptom)]
        if all(fits(row.symptom, entry.symptom) for row in rows):
            return ()
        proposed = proposed_entries(rows, pattern_of([rows[0].symptom]))
        if len(proposed) == 1 and not is_complete:  # its other runs probably fail in the same way
            return (replace(entry, symptom=proposed[0].symptom),)
        return tuple(replace(each, reason=entry.reason) for each in proposed)
