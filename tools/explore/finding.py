"""Explains a confirmed failure by the requests around its fault. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Final, Literal, TypeVar

import msgspec

from conclave.cluster.model.point import escaped
from conclave.cluster.model.trace import (
    CUT,
    EVENT,
    Record,
)
from conclave.tools.drill.plan.variable import disguised
from conclave.tools.drill.run.secret import program_variables, trace_variables
from conclave.tools.drill.run.service_trace import hidden
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.plan.trial import CHANGES, STEP, WRITES, Fault, Trial
from conclave.tools.explore.report import ExcerptLine, Finding, Trace, TraceMark
from conclave.tools.explore.result import RunResult, Strike, Symptom, is_routine, without_numbers
from conclave.tools.terminal.view.trace_view import Repeated, folded, summary

LINES_BEFORE: Final = 3
LINES_AFTER: Final = 5
NEVER_MAX: Final = 3
LEASES_MAX: Final = 3
DIFFERENCES_MAX: Final = 200
KINDS_MAX: Final = 6
TRACE_BEFORE: Final = 200
TRACE_AFTER: Final = 300
STARTS: Final = "starts"
EXITS: Final = "exits"
UNSENT: Final = "killed before {} received it"
EFFECTS: Final[Mapping[Fault, str]] = {
    "crash": "applied, then killed before the response",
    "lost": "applied, but the response is a timeout",
    "reject": "rejected, as are its retries for a short time",
    "delay": "delayed",
    "gap": "held until its start revision was compacted",
    "pause": "applied, then paused until its lease had expired",
}
EVENT_EFFECTS: Final[Mapping[Fault, str]] = {
    "crash": "killed before the event arrived",
    "delay": "delayed",
    "gap": "disconnected before the event arrived, which was then compacted",
    "pause": "paused until its lease had expired, before the event arrived",
}
EXPIRED: Final = "replaced by the error 410: the watch has expired"
STEP_EFFECTS: Final[Mapping[Fault, str]] = {
    "pause": "paused until its lease had expired",
    "down": "killed before the step, and restarted after it",
}
Some = TypeVar("Some", bound=msgspec.Struct)


class Explanation:
    """A run whose fault has struck, beside a clean one."""

    def __init__(
        self, scenario: Scenario, trial: Trial, run: RunResult, strike: Strike, clean: RunResult
    ) -> None:
        self._scenario = scenario
        self._trial = trial
        self._run = run
        self._strike = strike
        self._clean = clean
        self._hide = program_variables(scenario.drill)
        self._hide_cut = trace_variables(scenario.drill)
        self._in_clean = self._record_at_point(clean)
        # The trace lacks an event that was not delivered. A later one has taken its number.
        is_missing = trial.point.verb == EVENT and trial.fault in ("crash", "gap")
        self._at_point = None if is_missing else self._record_at_point(run)

    def finding(
        self, number: int, symptom: Symptom, *, failed_runs: int, clean_runs: int, command: str
    ) -> Finding:
        """Return the finding of the run."""
        condition = self._trial.condition(
            self._strike.replica, self._scenario.title_of(self._trial.step), self._scenario.server
        )
        repeated = (
            f"{self._scenario.title_of(step)} was retried after: {error.splitlines()[-1]}"
            for step, error in self._run.repeated.items()
            if not symptom.text.startswith(f"{self._scenario.title_of(step)} ")
        )
        leases = dict.fromkeys([*self._run.leases.revoked, *self._run.leases.notes])
        mismatch = self._run.mismatch if symptom.kind == "objects" else None
        differences = mismatch.differences[:DIFFERENCES_MAX] if mismatch else ()
        return Finding(
            number=number,
            kind=symptom.kind,
            title=f"{self._hide(symptom.text)} if {condition}",
            run=str(self._trial),
            detail=tuple(map(self._hide, (*list(leases)[:LEASES_MAX], *repeated, *symptom.detail))),
            excerpt=tuple(self._excerpt()),
            log=tuple(map(self._hide, self._run.log)),
            failed_runs=failed_runs,
            clean_runs=clean_runs,
            command=command,
            trace=self._trace(self._run, self._at_point, self._strike.time_ms),
            clean_trace=self._trace(self._clean, self._in_clean, self._clean_time_ms()),
            differences=tuple(hidden_texts(each, self._hide) for each in differences),
            waited_ms=round(1e3 * mismatch.waited_s) if mismatch else 0.0,
        )

    def _record_at_point(self, run: RunResult) -> Record | None:
        point = self._trial.point
        equal = occurrences(point, run.records, self._scenario.owners)
        return equal[point.occurrence - 1] if point.occurrence <= len(equal) else None

    def _clean_time_ms(self) -> float:
        if self._trial.step:
            return self._clean.steps[self._trial.step - 1].time_ms
        return self._in_clean.time_ms if self._in_clean else 0.0

    def _excerpt(self) -> Iterator[ExcerptLine]:
        """The struck replica's requests before the fault, and those of all replicas after it."""
        strike = self._strike
        shown = [
            each
            for each in self._run.records
            if not is_routine(each) and each is not self._at_point
        ]
        own = [it for it in shown if it.time_ms <= strike.time_ms and it.service == strike.replica]
        yield from (self._line("before", row) for row in folded(own, polls=True)[-LINES_BEFORE:])
        yield self._point_line()
        for record in self._never():
            key = self._key(record.key)
            yield ExcerptLine(role="never", replica=strike.replica, verb=record.verb, key=key)
        yield from self._later([each for each in shown if each.time_ms > strike.time_ms])

    def _point_line(self) -> ExcerptLine:
        (fault, point), strike = self._trial, self._strike
        effects = {STEP: STEP_EFFECTS, EVENT: EVENT_EFFECTS}.get(point.verb, EFFECTS)
        effect = UNSENT.format(self._scenario.server) if point.before else effects[fault]
        if fault == "gap" and self._scenario.drill.kubernetes:
            effect = EXPIRED
        request = self._hide_cut(self._at_point.request) if self._at_point else ""
        return ExcerptLine(
            role="point",
            replica=strike.replica,
            verb=point.verb,
            key=point.key if self._trial.step else self._key(strike.key),
            text=f"{request} ← {effect}".lstrip(),
        )

    def _later(self, records: Sequence[Record]) -> Iterator[ExcerptLine]:
        """The next requests, and then only new kinds of exits and writes. `CUT` is a gap."""
        # Errors are not folded: the requests between them would seem to have succeeded.
        rows = folded((each for each in records if each.outcome == "ok"), polls=True)
        rows += (Repeated.once(each) for each in records if each.outcome != "ok")
        timed = [(row.first.time_ms, self._line("after", row)) for row in rows]
        timed += (each for each in self._starts_and_exits() if each[0] > self._strike.time_ms)
        seen, is_cut = set[str](), False
        for place, (_, line) in enumerate(sorted(timed, key=itemgetter(0))):
            kind = line.replica + without_numbers(f" {line.verb} {line.key} {line.text}")
            is_new = line.verb in {*CHANGES, EXITS} and kind not in seen and len(seen) < KINDS_MAX
            seen |= {kind} if is_new else set()
            if place < LINES_AFTER or is_new:
                is_cut = False
                yield line
            elif not is_cut:
                is_cut = True
                yield ExcerptLine(role="after", replica="", verb=CUT, key="")

    def _starts_and_exits(self) -> Iterator[tuple[float, ExcerptLine]]:
        for at_ms, name in self._run.starts:
            yield at_ms, ExcerptLine(role="after", replica=name, verb=STARTS, key="")
        for at_ms, name, reason in self._run.exits:
            text = self._hide(reason)
            yield at_ms, ExcerptLine(role="after", replica=name, verb=EXITS, key="", text=text)

    def _key(self, key: str) -> str:
        """A key as in the name of a point, so that binary keys stay distinct."""
        return escaped(self._hide_cut(key))

    def _never(self) -> list[Record]:
        """The writes that follow the point in the same step of a clean run."""
        at_point, clean = self._in_clean, self._clean
        if self._trial.fault != "crash" or at_point is None:
            return []
        step = clean.step_at(at_point.time_ms)
        return [
            each
            for each in clean.records
            if each.service == at_point.service
            and each.verb in WRITES
            and not is_routine(each)
            and at_point.time_ms < each.time_ms <= clean.ended_ms
            and clean.step_at(each.time_ms) == step
        ][:NEVER_MAX]

    def _line(self, role: Literal["before", "after"], row: Repeated) -> ExcerptLine:
        record = hidden(row.first, self._hide_cut)
        text = summary(row._replace(first=record))
        return ExcerptLine(
            role=role, replica=record.service, verb=record.verb, key=escaped(record.key), text=text
        )

    def _trace(self, run: RunResult, at_point: Record | None, time_ms: float) -> Trace:
        middle = sum(each.time_ms < time_ms for each in run.records)
        kept = run.records[max(0, middle - TRACE_BEFORE) : middle + TRACE_AFTER]
        return Trace(
            records=tuple(hidden(each, self._hide_cut) for each in kept),
            marks=tuple(TraceMark(each.time_ms, self._hide(each.text)) for each in run.marks),
            point=_index_of(at_point, kept),
            time_ms=time_ms,
            omitted=len(run.records) - len(kept),
        )


def hidden_texts(value: Some, hide: Callable[[str], str]) -> Some:
    """Return a structure of the report without the values of variables."""
    return msgspec.convert(disguised(msgspec.to_builtins(value), hide, ["kind"]), type(value))


def _index_of(record: Record | None, records: Sequence[Record]) -> int | None:
    return next((place for place, each in enumerate(records) if each is record), None)
