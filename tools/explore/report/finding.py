"""Explains a confirmed failure by the requests around its fault. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Final, Literal

from conclave.cluster.model.point import escaped, pastable
from conclave.cluster.model.trace import CUT, EVENT, Record
from conclave.tools.explore.model.records import CHANGES, is_routine, missing_rules, without_numbers
from conclave.tools.explore.model.result import (
    CleanResult,
    FaultResult,
    Injection,
    RunResult,
    Symptom,
)
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.report.document import ExcerptLine, Finding, Trace, TraceMark
from conclave.tools.explore.report.unsent import unsent_writes
from conclave.tools.explore.run.kinds import Target
from conclave.tools.explore.verdict.rule import Evidence, RunCounts
from conclave.tools.scenario.run.secret import hidden
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts
from conclave.tools.terminal.view.trace_view import Repeated, folded, request_text, summary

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


class Explanation:
    """A run whose fault was injected, beside a clean one.

    Args:
        write: the point in the clean run; None = its number identifies it.
    """

    def __init__(
        self,
        scenario: Scenario,
        target: Target,
        run: FaultResult,
        injection: Injection,
        clean: CleanResult,
        write: Record | None = None,
    ) -> None:
        self._scenario = scenario
        self._planned = planned = target.planned
        self._fault = target.fault
        self._run = run
        self._injection = injection
        self._clean = clean
        self._hide = (run.secrets | clean.secrets).hide
        """For the records and the differences. The other texts of a run are hidden already."""
        title = scenario.title_of(planned.step)
        self._wording = planned.wording(self._fault, injection.replica, title, scenario.server)
        self._in_clean = write or self._record_at_point(clean)
        self._at_point: Record | None
        if write is not None:
            self._at_point = self._held_write()
        elif planned.point.as_of is not None:
            self._at_point = next((it for it in run.records if it.injected == planned.fault), None)
        elif planned.point.verb == EVENT and self._fault.drops_event:
            self._at_point = None  # a later event has taken its number
        else:
            self._at_point = self._record_at_point(run)

    def finding(self, number: int, symptom: Symptom, counts: RunCounts, command: str) -> Finding:
        """Return the finding of the run."""
        first_errors = {each.step: each.output for each in reversed(self._run.retries)}
        repeated = (
            f"{self._scenario.title_of(step)} was retried after: {error.splitlines()[-1]}"
            for step, error in sorted(first_errors.items())
            if step != symptom.step
            and not self._scenario.is_one_shot  # the log has the output of its first run
        )
        leases = dict.fromkeys([*self._run.leases.revoked, *self._run.leases.notes])
        mismatch = self._run.mismatch if symptom.kind == "objects" else None
        differences = mismatch.differences[:DIFFERENCES_MAX] if mismatch else ()
        denied = missing_rules(self._run.records, self._clean.records)
        detail = [*list(leases)[:LEASES_MAX], *repeated, *denied, *symptom.detail]
        if self._injection.missed:  # the failure is real, but the title may not be its cause
            detail.insert(0, self._injection.missed)
        return Finding(
            number=number,
            kind=symptom.kind,
            title=f"{symptom.text} if {self._wording.condition}",
            cause=self._fault.cause,
            run=str(self._planned),
            detail=tuple(map(self._hide, detail)),
            excerpt=tuple(self._excerpt()),
            log=self._run.log,
            **counts._asdict(),
            command=command,
            trace=_trace(self._run, self._at_point, self._injection.time_ms, self._hide),
            clean_trace=_trace(self._clean, self._in_clean, self._clean_time_ms(), self._hide),
            differences=tuple(hidden_texts(each, self._hide) for each in differences),
            waited_ms=round(1e3 * mismatch.waited_s) if mismatch else 0.0,
        )

    def _record_at_point(self, run: RunResult) -> Record | None:
        point = self._planned.point
        equal = occurrences(point, run.records, self._scenario.owners)
        return equal[point.occurrence - 1] if point.occurrence <= len(equal) else None

    def _held_write(self) -> Record | None:
        held = self._injection
        place = held.replica, self._planned.point.verb, held.key
        earlier = (each for each in self._run.records if each.time_ms <= held.time_ms)
        sent = [each for each in earlier if (each.service, each.verb, each.key) == place]
        return sent[-1] if sent else None

    def _clean_time_ms(self) -> float:
        if self._planned.step:
            return self._clean.steps[self._planned.step - 1].time_ms
        return self._in_clean.time_ms if self._in_clean else 0.0

    def _excerpt(self) -> Iterator[ExcerptLine]:
        """The affected replica's requests before the fault, and those of all replicas after it."""
        injection = self._injection
        shown = [it for it in self._run.records if not is_routine(it) and it is not self._at_point]
        # A fault may hold the response of a write, whose event then arrives before the fault.
        point_ms = min(injection.time_ms, (self._at_point or injection).time_ms)
        earlier = (each for each in shown if each.time_ms <= point_ms)
        own = [each for each in earlier if each.service == injection.replica]
        yield from (self._line("before", row) for row in folded(own, polls=True)[-LINES_BEFORE:])
        yield self._point_line()
        for record in self._never():
            key = self._key(record.key)
            yield ExcerptLine(role="never", replica=injection.replica, verb=record.verb, key=key)
        yield from self._later([each for each in shown if each.time_ms > point_ms])

    def _point_line(self) -> ExcerptLine:
        point, injection = self._planned.point, self._injection
        request = ""
        if self._at_point:
            record = hidden(self._at_point, self._hide)
            shows_response = self._fault.shows_response
            request = summary(Repeated.once(record)) if shows_response else request_text(record)
        return ExcerptLine(
            role="point",
            replica=injection.replica,
            verb=point.verb,
            key=point.key if self._planned.step else self._key(injection.key),
            text=f"{request} ← {self._wording.effect}".lstrip(),
        )

    def _later(self, records: Sequence[Record]) -> Iterator[ExcerptLine]:
        """The next requests, and then only new kinds of exits and writes. `CUT` is a gap."""
        # Errors are not folded: the requests between them would seem to have succeeded.
        rows = folded((each for each in records if each.outcome == "ok"), polls=True)
        rows += (Repeated.once(each) for each in records if each.outcome != "ok")
        timed = [(row.first.time_ms, self._line("after", row)) for row in rows]
        # The restart of `stale` comes before its point.
        listed = self._at_point if self._planned.point.as_of is not None else None
        since_ms = (listed or self._injection).time_ms
        timed += (each for each in self._starts_and_exits() if each[0] > since_ms)
        seen, is_cut = set[str](), False
        for place, (_, line) in enumerate(sorted(timed, key=itemgetter(0))):
            kind = line.replica + without_numbers(f" {line.verb} {line.key} {line.text}")
            is_new = line.verb in {*CHANGES, EXITS} and kind not in seen and len(seen) < KINDS_MAX
            if is_new:
                seen.add(kind)
            if place < LINES_AFTER or is_new:
                is_cut = False
                yield line
            elif not is_cut:
                is_cut = True
                yield ExcerptLine(role="after", replica="", verb=CUT, key="")

    def _starts_and_exits(self) -> Iterator[tuple[float, ExcerptLine]]:
        for at_ms, name in self._run.starts:
            yield at_ms, ExcerptLine(role="after", replica=name, verb=STARTS, key="")
        for at_ms, name, reason, _ in self._run.exits:
            yield at_ms, ExcerptLine(role="after", replica=name, verb=EXITS, key="", text=reason)

    def _key(self, key: str) -> str:
        """A key as in the name of a point, so that binary keys stay distinct."""
        return pastable(escaped(self._hide(key)))

    def _never(self) -> list[Record]:
        if not self._fault.kills or self._in_clean is None:
            return []
        return [*unsent_writes(self._clean, self._in_clean, self._run, self._injection)][:NEVER_MAX]

    def _line(self, role: Literal["before", "after"], row: Repeated) -> ExcerptLine:
        record = hidden(row.first, self._hide)
        text = summary(row._replace(first=record))
        return ExcerptLine(
            role=role,
            replica=record.service,
            verb=record.verb,
            key=self._key(row.first.key),
            text=text,
        )


def property_finding(planned: PlannedRun, number: int, evidence: Evidence, command: str) -> Finding:
    """Return the finding of a property. Its name still applies after a fix."""
    run, symptom, hide = evidence.run, evidence.symptom, evidence.run.secrets.hide
    differences = run.mismatch.differences[:DIFFERENCES_MAX] if run.mismatch else ()
    return Finding(
        number=number,
        kind=symptom.kind,
        property=planned.fault,
        title=symptom.text,
        cause=BY_NAME[symptom.kind].cause,
        run=str(planned),
        detail=symptom.detail,
        excerpt=(),
        log=run.log,
        **evidence.counts._asdict(),
        command=command,
        regression_command=command if number else "",
        trace=_trace(run, None, evidence.injection.time_ms, hide),
        clean_trace=Trace(),
        differences=tuple(hidden_texts(each, hide) for each in differences),
        waited_ms=round(1e3 * run.mismatch.waited_s) if run.mismatch else 0.0,
    )


def _trace(run: RunResult, at_point: Record | None, time_ms: float, hide: Hide) -> Trace:
    middle = sum(each.time_ms < time_ms for each in run.records)
    kept = run.records[max(0, middle - TRACE_BEFORE) : middle + TRACE_AFTER]
    return Trace(
        records=tuple(hidden(each, hide) for each in kept),
        marks=tuple(TraceMark(each.time_ms, each.text) for each in run.marks),
        point=next((place for place, each in enumerate(kept) if each is at_point), None),
        time_ms=time_ms,
        omitted=len(run.records) - len(kept),
    )
