"""Words for the extent of a search: the runs that it lacks, and those of earlier searches."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby

from conclave.tools.explore.report.document import CoveredRuns, RunRow, SearchReport


def partial_text(report: SearchReport) -> str:
    """Return how many runs have a result, and what the others concern; "" = all have one."""
    cells = report.covered
    done, whole = sum(it.performed for it in cells), sum(it.runs for it in cells)
    if done == whole:
        return ""
    lacking = [it for it in cells if it.performed < it.runs]
    steps, faults = {it.step for it in lacking}, {it.fault for it in lacking}
    begun_steps = {it.step for it in cells if it.performed}
    begun_faults = {it.fault for it in cells if it.performed}
    parts = {
        "not covered": [*_steps(steps - begun_steps), *sorted(faults - begun_faults)],
        "partly covered": [*_steps(steps & begun_steps), *sorted(faults & begun_faults)],
    }
    lists = (f"{title}: {', '.join(words)}" for title, words in parts.items() if words)
    return "; ".join([f"partial search, {done} of {whole} runs", *lists])


def untried_lines(report: SearchReport) -> Iterator[str]:
    """Yield a line with the faults that even a whole search would not try, if there are any."""
    counts = report.untried_faults
    parts = {
        "select them with --faults all": [name for name, runs in counts.items() if runs],
        "no point in this scenario": [name for name, runs in counts.items() if not runs],
    }
    if lists := [f"{', '.join(names)} ({reason})" for reason, names in parts.items() if names]:
        yield f"faults not tried: {'; '.join(lists)}"


def uncovered_lines(cells: Sequence[CoveredRuns]) -> list[str]:
    """Return a line for each step that lacks runs."""
    faults = defaultdict[int, list[str]](list)
    for it in (each for each in cells if each.performed < each.runs):
        faults[it.step].append(f"{it.runs - it.performed} of {it.runs} {it.fault}")
    return [f"{next(_steps({step}))} lacks {', '.join(own)} runs" for step, own in faults.items()]


def origin_text(row: RunRow) -> str:
    """Return where a result comes from; "" = from this search."""
    return f"taken over from {row.performed[:10]}; {change_text(row)}" if row.taken_over else ""


def change_text(row: RunRow) -> str:
    """Return whether an earlier result is from this program."""
    return (
        "the program has changed since"
        if row.program_changed
        else "no change of the program was seen"
    )


def origin_lines(report: SearchReport) -> Iterator[str]:
    """Yield the number of results from each day."""
    for text, count in sorted(Counter(filter(None, map(origin_text, report.runs))).items()):
        yield f"{count} {'result was' if count == 1 else 'results were'} {text}"


def _steps(numbers: set[int]) -> Iterator[str]:
    if 0 in numbers:
        yield "the start"
    for _, group in groupby(enumerate(sorted(numbers - {0})), lambda it: it[1] - it[0]):
        first, *others = (number for _, number in group)
        yield f"steps {first} to {others[-1]}" if others else f"step {first}"
