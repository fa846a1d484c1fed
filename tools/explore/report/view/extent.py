"""Words for the extent of a search: the runs that it lacks, and those of earlier searches."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from conclave.tools.explore.faults.table import FaultName
from conclave.tools.explore.plan.order import FIRST_PASS_FAULTS
from conclave.tools.explore.report.document import CoveredRuns, RunRow, SearchReport
from conclave.wording import counted

NOTHING_TRIED: Final = "no field and no fault was tried"


def partial_text(report: SearchReport) -> str | None:
    """Return how many runs have a result, and what the others concern; None = all have one."""
    done = sum(it.performed for it in report.covered)
    whole = sum(it.runs for it in report.covered)
    if left := sum(each.outcome == "left" for each in report.tests):
        return f"partial search, {left} of {len(report.tests)} tests not started"
    text = f"partial search, {done} of {whole} runs"
    if report.has_tried_nothing and report.fields_and_faults:
        return f"{text}; {NOTHING_TRIED}"
    if done == whole:
        return None
    lacking = [it for it in report.covered if it.performed < it.runs]
    steps = {it.step for it in lacking} & {it.step for it in report.covered if it.performed}
    faults = {it.fault for it in lacking} & {it.fault for it in report.covered if it.performed}
    if untouched := untouched_parts(report):
        text += f"; not covered: {', '.join(untouched)}"
    if begun := [*_steps(steps), *sorted(faults)]:
        text += f"; partly covered: {', '.join(begun)}"
    return text


def untouched_parts(report: SearchReport) -> list[str]:
    """Return the steps, faults and properties that have no result at all."""
    begun = [it for it in report.covered if it.performed]
    steps = {it.step for it in report.covered} - {it.step for it in begun}
    faults = {it.fault for it in report.covered} - {it.fault for it in begun}
    return [*_steps(steps), *sorted(faults)]


def first_pass_text(report: SearchReport) -> str | None:
    """Return whether the first pass is complete, and the time for the runs that are left; None =
    there is no first pass, or no run is left."""
    first = [row for row in report.runs if row.first_pass]
    left, all_left = [row for row in first if row.outcome == "left"], report.count("left")
    if not (first and all_left and report.pace_ms):
        return None
    whole, name = about(all_left * report.pace_ms), "first pass"
    has_fewer_faults = any(map(report.untried_faults.get, FIRST_PASS_FAULTS))
    if has_fewer_faults or len(report.runs) < sum(each.runs for each in report.covered):
        name += " of the selected runs"
    if not left:
        runs, others = counted(len(first), "run"), counted(all_left, "other run")
        if unclear := sum(not row.is_decided for row in first):
            runs += f", {unclear} of them without a verdict"
        return f"{name} complete ({runs}); the {others} would take {whole}"
    text = f"{name} incomplete: {len(first) - len(left)} of {counted(len(first), 'run')}"
    if swept := sum(row.swept for row in left):
        text += f", and {swept} more only in sweeps, where faults can hide each other"
    return f"{text}; its rest would take {about(len(left) * report.pace_ms)}, and all runs {whole}"


def suite_lines(report: SearchReport, *, whole: bool = True) -> Iterator[str]:
    """Yield the result of each of several tests, or only of those that could not be searched."""
    words = {"passed": "no finding", "left": "not started", "skipped": "not tested"}
    runs = Counter(row.test for row in report.runs if row.outcome != "left")
    for each in report.tests:
        detail = each.reason or counted(runs[each.test], "run")
        if whole or each.reason:
            yield f"{each.test}: {words.get(each.outcome, each.outcome)} ({detail})"


def about(time_ms: float) -> str:
    """Return an estimated time."""
    minutes = time_ms / 60e3
    return f"about {minutes:.0f} min" if minutes > 1.5 else f"about {max(1, time_ms / 1e3):.0f} s"


def untried_lines(faults: Mapping[FaultName, int]) -> Iterator[str]:
    """Yield a line for `SearchReport.untried_faults`, if there are any."""
    parts = list[str]()
    if with_runs := [name for name, runs in faults.items() if runs]:
        parts.append(f"{', '.join(with_runs)} (select them with --faults all)")
    if without_runs := [name for name, runs in faults.items() if not runs]:
        parts.append(f"{', '.join(without_runs)} (not applicable to this scenario)")
    if parts:
        yield f"faults not tried: {'; '.join(parts)}"


def uncovered_lines(cells: Sequence[CoveredRuns]) -> list[str]:
    """Return a line for each step that lacks runs."""
    faults = defaultdict[int, list[str]](list)
    for it in cells:
        if it.performed < it.runs:
            faults[it.step].append(f"{it.runs - it.performed} of {it.runs} {it.fault}")
    return [f"{next(_steps({step}))} lacks {', '.join(own)} runs" for step, own in faults.items()]


def origin_text(row: RunRow) -> str | None:
    """Return where a result comes from; None = from this search."""
    if row.is_outdated and row.outcome == "left":
        return f"not counted, because the program has changed since {row.performed[:10]}"
    return f"taken over from {row.performed[:10]}; {change_text(row)}" if row.taken_over else None


def change_text(row: RunRow) -> str:
    """Return whether an earlier result is from this program."""
    if row.program_changed:
        return "the program has changed since"
    return "no change of the program was seen"


def origin_lines(report: SearchReport) -> Iterator[str]:
    """Yield the number of results from each day."""
    for text, count in sorted(Counter(filter(None, map(origin_text, report.runs))).items()):
        yield f"{count} {'result was' if count == 1 else 'results were'} {text}"


def _steps(numbers: set[int]) -> Iterator[str]:
    """Yield words for steps. Successive ones form a range."""
    if 0 in numbers:
        yield "the start"
    steps = numbers - {0}
    firsts = sorted(each for each in steps if each - 1 not in steps)
    lasts = sorted(each for each in steps if each + 1 not in steps)
    for first, last in zip(firsts, lasts, strict=True):
        yield f"step {first}" if first == last else f"steps {first} to {last}"
