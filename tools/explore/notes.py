"""The notes of a report: what a search has not tested, and what else its user should know."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from conclave.tools.drill.run.secret import trace_variables
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import requests_of
from conclave.tools.explore.result import RunResult
from conclave.tools.explore.run.backend import Backend
from conclave.tools.explore.view.text import LISTED_MAX, counted


class Notes:
    """Collects the notes of one search."""

    def __init__(self, backend: Backend, choice: Choice) -> None:
        self._scenario = backend.scenario
        self._choice = choice
        self._backend = backend
        self._taken = set[PlannedRun | None]()
        self._exits = defaultdict[str, list[str]](list)
        """The runs after which a service has exited by itself, by its name."""
        self._creations = defaultdict[str, list[tuple[str, int, int]]](list)
        """By object: each run with its number of creations, and that of the clean runs."""

    def take(self, planned: PlannedRun | None, run: RunResult) -> None:
        """Take a run. Of those with the same fault, the first one counts."""
        if run.injection is None or planned in self._taken:
            return
        self._taken.add(planned)
        scenario = self._scenario
        for name in {scenario.owners[each.replica] for each in run.exits}:
            if scenario.drill.services[name].restart is None:
                self._exits[name].append(str(planned))
        for title, found, usual in run.creations:
            self._creations[title].append((str(planned), found, usual))

    def texts(self, clean: RunResult) -> list[str]:
        """Return all notes so far."""
        of_backend = self._backend.notes(clean) if requests_of(clean) else ()
        texts = (*self._of_plan(clean), *of_backend, *self._of_runs())
        return list(map(trace_variables(self._scenario.drill), texts))

    def _of_plan(self, clean: RunResult) -> Iterator[str]:
        if unused := self._scenario.unused:
            yield f"explore does not use {', '.join(unused)}"
        seen = {self._scenario.owners[each.service] for each in requests_of(clean)}
        for name in dict.fromkeys(self._scenario.owners.values() if seen else ()):
            if name not in seen:
                yield f"no requests from {name} were seen"
        ttl_s = max((each.ttl_s for each in clean.records), default=0)
        whole = not self._choice.only and "pause" in (self._choice.faults or ["pause"])
        if whole and ttl_s > self._choice.pause_ttl_s:
            named = "" if self._choice.faults else ", or pass --faults pause"
            yield f"pause is skipped for a lease of {ttl_s} s: use a shorter TTL{named}"

    def _of_runs(self) -> Iterator[str]:
        for name, runs in self._exits.items():
            yield (
                f"{name} exited on its own and was restarted in {counted(len(runs), 'run')},"
                f" such as '{runs[0]}'; set 'restart: never' to report such exits"
            )
        for title, rows in list(self._creations.items())[:LISTED_MAX]:
            (planned, found, usual), count = rows[0], counted(len(rows), "run")
            yield (
                f"{title} ends up correct, but was created a different number of times in {count}:"
                f" {found} instead of {usual} in '{planned}'"
            )
