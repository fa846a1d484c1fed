"""Chooses the trials of a search, and their order."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT, FROM_NOW, KUBERNETES, WATCH
from conclave.tools.drill.plan.step import Command
from conclave.tools.explore.plan.points import SeenPoint
from conclave.tools.explore.plan.scenario import Scenario, is_action
from conclave.tools.explore.plan.trial import (
    CHANGES,
    FAULTS,
    STEP,
    Fault,
    Trial,
    faults_at,
)
from conclave.tools.explore.result import RunResult

PAUSE_TTL_S: Final = 30
"""A pause lasts as long as the lease. With a longer TTL, it runs only if the user names it."""
PAUSE_TTL_MAX_S: Final = 600


@dataclass(frozen=True, kw_only=True)
class Choice:
    """Which trials the user wants."""

    faults: Collection[Fault] = ()
    """() = all."""
    only: Sequence[tuple[Fault | None, Point]] = ()
    """Trials, and points with all their faults; () = all."""
    shard: tuple[int, int] = (1, 1)
    """A number from 1, and the count of shards."""

    @property
    def pause_ttl_s(self) -> int:
        """The longest TTL that a pause waits for."""
        named = "pause" in self.faults or any(fault == "pause" for fault, _ in self.only)
        return PAUSE_TTL_MAX_S if named else PAUSE_TTL_S


def choose_trials(
    scenario: Scenario, clean: RunResult, points: Sequence[SeenPoint], choice: Choice
) -> list[Trial]:
    """Return the trials in the order of their runs."""
    found = [
        *_at_requests(scenario, clean, points, choice.pause_ttl_s),
        *_at_steps(scenario, clean, choice.pause_ttl_s),
    ]
    named = [
        trial
        for fault, point in choice.only
        for trial in ([Trial(fault, point)] if fault else _at(point, found))
    ]
    found = named or _most_different_first(found)
    wanted = (each for each in found if each.fault in (choice.faults or FAULTS))
    return [each for each in dict.fromkeys(wanted) if _in_shard(each, *choice.shard)]


def lease_ttls(run: RunResult, replica: str, time_ms: float) -> list[int]:
    """Return the TTLs of the leases that a replica was granted, and has not revoked, at a time."""
    ttls = dict[str, int]()
    for record in (each for each in run.records if each.service == replica and each.lease):
        if record.ttl_s and record.ended_ms <= time_ms:
            ttls[record.lease] = record.ttl_s
        elif record.verb == "revoke" and record.time_ms <= time_ms:
            ttls.pop(record.lease, None)
    return list(ttls.values())


def _at(point: Point, planned: Sequence[Trial]) -> list[Trial]:
    """The trials of one point. It may be one that a whole search leaves out."""
    own = [each for each in planned if replace(each.point, before=False) == point]
    return own or [Trial(fault, point) for fault in faults_at(point.verb) if fault != "pause"]


def _at_requests(
    scenario: Scenario, clean: RunResult, points: Sequence[SeenPoint], ttl_max_s: int
) -> Iterator[Trial]:
    for point, record in points:
        ttls = lease_ttls(clean, record.service, record.time_ms)
        number = clean.step_at(record.time_ms)
        # A service cannot be paused while it starts or stops.
        may_pause = number and not isinstance(scenario.drill.steps[number - 1], Command)
        impossible = {
            "lost": record.outcome != "ok",
            "gap": record.verb == WATCH and FROM_NOW in record.request,
            "pause": not may_pause or all(ttl > ttl_max_s for ttl in ttls),
        }
        if record.protocol == KUBERNETES:
            # A crash at a read leaves what one before the next write does.
            impossible["crash"] = record.verb not in {*CHANGES, EVENT}
            impossible["delay"] = record.verb != EVENT
        yield from (Trial(it, point) for it in faults_at(record.verb) if not impossible.get(it))
        if record.verb in CHANGES:
            yield Trial("crash", replace(point, before=True))


def _at_steps(scenario: Scenario, clean: RunResult, ttl_max_s: int) -> Iterator[Trial]:
    """Each replica is down during each action, and paused at these and at the first step."""
    for number, (step, begin) in enumerate(zip(scenario.drill.steps, clean.steps, strict=True), 1):
        for replica in sorted(begin.running):
            point = Point(replica, STEP, str(number))
            if is_action(step):
                yield Trial("down", point)
            ttls = lease_ttls(clean, replica, begin.time_ms)
            if (is_action(step) or number == 1) and any(ttl <= ttl_max_s for ttl in ttls):
                yield Trial("pause", point)


def _most_different_first(trials: Sequence[Trial]) -> list[Trial]:
    """The faults take turns. Each comes once for each verb, then once for each key, then for the
    other occurrences. Writes and steps come before reads, because more bugs need a fault there."""
    seen, ranks = Counter[object](), dict[Trial, tuple[int, ...]]()
    for trial in sorted(trials, key=lambda each: each.point.verb not in {*CHANGES, STEP}):
        fault, point = trial
        of_verb = fault, point.service, point.verb, point.before
        of_key = *of_verb, point.key
        # A crash before a write is often the same as one after the request before.
        tier = seen[of_key] + point.before, seen[of_verb]
        ranks[trial] = *tier, seen[fault, tier], FAULTS.index(fault)
        seen.update([of_verb, of_key, (fault, tier)])
    return sorted(trials, key=ranks.__getitem__)


def _in_shard(trial: Trial, number: int, count: int) -> bool:
    """The name alone decides, so machines agree even if their lists differ."""
    return int.from_bytes(sha256(str(trial).encode()).digest()) % count == number - 1
