"""All runs that the clean runs allow. Names and selectors are looked up here."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Hashable, Mapping, Sequence
from itertools import chain
from types import MappingProxyType

from msgspec.structs import replace

from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.table import FAULTS, FaultName, faults_for, read_fault
from conclave.tools.explore.model.records import allows_stale
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.plan.choice import Choice, choose_runs
from conclave.tools.explore.plan.coverage import requests_of
from conclave.tools.explore.plan.order import first_pass
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import Points, occurrences
from conclave.tools.explore.plan.selector import Name, Selector, has_unknown_keys
from conclave.tools.explore.properties.cases import Case


class Catalog:
    """The possible runs of one search.

    Args:
        cases: the runs of its properties, in their order.
    """

    def __init__(
        self,
        scenario: Scenario,
        clean_runs: Sequence[CleanResult],
        points: Points,
        choice: Choice,
        cases: Mapping[PlannedRun, Case] = MappingProxyType({}),
    ) -> None:
        self.cases = {run: it for run, it in cases.items() if it.field is None or it.field.edits}
        self.untried_fields = [run.point.key for run in cases if run not in self.cases]
        """The fields without an edit."""
        self.scenario = scenario
        self._clean_runs = clean_runs
        self._offered = [*points.seen, *points.similar]
        self._records = dict(self._offered)
        self._every_fault = Choice(usual=list(FAULTS), named_usual=choice.all_named)
        self.clean, self.points, self.choice = clean_runs[0], points, choice
        self._possible = choose_runs(scenario, self.clean, points.seen, self._every_fault)
        self.whole = [
            *self.cases,
            *(it for it in self._possible if it.fault in choice.whole_faults),
        ]
        """The runs of a whole search."""
        self.first_pass = set[PlannedRun]()
        """Selected runs keep the user's order, so they have none."""
        if not choice.selections:
            records = {run: self.record_of(run) for run in self._possible}
            self.first_pass = first_pass(records, self.clean)

    def untried_faults(self) -> dict[FaultName, int]:
        """Return the possible faults that a whole search lacks, each with the number of runs that
        it would have."""
        counts, tried = Counter(it.fault for it in self._possible), {it.fault for it in self.whole}
        return {name: counts[name] for name in faults_for(self.scenario) if name not in tried}

    def chosen(self) -> list[PlannedRun]:
        """Return the runs that the user wants, in their order."""
        selections = self.choice.selections
        runs = chain.from_iterable(map(self.select, selections)) if selections else self.whole
        return list(filter(self.choice.allows, dict.fromkeys(runs)))

    def select(self, selection: Selector | Name) -> list[PlannedRun]:
        """Return the runs of a selector or a name. The point of a name need not exist."""
        if not isinstance(selection, Selector):
            fault, point = selection
            if fault:
                return [PlannedRun(fault, point)]
            return self._with_similar(dataclasses.replace(self._every_fault, only=[selection]))
        found = self._fitting(selection, self._possible)
        if not found:  # its keys may be among those that similar keys stand for
            found = self._fitting(selection, self._with_similar(self._every_fault))
        if not found:
            return []
        # A large transaction may have a selected key. Alone, it is no match.
        large = [it for it in self._possible if has_unknown_keys(self.record_of(it))]
        found += self._fitting(dataclasses.replace(selection, key=None), large)
        return list(dict.fromkeys(found))

    def has(self, planned: PlannedRun) -> bool:
        """Whether a clean run has the point of a run."""
        point, owners = planned.point, self.scenario.owners
        if planned.is_of_property:
            return planned in self.cases
        if planned.step:
            return point.service in owners and planned.step <= len(self.clean.steps)
        if point.as_of is not None:
            steps = {*map(self.clean.action_of, range(len(self.clean.steps) + 1))}
            return {point.step, point.as_of} <= steps and self.record_of(planned) is not None
        if point.step is not None:
            return self.points.write_at(point) is not None
        counts = (len(occurrences(point, requests_of(run), owners)) for run in self._clean_runs)
        return max(counts) >= point.occurrence

    def unmatched(self) -> list[Selector | Name]:
        """Return the selections without a run."""
        return [it for it in self.choice.selections if not any(map(self.has, self.select(it)))]

    def may_have(self, planned: PlannedRun) -> bool:
        """As `has`. Nothing is known about the runs of a property that is not chosen."""
        is_unknown = planned.is_of_property and planned.fault not in self.choice.properties
        return is_unknown or self.has(planned)

    def identity(self, planned: PlannedRun) -> Hashable:
        """Return a value that is the same for both names of a write: by number, and by step."""
        write = self.points.write_at(planned.point)
        return planned if write is None else (planned.fault, planned.point.before, write)

    def step_of(self, planned: PlannedRun) -> int:
        """Return the step that causes a run's point; 0 = the start of the services."""
        if planned.is_of_property:
            return self.clean.action_of(self.cases[planned].after) if planned in self.cases else 0
        return planned.causing_step(self.record_of(planned), self.clean)

    def selector_of(self, planned: PlannedRun) -> Selector | None:
        """Return a selector that includes a fault's run; None = a whole search leaves it out."""
        if self.identity(planned) not in map(self.identity, self.whole):
            return None
        return Selector(read_fault(planned.fault), step=self.step_of(planned))

    def record_of(self, planned: PlannedRun) -> Record | None:
        """Return a run's point in the first clean run; None = it has no record there."""
        if planned.step or planned.is_of_property:
            return None
        point = replace(planned.point, before=False)
        if found := self._records.get(point) or self.points.write_at(point):
            return found
        equal = occurrences(point, self.clean.records, self.scenario.owners)
        if point.as_of is not None:
            equal = list(filter(allows_stale, equal))
        return equal[point.occurrence - 1] if point.occurrence <= len(equal) else None

    def _with_similar(self, choice: Choice) -> list[PlannedRun]:
        return choose_runs(self.scenario, self.clean, self._offered, choice)

    def _fitting(self, selector: Selector, runs: Sequence[PlannedRun]) -> list[PlannedRun]:
        found = list[PlannedRun]()
        for planned in (each for each in runs if each.fault == selector.fault):
            record, steps = self.record_of(planned), [self.step_of(planned)]
            if record and planned.point.as_of is None:  # a step that only waits selects it too
                steps.append(self.clean.step_at(record.time_ms))
            if selector.step in (None, *steps) and selector.fits_key(record):
                found.append(planned)
        return found
