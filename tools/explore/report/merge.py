"""Merges the reports of several tests into one. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.model.hints import Hint
from conclave.tools.explore.faults.table import FaultName
from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.plan.coverage import LeftOut
from conclave.tools.explore.plan.planned_run import RunType
from conclave.tools.explore.report.document import (
    AcceptResult,
    AcceptState,
    CoveredRuns,
    Finding,
    RunRow,
    SearchedTest,
    SearchReport,
)
from conclave.tools.explore.report.outcome import LIST, inconclusive

WORST_FIRST: Final = ("interrupted", "found", "inconclusive", "passed", "listed")


class Part(NamedTuple):
    """The search of one test."""

    test: str
    report: SearchReport
    is_skipped: bool = False
    """It has no point for the selected faults. That fails the whole only if no test has one."""
    unmatched: frozenset[str] = frozenset()
    """The values of `--only` that it lacks, although it has others."""


def merged(
    parts: Sequence[Part], left: Mapping[str, Sequence[RunRow]], list_command: Hint | str = LIST
) -> SearchReport:
    """Return one report, with the outcome of the worst part.

    Args:
        left: the tests that have not begun, each with its results from earlier searches.
    """
    reports = [each.report for each in parts]
    runs, findings, tests = list[RunRow](), list[Finding](), list[SearchedTest]()
    others = [row for rows in left.values() for row in rows]
    for test, report, is_skipped, _ in parts:
        before = len(findings)
        for row in report.runs:
            own = replace(row, test=test, finding=row.finding and before + row.finding)
            if not is_skipped:
                runs.append(own)
            elif row.taken_over:
                others.append(own)
        findings += (replace(each, number=before + each.number) for each in report.findings)
        others += report.other_runs
        tests.append(SearchedTest(test, "skipped" if is_skipped else report.outcome, report.reason))
    left_ms = sum(each.pace_ms * each.count("left") for each in reports)
    notes = dict(_notes(parts))
    return replace(
        _deciding_report(parts, str(list_command)),
        tests=(*tests, *(SearchedTest(test, "left") for test in left)),
        began=reports[0].began,
        duration_ms=sum(each.duration_ms for each in reports),
        clean_runs=sum(each.clean_runs for each in reports),
        requests=sum(each.requests for each in reports),
        points=sum(each.points for each in reports),
        left_out=tuple(_left_out(reports)),
        runs=tuple(runs),
        findings=tuple(findings),
        notes=tuple(notes),
        minor_notes=tuple(text for text, is_minor in notes.items() if is_minor),
        jobs=max(each.jobs for each in reports),
        jobs_saving_ms=sum(each.jobs_saving_ms for each in reports),
        # Nothing is known about the runs of a test that has not begun.
        pace_ms=0 if left else left_ms / max(1, sum(each.count("left") for each in reports)),
        accepted=tuple(_accepted(parts, is_whole=not left)),
        covered=tuple(_covered(reports)),
        untried_faults=_untried_faults(reports),
        other_runs=tuple(others),
    )


def _deciding_report(parts: Sequence[Part], list_command: str) -> SearchReport:
    tested = [each for each in parts if not each.is_skipped] or parts
    test, report, *_ = min(tested, key=lambda it: WORST_FIRST.index(it.report.outcome))
    unmatched = frozenset.intersection(*(each.unmatched for each in tested))
    if unmatched and not report.exit_code:
        reason = f"no test that was searched has '{min(unmatched)}'"
        return inconclusive(report, reason, list_command)
    return replace(report, reason=report.reason and f"{test}: {report.reason}")


def _notes(parts: Sequence[Part]) -> Iterator[tuple[str, bool]]:
    """Yield each note, and whether it is minor. It names its test, unless all tests have it."""
    for test, report, *_ in parts:
        for text in report.notes:
            is_common = all(text in each.report.notes for each in parts)
            yield text if is_common else f"{test}: {text}", text in report.minor_notes


def _left_out(reports: Sequence[SearchReport]) -> Iterator[LeftOut]:
    entries = (each for report in reports for each in report.left_out)
    for same in grouped(entries, lambda it: it.reason).values():
        count, changes = sum(it.count for it in same), sum(it.changes for it in same)
        writes = tuple(dict.fromkeys(write for it in same for write in it.writes))
        yield replace(same[-1], count=count, changes=changes, writes=writes)


def _covered(reports: Sequence[SearchReport]) -> list[CoveredRuns]:
    runs, performed, outdated = (Counter[tuple[int, RunType]]() for _ in range(3))
    for report in reports:
        for each in report.covered:
            runs[each.step, each.fault] += each.runs
            performed[each.step, each.fault] += each.performed
            outdated[each.step, each.fault] += each.outdated
    return [CoveredRuns(*it, runs[it], performed[it], outdated[it]) for it in sorted(runs)]


def _untried_faults(reports: Sequence[SearchReport]) -> dict[FaultName, int]:
    tried = {each.fault for report in reports for each in report.covered}
    sums = Counter[FaultName]()
    for report in reports:
        sums.update(report.untried_faults)
    return {name: runs for name, runs in sums.items() if name not in tried}


def _accepted(parts: Sequence[Part], *, is_whole: bool) -> Iterator[AcceptResult]:
    """An entry is obsolete only if it is so for each test."""
    is_whole &= all(each.report.accepted or each.is_skipped for each in parts)
    for results in zip(*filter(None, (each.report.accepted for each in parts)), strict=True):
        runs = tuple(name for each in results for name in each.runs)
        is_obsolete = is_whole and all(each.state == "obsolete" for each in results)
        unmatched: AcceptState = "obsolete" if is_obsolete else "untested"
        yield replace(results[0], state="matched" if runs else unmatched, runs=runs)
