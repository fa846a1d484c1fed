"""Orders the runs of a search, so that those most likely to find a bug come first.

The *first pass* has `crash`, `lost` and `reject` at each different write of each step, `down` at
each step, and `gap` at each kind of watch. All other runs follow it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum, auto
from typing import Final, TypeAlias

from conclave.cluster.model.trace import EVENT, WATCH, Record
from conclave.tools.explore.faults.table import FaultName
from conclave.tools.explore.model.records import (
    WRITES,
    is_change,
    is_refused_write,
    is_renewal,
    numbered,
    resource_of,
    without_numbers,
    without_ordinals,
)
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.plan.planned_run import PlannedRun

FIRST_PASS_FAULTS: Final[Sequence[FaultName]] = ("crash", "lost", "reject", "down", "gap")
Runs: TypeAlias = Mapping[PlannedRun, Record | None]
"""Each run with its record in the first clean run, or None at a step."""


class Cause(IntEnum):
    """Why a request is sent. The runs of one cause all come before those of the next."""

    STEP = auto()
    START = auto()
    HEARTBEAT = auto()


class Stage(IntEnum):
    """The order among the runs of one cause."""

    CRASH = auto()
    ERROR_OR_DOWN = auto()
    GAP = auto()
    """The end of the first pass."""
    STEP_OR_WRITE = auto()
    EVENT = auto()
    READ = auto()
    REPETITION = auto()


def most_promising_first(runs: Runs, clean: CleanResult) -> list[PlannedRun]:
    """Sort runs by cause and stage. Within a stage, the steps take turns. Within a step, the keys
    do, or the resources on Kubernetes. The order of `runs` breaks ties."""
    ranks = _ranks(runs, clean)
    steps = {run: run.causing_step(record, clean) for run, record in runs.items()}
    kinds = {run: (run.fault, run.point.before, it and _target(it)) for run, it in runs.items()}
    key_turns = numbered(runs, lambda it: (ranks[it], steps[it], kinds[it]))
    by_key = sorted(runs, key=key_turns.__getitem__)
    step_turns = numbered(by_key, lambda it: (ranks[it], steps[it]))
    return sorted(runs, key=lambda it: (ranks[it], step_turns[it], steps[it]))


def first_pass(runs: Runs, clean: CleanResult) -> set[PlannedRun]:
    """Return the runs of the first pass."""
    ranks = _ranks(runs, clean)
    return {run for run in runs if ranks[run] <= (Cause.STEP, Stage.GAP)}


def _ranks(runs: Runs, clean: CleanResult) -> dict[PlannedRun, tuple[Cause, Stage]]:
    records = sorted(dict.fromkeys(filter(None, runs.values())), key=lambda it: it.time_ms)
    different = {*_different_requests(records, clean), *_causing_events(records, clean)}
    gaps = set(_first_gaps(runs))
    ranks = dict[PlannedRun, tuple[Cause, Stage]]()
    for planned, record in runs.items():
        if planned.fault == "down":
            ranks[planned] = Cause.STEP, Stage.ERROR_OR_DOWN
        elif planned in gaps:
            ranks[planned] = Cause.STEP, Stage.GAP
        elif record is None or planned.point.as_of is not None:
            ranks[planned] = Cause.STEP, Stage.STEP_OR_WRITE
        else:
            stage = _stage(planned, record) if record in different else Stage.REPETITION
            ranks[planned] = _cause(record, clean), stage
    return ranks


def _cause(record: Record, clean: CleanResult) -> Cause:
    if is_renewal(record):
        return Cause.HEARTBEAT
    return Cause.STEP if clean.step_at(record.time_ms) else Cause.START


def _stage(planned: PlannedRun, record: Record) -> Stage:
    if record.verb not in WRITES:
        return Stage.EVENT if record.verb == EVENT else Stage.READ
    if planned.point.before or is_refused_write(record):
        return Stage.STEP_OR_WRITE
    if planned.fault == "crash":
        return Stage.CRASH
    return Stage.ERROR_OR_DOWN if planned.fault in ("lost", "reject") else Stage.STEP_OR_WRITE


def _different_requests(records: Iterable[Record], clean: CleanResult) -> Iterator[Record]:
    """Yield the requests that neither repeat one of their step, nor are its sibling."""
    earlier = defaultdict[object, list[Record]](list)
    for it in (each for each in records if each.verb != EVENT):
        step = bool(clean.step_at(it.time_ms)), clean.action_at(it.time_ms)
        key = without_ordinals(it.key)
        similar = earlier[step, it.service, it.verb, it.group, key, is_change(it)]
        if not any(_repeats(it, each) for each in similar):
            yield it
        similar.append(it)


def _repeats(record: Record, earlier: Record) -> bool:
    """A trace shortens its texts, so equal texts may stand for different contents."""
    if record.content and record.content == earlier.content:
        return True
    own, other = (it.changes or it.request for it in (record, earlier))
    if record.content and (record.key, own) == (earlier.key, other):
        return False
    return without_numbers(own) == without_numbers(other)


def _causing_events(records: Iterable[Record], clean: CleanResult) -> Iterator[Record]:
    """Yield each step's first event of each resource that may have caused a write."""
    changes = list(filter(is_change, clean.records))
    own = {(it.service, it.revision) for it in changes if it.revision}
    last_ms = {(it.service, clean.action_at(it.time_ms)): it.time_ms for it in changes}
    seen = set[object]()
    for it in (each for each in records if each.verb == EVENT):
        place = it.service, clean.action_at(it.time_ms)
        is_cause = it.time_ms < last_ms.get(place, 0) and (it.service, it.revision) not in own
        if is_cause and (place, _target(it)) not in seen:
            seen.add((place, _target(it)))
            yield it


def _first_gaps(runs: Runs) -> Iterable[PlannedRun]:
    """Return the first `gap` at each kind of watch, and that at its first deletion. A client that
    lists again does not see a deleted object, so it needs other code for that."""
    gaps = [(it, run) for run, it in runs.items() if it and run.fault == "gap"]
    firsts = dict[object, PlannedRun]()
    for record, run in sorted(gaps, key=lambda each: each[0].time_ms):
        if is_renewal(record):
            continue
        watch = run.point.service, record.group, _target(record)
        firsts.setdefault(watch, run)
        if record.verb != WATCH and record.response.lower().startswith("delete"):
            firsts.setdefault((watch, "deletion"), run)
    return firsts.values()


def _target(record: Record) -> str:
    return resource_of(record) or without_numbers(record.key)
