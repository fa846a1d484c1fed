"""Finds the writes that a killed process would have sent next: a finding's "never" lines. Pure.

A step does not wait for the writes that it causes. So the next step of a clean run may begin before
the program has finished its work.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile
from math import inf

from conclave.cluster.model.trace import EVENT, Record
from conclave.tools.explore.model.records import WRITES, is_idle, is_routine, without_numbers
from conclave.tools.explore.model.result import Injection, RunResult


def unsent_writes(
    clean: RunResult, point: Record, run: RunResult, kill: Injection
) -> Iterator[Record]:
    """Yield the writes that follow the point in a clean run, and that the killed process lacks."""
    end_ms = _next_start_ms(clean, point.service, point.time_ms)
    own = [it for it in clean.records if it.service == point.service and it.time_ms < end_ms]
    place = sum(each.time_ms <= point.time_ms for each in own)
    restart_ms = _next_start_ms(run, kill.replica, kill.time_ms)
    sent = (it for it in run.records if it.service == kill.replica and it.time_ms < restart_ms)
    # Another thread may have sent a write earlier than in the clean run.
    early = Counter(map(_identity, _writes(sent))) - Counter(map(_identity, _writes(own[:place])))
    action = clean.action_at(point.time_ms)
    same = [each for each in own[place:] if clean.action_at(each.time_ms) == action]
    for write in _writes([*same, *_of_next_step(clean, own[place + len(same) :], run)]):
        early[_identity(write)] -= 1
        if early[_identity(write)] < 0:
            yield write


def _of_next_step(clean: RunResult, later: Sequence[Record], run: RunResult) -> Iterable[Record]:
    """Return the records of the next step, without those that it has caused itself."""
    step = clean.action_at(later[0].time_ms) if later else 0
    records = [it for it in later if clean.action_at(it.time_ms) == step and not is_routine(it)]
    if len(run.steps) < step:
        # The run has ended before that step. The event of another client's write begins new work.
        own = {each.revision for each in _writes(clean.records)}
        return takewhile(lambda it: it.verb != EVENT or it.revision in own, records)
    usual = {each.key for each in clean.records}
    again = {
        (it.verb, it.key if it.key in usual else without_numbers(it.key))
        for it in run.records
        if run.action_at(it.time_ms) == step
    }
    return (
        it for it in records if not again & {(it.verb, it.key), (it.verb, without_numbers(it.key))}
    )


def _writes(records: Iterable[Record]) -> Iterator[Record]:
    writes = (each for each in records if each.verb in WRITES and each.outcome != "error")
    return (each for each in writes if not is_routine(each) and not is_idle(each))


def _identity(write: Record) -> tuple[str, ...]:
    return write.verb, write.group, write.key, write.content


def _next_start_ms(run: RunResult, replica: str, after_ms: float) -> float:
    return min((at for at, name in run.starts if name == replica and at > after_ms), default=inf)
