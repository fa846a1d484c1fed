"""Reports of `conclave explore` as values, for the tests of its views."""

from __future__ import annotations

from msgspec.structs import replace

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.result import RunOutcome
from conclave.tools.explore.report.document import (
    ExcerptLine,
    Finding,
    RunRow,
    SearchReport,
    Trace,
    TraceMark,
)

HOSTILE = "</pre><script>alert(1)</script>\"'&]]>\x00\x1b[2J\x0b\ufffe\udcff\u202e"
"""Markup, control characters, and characters that XML does not allow."""


def record(time_ms: float, verb: str, key: str, response: str = "rev 2") -> Record:
    return Record(
        time_ms=time_ms,
        service="bank",
        member="n1",
        verb=verb,
        key=key,
        outcome="ok",
        response=response,
    )


def found(text: str = "") -> SearchReport:
    """A search with a run of each outcome. `text` is a part of all that a program can choose."""
    key = f"bank/a{text}"
    before = record(1_000, "range", "bank/"), record(1_010, "put", key, f"rev 2{text}")
    step = TraceMark(990, f"step 1: exec: move{text}")

    def row(number: int, outcome: RunOutcome, note: str = "", finding: int = 0) -> RunRow:
        point = Point("bank", "put", key, number)
        return RunRow(
            name=f"crash at {point}",
            fault="crash",
            point=point,
            outcome=outcome,
            finding=finding,
            duration_ms=0 if outcome == "left" else 1_500,
        ).explained(note and note + text)

    runs = (
        row(5, "passed"),
        row(1, "failed", "step 2 fails", 1),
        row(2, "failed", "step 2 fails", 1),
        row(3, "flaky", "step 1 hangs in 1 of 2 runs"),
        row(4, "not-reached", "the fault was not injected in 2 runs"),
        row(6, "left"),
    )
    finding = Finding(
        number=1,
        kind="fails",
        title=f"step 2 fails if bank crashes after its put of {key}",
        run=runs[1].name,
        detail=(f"the total is 90{text}",),
        excerpt=(ExcerptLine(role="point", replica="bank", verb="put", key=key),),
        log=(f"listening{text}",),
        failed_runs=3,
        clean_runs=4,
        also=(runs[2].name,),
        command=f"conclave explore bank.yaml --only '{runs[1].name}'",
        trace=Trace(
            records=before,
            marks=(step, TraceMark(1_011, f"fault: {runs[1].name}")),
            point=1,
            time_ms=1_011,
        ),
        clean_trace=Trace(
            records=(*before, record(1_020, "put", "bank/b")), marks=(step,), point=1, time_ms=1_010
        ),
    )
    return SearchReport(
        name=f"bank{text}",
        engine="conclave",
        began="2026-01-02T03:04:05.678Z",
        duration_ms=9_000,
        outcome="found",
        exit_code=11,
        clean_runs=3,
        requests=3,
        points=3,
        runs=runs,
        findings=(finding,),
        notes=(f"no requests from audit{text} were seen",),
    )


def without_runs(**fields: object) -> SearchReport:
    return replace(found(), runs=(), findings=(), notes=(), **fields)


def inconclusive(text: str = "") -> SearchReport:
    return without_runs(
        outcome="inconclusive",
        exit_code=12,
        reason=f"clean run 1: step 1 fails{text}",
        detail=(f"connection refused{text}",),
        hint=f"add a ready check{text}",
    )
