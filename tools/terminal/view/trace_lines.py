"""The rows and marks of traces as lines for a terminal, and their records as JSON. Pure.

12:01:07.114  app-1  n2  grant       ttl 3s → lease 694d, ttl 3s  1.2 ms
12:01:09.500  ── fault: pause app-1
12:01:12.631  app-2  n1  event       /election/694d  delete, rev 43 (lease expired)
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from math import inf
from typing import Final, TypeAlias

from msgspec.structs import asdict, replace

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.trace import DROPPED, KEEP_ALIVE, Record
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.event_view import local_clock
from conclave.tools.terminal.view.table import GAP, printable
from conclave.tools.terminal.view.trace_marks import Mark
from conclave.tools.terminal.view.trace_view import (
    SLOW_MS,
    Repeated,
    continues,
    folded,
    is_routine,
    may_repeat,
    run_ends_ms,
    subject_of,
    summary,
)
from conclave.wording import format_measured

SCHEMA: Final = "conclave/trace.v1"
TIME_MS_MAX: Final = 1e14
"""A later time in an edited file would not fit into a date."""
OPEN_RUNS_MAX: Final = 10_000
COLOURS: Final = {"error": "red", "broken": "red", "pending": "yellow", "cancelled": "yellow"}
SERVICE_COLOURS: Final = ("cyan", "green", "yellow")


class RunEnd(Repeated):
    """A run that has ended, and whose first record is printed already. `first` has the time of
    that record, and the words of the last one."""


Item: TypeAlias = Repeated | Mark
"""The content of one line."""


def record_document(record: Record) -> dict[str, object]:
    """Return a record as JSON, with all fields."""
    return {"schema": SCHEMA, "ts": rfc3339(_moment(record.time_ms)), **asdict(record)}


def merged_rows(records: Sequence[Record], marks: Sequence[Mark]) -> list[Item]:
    """Return folded records and marks in the order of time. Each mark ends all runs."""
    return _by_time(marks, folded(records, [mark.time_ms for mark in marks]))


class LiveFolding:
    """Folds records while they arrive. A run has a line when it begins, and one when it ends."""

    def __init__(self) -> None:
        self._runs: dict[tuple[str, ...], Repeated] = {}

    def add(self, records: Sequence[Record], marks: Sequence[Mark]) -> Iterator[Item]:
        """Yield the lines for new records and marks. Both are ordered by time."""
        for each in _by_time(marks, map(Repeated.once, records)):
            if isinstance(each, Mark):
                yield from self.end()
                yield each
            elif not is_routine(each.first):
                yield from self._add(each.first)

    def end(self, before_ms: float = inf) -> list[Item]:
        """End the runs whose next record was due before a time, by default all."""
        due = [subject for subject, run in self._runs.items() if run_ends_ms(run) <= before_ms]
        ended = sorted(map(self._runs.pop, due), key=lambda run: run.last_ms)
        return [RunEnd(*run) for run in ended if run.count > 1]

    def _add(self, record: Record) -> Iterator[Item]:
        subject = subject_of(record)
        run = self._runs.pop(subject, None)
        if run is not None and continues(run, record):
            latest = replace(record, time_ms=run.first.time_ms)
            self._runs[subject] = run.extended(record)._replace(first=latest)
            return
        if run is not None and run.count > 1:
            yield RunEnd(*run)
        if len(self._runs) >= OPEN_RUNS_MAX:
            yield from self.end()
        if may_repeat(record):
            self._runs[subject] = Repeated.once(record)
        yield Repeated.once(record)


class TraceLines:
    """Formats the lines for some services. The collection may grow."""

    def __init__(self, services: Collection[str], paint: Paint = PLAIN) -> None:
        self._services = services
        self._paint = paint
        self._columns: dict[str, str] = {}

    def line(self, item: Item) -> str:
        """Return a line in local time. Keys and values cannot control the terminal."""
        paint = self._paint
        if isinstance(item, Mark):
            return self._mark(item, "bold")
        record = item.first
        if record.verb == DROPPED:
            text = " ".join(filter(None, (f"dropped: {record.service}", record.key)))
            return self._mark(Mark(record.time_ms, f"{text}: {summary(item)}"), "bold", "red")
        time_ms, text, took_ms = record.time_ms, summary(item), record.took_ms
        if isinstance(item, RunEnd):
            times = f"({item.count} times since {_clock(time_ms)})"
            time_ms, text = item.last_ms, f"{summary(Repeated.once(record))} {times}"
        took = "" if took_ms is None or item.count > 1 else format_measured(took_ms)
        cells = (
            paint(_clock(time_ms), "dim"),
            self._column(record.service),
            printable(f"{record.member:<2}"),
            printable(f"{record.verb:<{len(KEEP_ALIVE)}}"),
            paint(printable(record.key), "bold"),
            paint(printable(text), COLOURS.get(record.outcome, "")),
            paint(took, "yellow" if (took_ms or 0.0) > SLOW_MS else "dim"),
        )
        return GAP.join(filter(None, cells)).rstrip()

    def _mark(self, mark: Mark, *colours: str) -> str:
        text = self._paint(printable(f"── {mark.text}"), *colours)
        return self._paint(_clock(mark.time_ms), "dim") + GAP + text

    def _column(self, service: str) -> str:
        if len(self._columns) != len(self._services):
            width = max(map(len, self._services))
            self._columns = {
                name: self._paint(f"{name:<{width}}", SERVICE_COLOURS[at % len(SERVICE_COLOURS)])
                for at, name in enumerate(self._services)
            }
        return self._columns.get(service) or printable(service)


def _by_time(marks: Iterable[Mark], rows: Iterable[Repeated]) -> list[Item]:
    items: list[Item] = [*marks, *rows]
    return sorted(items, key=_time_ms)


def _time_ms(item: Item) -> float:
    return item.time_ms if isinstance(item, Mark) else item.first.time_ms


def _moment(time_ms: float) -> datetime:
    return datetime.fromtimestamp(min(max(time_ms, 0.0), TIME_MS_MAX) / 1e3, UTC)


def _clock(time_ms: float) -> str:
    return local_clock(_moment(time_ms))
