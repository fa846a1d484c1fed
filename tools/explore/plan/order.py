"""Orders the runs of a search, so that those most likely to find a bug come first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from enum import IntEnum, auto

from conclave.cluster.model.trace import EVENT, Record
from conclave.tools.explore.faults.table import FAULTS
from conclave.tools.explore.model.records import (
    WRITES,
    is_change,
    is_renewal,
    resource_of,
    without_numbers,
    words_of,
)
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.plan.planned_run import PlannedRun


class Cause(IntEnum):
    """Why a request is sent. The runs of one cause all come before those of the next."""

    STEP = auto()
    START = auto()
    HEARTBEAT = auto()


class Stage(IntEnum):
    """The order among the runs of one cause."""

    UNCONFIRMED_CHANGE = auto()
    """The store has changed, and the service does not know it."""
    STEP_OR_WRITE = auto()
    EVENT = auto()
    READ = auto()
    REPETITION = auto()


def most_promising_first(
    runs: Mapping[PlannedRun, Record | None], clean: RunResult
) -> list[PlannedRun]:
    """Sort runs by cause and stage. Within a stage, keys take turns, or resources on Kubernetes.

    Args:
        runs: each with its record in `clean`, or None at a step. Their order breaks ties.
    """
    kinds, turns = set[object](), Counter[object]()
    ranks = dict[PlannedRun, tuple[Cause, Stage, int]]()
    for planned, record in runs.items():
        fault, point = planned
        cause, stage, target = Cause.STEP, Stage.STEP_OR_WRITE, ""
        action = fault, point.before, point.service, point.verb
        if record:
            cause, target = _cause(record, clean), resource_of(record) or point.key
            kind = cause, action, point.key, _form(record)
            stage = Stage.REPETITION if kind in kinds else _stage(planned, record)
            kinds.add(kind)
        turn = cause, stage, action, without_numbers(target)
        ranks[planned] = cause, stage, turns[turn]
        turns[turn] += 1
    return sorted(runs, key=ranks.__getitem__)


def _cause(record: Record, clean: RunResult) -> Cause:
    if is_renewal(record):
        return Cause.HEARTBEAT
    return Cause.STEP if clean.step_at(record.time_ms) else Cause.START


def _stage(planned: PlannedRun, record: Record) -> Stage:
    if is_change(record) and FAULTS[planned.fault].hides_response and not planned.point.before:
        return Stage.UNCONFIRMED_CHANGE
    if record.verb in WRITES:
        return Stage.STEP_OR_WRITE
    return Stage.EVENT if record.verb == EVENT else Stage.READ


def _form(record: Record) -> tuple[str, bool, str]:
    return record.group, is_change(record), without_numbers(words_of(record))
