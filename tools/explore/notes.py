"""The notes of a report: what a search has not tested, and what else its user should know."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.drill.run.secret import trace_variables
from conclave.tools.explore.objects.compare import ABSENT
from conclave.tools.explore.plan.points import requests_of
from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.plan.trial import Trial
from conclave.tools.explore.plan.trials import Choice
from conclave.tools.explore.result import RunResult, is_routine
from conclave.tools.explore.run.comparison import CLEAN_S, CleanRuns
from conclave.tools.explore.view.text import counted

LISTED_MAX: Final = 5


class Notes:
    """Collects the notes of one search."""

    def __init__(self, scenario: Scenario, choice: Choice, clean_runs: CleanRuns) -> None:
        self._scenario = scenario
        self._choice = choice
        self._clean_runs = clean_runs
        self._exits = defaultdict[str, list[str]](list)
        """The trials after which a service has exited by itself, by its name."""
        self._creations = defaultdict[str, list[tuple[str, int, int]]](list)
        """By object: each trial with its number of creations, and that of the clean runs."""

    def take(self, trial: Trial, run: RunResult) -> None:
        """Take a run whose fault has struck."""
        scenario = self._scenario
        for name in {scenario.owners[each.replica] for each in run.exits}:
            if scenario.drill.services[name].restart is None:
                self._exits[name].append(str(trial))
        for title, found, usual in run.creations:
            self._creations[title].append((str(trial), found, usual))

    def texts(self, clean: RunResult) -> list[str]:
        """Return all notes so far."""
        on_kubernetes = self._scenario.drill.kubernetes and requests_of(clean)
        of_objects = self._of_objects(clean) if on_kubernetes else ()
        texts = (*self._of_plan(clean), *of_objects, *self._of_trials())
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

    def _of_objects(self, clean: RunResult) -> Iterator[str]:
        """The clean runs are the measure, so the user has to know if they look wrong."""
        if clean.uses_etcd:
            yield "requests to etcd are not explored in a search on Kubernetes"
        writes = [it for it in clean.records if it.verb in KUBERNETES_WRITES and not is_routine(it)]
        if not any(each.outcome == "ok" for each in writes):
            yield "the services write no objects in a clean run, so only `expect` can check them"
        for each in _failed_writes(writes)[:LISTED_MAX]:
            yield f"a write fails without a fault: {each.verb} {each.key}: {each.response}"
        if any(not it.field or ABSENT in it.values for it in self._clean_runs.objects.masks):
            yield (
                "an object or a field exists in only some clean runs, so its absence cannot be"
                " detected; if it appears late, add an `expect` that waits for it"
            )
        for step in sorted(self._clean_runs.restless):
            when = self._scenario.comparison_title(step)
            yield f"in a clean run, objects still change {CLEAN_S:g} s after {when}"
        for entry in [] if self._scenario.is_job else self._clean_runs.objects.unused_entries():
            yield f"ignore: {entry!r} matches no object or field"

    def _of_trials(self) -> Iterator[str]:
        for name, trials in self._exits.items():
            yield (
                f"{name} exited on its own and was restarted in {counted(len(trials), 'run')},"
                f" such as '{trials[0]}'; set 'restart: never' to report such exits"
            )
        for title, rows in list(self._creations.items())[:LISTED_MAX]:
            (trial, found, usual), runs = rows[0], counted(len(rows), "run")
            yield (
                f"{title} ends up correct, but was created a different number of times in {runs}:"
                f" {found} instead of {usual} in '{trial}'"
            )


def _failed_writes(writes: Sequence[Record]) -> list[Record]:
    """Return the writes whose last attempt has failed. A conflict or a missing object is usual."""
    last = {(each.verb, each.key): each for each in writes}.values()
    return [
        it for it in last if it.outcome == "error" and not it.response.startswith(("404", "409"))
    ]
