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
from conclave.tools.explore.model.result import CleanResult, Injection, RunResult


def unsent_writes(
    clean: CleanResult, point: Record, run: RunResult, kill: Injection
) -> Iterator[Record]:
    """Yield the writes that follow the point in a clean run, and that the killed process lacks."""
    usual = _until_next_start(clean, point.service, point.time_ms)
    place = sum(each.time_ms <= point.time_ms for each in usual)
    before, after = usual[:place], usual[place:]
    # Another thread may have sent a write earlier than in the clean run.
    sent = _until_next_start(run, kill.replica, kill.time_ms)
    early = Counter(map(_identity, _writes(sent))) - Counter(map(_identity, _writes(before)))
    action = clean.action_at(point.time_ms)
    due = [each for each in after if clean.action_at(each.time_ms) == action]
    if later := after[len(due) :]:
        due += _of_next_step(clean, later, run)
    for write in _writes(due):
        if early[_identity(write)]:
            early[_identity(write)] -= 1
        else:
            yield write


def _of_next_step(clean: CleanResult, later: Sequence[Record], run: RunResult) -> Iterator[Record]:
    """Yield the records of the next step, without those that it has caused itself."""
    step = clean.action_at(later[0].time_ms)
    records = [it for it in later if clean.action_at(it.time_ms) == step and not is_routine(it)]
    if len(run.steps) < step:
        # The run has ended before that step. The event of another client's write begins new work.
        own = {each.revision for each in _writes(clean.records)}
        yield from takewhile(lambda it: it.verb != EVENT or it.revision in own, records)
        return
    usual_keys = {each.key for each in clean.records}
    caused = set[tuple[str, str]]()
    for it in run.records:
        if run.action_at(it.time_ms) == step:
            caused.add((it.verb, it.key if it.key in usual_keys else without_numbers(it.key)))
    for it in records:
        if (it.verb, it.key) not in caused and (it.verb, without_numbers(it.key)) not in caused:
            yield it


def _writes(records: Iterable[Record]) -> Iterator[Record]:
    writes = (each for each in records if each.verb in WRITES and each.outcome != "error")
    return (each for each in writes if not is_routine(each) and not is_idle(each))


def _identity(write: Record) -> tuple[str, ...]:
    return write.verb, write.group, write.key, write.content


def _until_next_start(run: RunResult, replica: str, after_ms: float) -> list[Record]:
    """Return a replica's records, up to its first start after a time."""
    end_ms = min((at for at, name in run.starts if name == replica and at > after_ms), default=inf)
    return [each for each in run.records if each.service == replica and each.time_ms < end_ms]
