"""Chooses the runs of a search, and their order."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256

from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.fault import Site
from conclave.tools.explore.faults.stale import stale_points
from conclave.tools.explore.faults.table import (
    DEFAULT_FAULTS,
    FAULTS,
    FaultName,
    faults_at,
    faults_for,
    read_faults,
    selects_none,
)
from conclave.tools.explore.model.properties import ALL, PROPERTIES, PropertyName, read_properties
from conclave.tools.explore.model.records import CHANGES, STEP
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.plan.order import most_promising_first
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import SeenPoint
from conclave.tools.explore.plan.selector import Name, Selector, read_selection
from conclave.wording import listed


@dataclass(frozen=True, kw_only=True)
class Choice:
    """Which runs the user wants."""

    faults: Collection[FaultName] = ()
    """Only these; () = all of `whole_faults`."""
    usual: Collection[FaultName] = ()
    """Those of `all`, or of the scenario's `faults`; () = the default ones."""
    named_usual: Collection[FaultName] = ()
    """Those of `usual` that the user has named. A named fault may take longer."""
    only: Sequence[Name] = ()
    """Runs, and points with all their faults."""
    selectors: Sequence[Selector] = ()
    shard: tuple[int, int] = (1, 1)
    """A number from 1, and the count of shards."""
    has_faults: bool | None = None
    """False = the user has asked for none; None = the scenario decides."""
    properties: Collection[PropertyName] = ()
    """Those of the scenario, and of `only`."""
    is_shared: bool = False
    """Several tests have these selections, so one of them may lack some."""

    @property
    def selections(self) -> list[Selector | Name]:
        """The values of `--only`; [] = all runs."""
        return [*self.only, *self.selectors]

    @property
    def named_faults(self) -> list[FaultName]:
        """The faults in any option."""
        of_runs = [name for fault, _ in self.only for name in FAULTS if name == fault]
        return [*self.faults, *of_runs, *(each.fault for each in self.selectors)]

    @property
    def whole_faults(self) -> set[FaultName]:
        """The faults of a whole search."""
        if self.has_faults is False:
            return set()
        return {*(self.usual or DEFAULT_FAULTS), *self.named_faults}

    @property
    def all_named(self) -> set[FaultName]:
        """The faults in any option, or in the scenario."""
        return {*self.named_faults, *self.named_usual}

    def allows(self, planned: PlannedRun) -> bool:
        """Whether a run has one of the faults or properties, and is in the shard."""
        chosen = {*(self.faults or self.whole_faults), *self.properties}
        return planned.fault in chosen and _in_shard(planned, *self.shard)

    def without(self, selections: Collection[Selector | Name]) -> Choice:
        """Return the choice with only its other selections."""
        only = [each for each in self.only if each not in selections]
        selectors = [each for each in self.selectors if each not in selections]
        return dataclasses.replace(self, only=only, selectors=selectors)

    def wants_faults(self, scenario: Scenario) -> bool:
        """Whether the search has any fault. An option replaces the scenario's `faults: none`."""
        if self.has_faults is not None:
            return self.has_faults
        selects_point = any(fault is None for fault, _ in self.only)
        return (
            bool(self.named_faults)
            or selects_point
            or not selects_none(scenario.drill.faults or ())
        )

    def for_scenario(self, scenario: Scenario) -> Choice:
        """Return the choice with the scenario's `faults` and `properties`, and with no fault that
        it cannot have.

        Raises:
            BadRequest: the user has named such a fault, or a property of a program that is not a
                controller.
        """
        named, is_all = read_faults(scenario.drill.faults or ())
        supported = faults_for(scenario)
        for name in (*self.named_faults, *named):
            if obstacle := FAULTS[name].obstacle(scenario):
                raise BadRequest(
                    f"the fault '{name}' {obstacle}",
                    hint=f"choose from {listed(supported)}",
                )
        usual = self.usual or (FAULTS if is_all else named) or DEFAULT_FAULTS
        of_runs = {fault for fault, _ in self.only}
        properties = [it for it in PROPERTIES if it in of_runs or it in scenario.properties]
        if properties and scenario.has_test:
            raise BadRequest(
                "a search with a test compares no objects, so it cannot check properties",
                hint="add --properties none, and select a fault",
            )
        if properties and not scenario.compares_objects:
            raise BadRequest(
                "properties need a controller that runs on Kubernetes, and steps for it",
                hint=Hint(
                    "remove 'properties' and '--faults none'; see ",
                    command("kube.scenario", help=True),
                ),
            )
        return dataclasses.replace(
            self,
            has_faults=self.wants_faults(scenario),
            properties=properties,
            usual=[name for name in usual if name in supported],
            named_usual=[*self.named_usual, *named],
        )


def read_choice(
    only: Iterable[str], faults: Collection[str], shard: tuple[int, int] = (1, 1)
) -> Choice:
    """Read the user's options. Commas separate faults.

    Raises:
        BadRequest: a name cannot be read.
    """
    selections = list(map(read_selection, only))
    named, is_all = read_faults(faults)
    return Choice(
        faults=() if is_all else named,
        usual=list(FAULTS) if is_all else (),
        named_usual=named if is_all else (),
        only=[each for each in selections if not isinstance(each, Selector)],
        selectors=[each for each in selections if isinstance(each, Selector)],
        shard=shard,
        has_faults=not selects_none(faults) if faults else None,
    )


def with_properties(scenario: Scenario, given: Collection[str], choice: Choice) -> Scenario:
    """Return a scenario with the properties of an option. Without faults, the default is all.

    `--only` selects a property by name. So a choice is then a finding, unless the option says
    `standard`.

    Raises:
        BadRequest: a name is unknown.
    """
    usual = () if choice.wants_faults(scenario) else (ALL,)
    named = [fault for fault, _ in choice.only if fault in scenario.selection.with_choices]
    texts = given or (*scenario.drill.properties, *map(str, named)) or usual
    return scenario.with_keys(properties=read_properties(texts).words)


def choose_runs(
    scenario: Scenario, clean: CleanResult, points: Sequence[SeenPoint], choice: Choice
) -> list[PlannedRun]:
    """Return the runs in their order. `catalog` resolves the selectors."""
    supported = faults_for(scenario)
    found = dict[PlannedRun, Record | None]()
    for point, record, step in _places(scenario, clean, points):
        site = Site(point, record, step, scenario, clean, choice.all_named)
        for name in faults_at(point):
            if name in supported and FAULTS[name].is_planned(site):
                found[PlannedRun(name, point)] = record
    named = list[PlannedRun]()
    for fault, point in choice.only:
        named += [PlannedRun(fault, point)] if fault else _runs_at(point, found)
    ordered = named or most_promising_first(found, clean)
    return list(filter(choice.allows, dict.fromkeys(ordered)))


def _places(
    scenario: Scenario, clean: CleanResult, points: Sequence[SeenPoint]
) -> Iterator[tuple[Point, Record | None, int]]:
    """Yield each point with its record and its step."""
    for step, begin in enumerate(clean.steps, 1):
        for replica in sorted(begin.running):
            yield Point(replica, STEP, str(step)), None, step
    for point, record in points:
        for before in (False, True):
            yield replace(point, before=before), record, clean.step_at(record.time_ms)
    for point in stale_points(scenario, clean, [each.point for each in points]):
        yield point, None, point.step or 0


def _runs_at(point: Point, planned: Collection[PlannedRun]) -> list[PlannedRun]:
    """Return the runs of one point. It may be one that a whole search leaves out."""
    if own := [each for each in planned if replace(each.point, before=False) == point]:
        return own
    for place in (point, replace(point, before=True)):
        own += (PlannedRun(it, place) for it in faults_at(place) if not FAULTS[it].needs_lease)
    return own


def _in_shard(planned: PlannedRun, number: int, count: int) -> bool:
    """The name alone decides, so machines agree even if their lists differ. A write's number
    does not count, because another machine may name that write by its step."""
    if planned.point.verb in CHANGES:
        planned = planned._replace(point=replace(planned.point, occurrence=1, step=None))
    return int.from_bytes(sha256(str(planned).encode()).digest()) % count == number - 1
