"""Chooses the runs of a search, and their order."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256

from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import Point
from conclave.tools.drill.plan.step import Command
from conclave.tools.explore.faults.fault import FaultName, Site
from conclave.tools.explore.faults.table import (
    DEFAULT_FAULTS,
    FAULTS,
    faults_at,
    faults_on,
    read_faults,
)
from conclave.tools.explore.model.records import CHANGES, STEP
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.scenario import Scenario, is_action
from conclave.tools.explore.model.waits import PAUSE_TTL_MAX_S, PAUSE_TTL_S
from conclave.tools.explore.plan.order import most_promising_first
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import SeenPoint
from conclave.tools.explore.plan.selector import Name, Selector, read_selection
from conclave.tools.explore.plan.stale import stale_points


@dataclass(frozen=True, kw_only=True)
class Choice:
    """Which runs the user wants."""

    faults: Collection[FaultName] = ()
    """Only these; () = all of `whole_faults`."""
    usual: Collection[FaultName] = ()
    """Those of `all`, or of the scenario's `faults`; () = the default ones."""
    pauses_long: bool = False
    """The user has named `pause` among `usual`."""
    only: Sequence[Name] = ()
    """Runs, and points with all their faults."""
    selectors: Sequence[Selector] = ()
    shard: tuple[int, int] = (1, 1)
    """A number from 1, and the count of shards."""

    @property
    def selections(self) -> list[Selector | Name]:
        """The values of `--only`; [] = all runs."""
        return [*self.only, *self.selectors]

    @property
    def named_faults(self) -> list[FaultName]:
        """The faults in any option."""
        return [*self.faults, *filter(None, dict(self.only)), *(it.fault for it in self.selectors)]

    @property
    def whole_faults(self) -> set[FaultName]:
        """The faults of a whole search."""
        return {*(self.usual or DEFAULT_FAULTS), *self.named_faults}

    @property
    def pause_ttl_s(self) -> int:
        """The longest TTL that a pause waits for."""
        return PAUSE_TTL_MAX_S if self.pauses_long or "pause" in self.named_faults else PAUSE_TTL_S

    def allows(self, planned: PlannedRun) -> bool:
        """Whether a run has one of the faults, and is in the shard."""
        faults = self.faults or self.whole_faults
        return planned.fault in faults and _in_shard(planned, *self.shard)

    def for_scenario(self, scenario: Scenario) -> Choice:
        """Return the choice with the scenario's `faults`, and with none that its server lacks.

        Raises:
            BadRequest: the user has named such a fault.
        """
        server, (named, is_all) = scenario.server, read_faults(scenario.drill.faults or ())
        supported = faults_on(server)
        for name in (*self.named_faults, *named):
            if name not in supported:
                raise BadRequest(
                    f"the fault '{name}' is not supported on {server.name}",
                    hint=f"choose from {', '.join(supported[:-1])} and {supported[-1]}",
                )
        usual = self.usual or (FAULTS if is_all else named) or DEFAULT_FAULTS
        return dataclasses.replace(
            self,
            usual=[name for name in usual if name in supported],
            pauses_long=self.pauses_long or "pause" in named,
        )


def read_choice(
    only: Iterable[str], faults: Iterable[str], shard: tuple[int, int] = (1, 1)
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
        pauses_long=is_all and "pause" in named,
        only=[each for each in selections if not isinstance(each, Selector)],
        selectors=[each for each in selections if isinstance(each, Selector)],
        shard=shard,
    )


def choose_runs(
    scenario: Scenario, clean: RunResult, points: Sequence[SeenPoint], choice: Choice
) -> list[PlannedRun]:
    """Return the runs in their order. `catalog` resolves the selectors."""
    sites = [
        *_step_sites(scenario, clean, choice.pause_ttl_s),
        *_request_sites(scenario, clean, points, choice.pause_ttl_s),
        *(Site(point, scenario.server) for point in stale_points(scenario, clean, points)),
    ]
    found = {
        PlannedRun(name, site.point): site.record
        for site in sites
        for name in faults_at(site.point)
        if FAULTS[name].is_supported(scenario.server) and FAULTS[name].is_planned(site)
    }
    named = [
        planned
        for fault, point in choice.only
        for planned in ([PlannedRun(fault, point)] if fault else _at(point, found))
    ]
    ordered = named or most_promising_first(found, clean)
    return list(filter(choice.allows, dict.fromkeys(ordered)))


def lease_ttls(run: RunResult, replica: str, time_ms: float) -> list[int]:
    """Return the TTLs of the leases that a replica was granted, and has not revoked, at a time."""
    ttls = dict[str, int]()
    for record in (each for each in run.records if each.service == replica and each.lease):
        if record.ttl_s and record.ended_ms <= time_ms:
            ttls[record.lease] = record.ttl_s
        elif record.verb == "revoke" and record.time_ms <= time_ms:
            ttls.pop(record.lease, None)
    return list(ttls.values())


def _at(point: Point, planned: Collection[PlannedRun]) -> list[PlannedRun]:
    """The runs of one point. It may be one that a whole search leaves out."""
    own = [each for each in planned if replace(each.point, before=False) == point]
    places = point, replace(point, before=True)
    return own or [
        PlannedRun(fault, it) for it in places for fault in faults_at(it) if fault != "pause"
    ]


def _request_sites(
    scenario: Scenario, clean: RunResult, points: Sequence[SeenPoint], ttl_max_s: int
) -> Iterator[Site]:
    for seen in points:
        record, number = seen.record, clean.step_at(seen.record.time_ms)
        ttls = lease_ttls(clean, record.service, record.time_ms)
        for before in (False, True):
            yield Site(
                replace(seen.point, before=before),
                scenario.server,
                record,
                holds_lease=any(ttl <= ttl_max_s for ttl in ttls),
                is_running=number > 0 and not isinstance(scenario.drill.steps[number - 1], Command),
                has_next_action=bool(scenario.next_action(number)),
                updates_live_object=record.revision in clean.live_updates,
            )


def _step_sites(scenario: Scenario, clean: RunResult, ttl_max_s: int) -> Iterator[Site]:
    for number, (step, begin) in enumerate(zip(scenario.drill.steps, clean.steps, strict=True), 1):
        for replica in sorted(begin.running):
            ttls = lease_ttls(clean, replica, begin.time_ms)
            yield Site(
                Point(replica, STEP, str(number)),
                scenario.server,
                is_action=is_action(step),
                holds_lease=any(ttl <= ttl_max_s for ttl in ttls),
            )


def _in_shard(planned: PlannedRun, number: int, count: int) -> bool:
    """The name alone decides, so machines agree even if their lists differ. A write's number
    does not count, because another machine may name that write by its step."""
    if planned.point.verb in CHANGES:
        planned = planned._replace(point=replace(planned.point, occurrence=1, step=None))
    return int.from_bytes(sha256(str(planned).encode()).digest()) % count == number - 1
