"""The failed checks of a run as findings. Pure.

A finding about the built-in workload names the operation that shows it: its node, and the fault at
its time.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from conclave.tools.check import Operation, Verdict
from conclave.tools.drill.judge.disaster.epoch import Epoch
from conclave.tools.drill.judge.final_state import WriteOutcome, stale_reads
from conclave.tools.drill.judge.finding.origin import (
    Origin,
    not_known,
    of_effect,
    of_fault,
    of_loss,
    of_period,
)
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.service import ServiceRun, death_of, write_period
from conclave.tools.drill.report.document import DrillFinding, FindingKind, Report, ServiceResult

COMMAND: Final = "command"
"""The check of the command of `conclave run --drill`."""


def violations(
    run: Run, report: Report, epochs: Sequence[Epoch], verdicts: Sequence[Verdict]
) -> Iterator[DrillFinding]:
    """Yield a finding for each count that should be 0, and for each failed check.

    Args:
        verdicts: the results of the checks of the built-in workload.
    """
    failed = {each.name: each.findings for each in report.checks if each.result == "violated"}
    yield from _counts(run, report, epochs)
    for verdict in (each for each in verdicts if each.check in failed):
        ids = {*verdict.findings[0].operations}
        involved = [op for each in epochs for op in each.history.operations if op.id in ids]
        origin = _of_last(run, report, involved, "guarantee", "seen")
        yield origin.finding("guarantee", f"{verdict.check}: {failed[verdict.check][0]}")
    for recorded, service in zip(run.services, report.services, strict=True):
        if texts := failed.get(name := f"writes of {service.name}"):
            yield from _writes(report, recorded, service, [f"{name}: {each}" for each in texts])
        if texts := failed.get(name := f"service {service.name}"):
            yield _of_death(report, recorded, service).finding("exit", f"{name}: {texts[0]}")
    if texts := failed.get("exec"):  # it has ended the steps
        faults = [each for each in report.injections if each.took_effect]
        origin = of_fault(report, "after", faults[-1].number) if faults else Origin()
        yield origin.finding("command", f"exec: {texts[0]}")
    if (texts := failed.get(COMMAND)) and (at_ms := run.command_exited_ms) is not None:
        yield of_period(report, at_ms, at_ms).finding("command", f"{COMMAND}: {texts[0]}")


def _counts(run: Run, report: Report, epochs: Sequence[Epoch]) -> Iterator[DrillFinding]:
    def writes(outcome: WriteOutcome) -> list[Operation]:
        return [
            operation
            for each in epochs
            for operation in each.history.operations
            if each.watched.outcome_of(operation) is outcome
        ]

    if count := report.operations.lost:
        origin = _of_last(run, report, writes(WriteOutcome.LOST), "lost", "the last one")
        yield origin.finding("lost", f"{count} acknowledged writes were lost", count)
    if count := report.operations.duplicated:
        twice = writes(WriteOutcome.DUPLICATED)
        origin = _of_last(run, report, twice, "duplicated", "the last one")
        yield origin.finding("duplicated", f"{count} writes were applied twice", count)
    if count := report.operations.stale:
        reads = [read for each in epochs for read in stale_reads(each.history)]
        origin = _of_last(run, report, reads, "guarantee", "the last one")
        yield origin.finding("guarantee", f"{count} linearizable reads were stale", count)


def _of_last(
    run: Run, report: Report, operations: Sequence[Operation], kind: FindingKind, subject: str
) -> Origin:
    """Return the origin of the operation that was sent last."""
    if not operations:
        return not_known(report)
    last = max(operations, key=lambda each: each.start_ns)
    period = map(run.recording.at_ms, (last.start_ns, last.end_ns or last.start_ns))
    origin = (of_loss if kind == "lost" else of_period)(report, *period)
    if node := run.endpoints.get(last.endpoint, last.endpoint):
        subject += f" on {node}"
    return origin.led_by(subject) if origin.words else Origin(subject if node else None)


def _writes(
    report: Report, recorded: ServiceRun, service: ServiceResult, texts: Sequence[str]
) -> Iterator[DrillFinding]:
    """Yield the lost and the duplicated writes of a service. `texts` has the same order."""
    writes = service.writes
    kinds: dict[FindingKind, Sequence[int]] = (
        {"lost": writes.lost, "duplicated": writes.doubled} if writes else {}
    )
    for kind, text in zip((kind for kind, ids in kinds.items() if ids), texts, strict=True):
        origin = not_known(report)
        if period := write_period(recorded, max(kinds[kind])):
            origin = (of_loss if kind == "lost" else of_period)(report, *period)
            origin = origin.led_by("the last one")
        yield origin.finding(kind, text, len(kinds[kind]))


def _of_death(report: Report, recorded: ServiceRun, service: ServiceResult) -> Origin:
    """Return the origin of a service's exit, or of the state from which it has not recovered."""
    death, _ = death_of(recorded, report.events)
    if death is not None:
        return of_period(report, death["at_ms"], death["at_ms"])
    effects = (*service.effects("outage"), *service.effects("stale"))
    return of_effect(report, next((each for each in effects if each.ended_ms is None), None))
