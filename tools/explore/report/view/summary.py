"""The last lines of a search without `-v`. At most six, and each fits the terminal. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from conclave.tools.explore.properties.updates import Updates
from conclave.tools.explore.report.document import SearchReport
from conclave.tools.explore.report.view.extent import NOTHING_TRIED, untouched_parts
from conclave.tools.explore.report.view.fit import clipped, columns_of
from conclave.tools.explore.report.view.progress import stuck_clause
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable, width, wrap
from conclave.wording import counted

LINES_MAX: Final = 6
MORE: Final = "more in -v"


def last_lines(
    report: SearchReport, paint: Paint = PLAIN, next_steps: Sequence[str] = ()
) -> list[str]:
    """Return the summary. A topic without content leaves its line to `not tested`, the longest.

    Args:
        next_steps: forms of the next command. The first one that fits is shown.
    """
    columns = columns_of(paint)
    steps = [it for it in next_steps if width(printable(f"next: {it}")) <= columns]
    topics = {
        "bugs": list(_bugs(report)),
        "unclear": list(_unclear(report)),
        "covered": list(_covered(report)),
        "not tested": list(_not_tested(report)),
        "next": steps[:1] or next_steps[-1:],
    }
    topics = {label: parts for label, parts in topics.items() if parts}
    lines, longest = list[str](), {"not tested": 1 + LINES_MAX - len(topics)}
    for label, parts in topics.items():
        first, *others = _topic_lines(label, parts, columns, longest.get(label, 1))
        lines += (first.replace(label, paint(label, "bold"), 1), *others)
    return lines


def _topic_lines(label: str, parts: Sequence[str], columns: int, lines_max: int) -> list[str]:
    """Leave out the last parts until the rest fits."""
    for count in range(len(parts), 0, -1):
        shown = parts if count == len(parts) else [*parts[:count], MORE]
        text = printable(f"{label}: {'; '.join(shown)}")
        if width(text) <= columns:
            return [text]
        first, *others = wrap(text, max(1, columns - len("  ")))
        if len(others) < lines_max:
            return [first, *(f"  {line}" for line in others)]
    return [clipped(text, columns)]


def _bugs(report: SearchReport) -> Iterator[str]:
    if report.findings:
        failed = counted(report.count("failed"), "run")
        yield f"{counted(len(report.findings), 'finding')} in {failed}"
    elif report.has_tried_nothing:
        yield f"unknown, because {NOTHING_TRIED}"
    else:
        yield "none found" if report.outcome == "passed" else "none confirmed"
    if report.outcome in ("inconclusive", "interrupted"):
        yield f"the search is {report.outcome}"
    if accepted := report.count("accepted"):
        yield counted(accepted, "accepted run")
    if choices := report.count("choice"):
        yield f"{counted(choices, 'run')} whose result may be intended"


def _unclear(report: SearchReport) -> Iterator[str]:
    counts = {
        "unclear run": report.count("unclear"),
        "suspect": report.count("suspect"),
        "flaky run": report.count("flaky"),
        "inconclusive test": sum(each.outcome == "inconclusive" for each in report.tests),
    }
    yield from (counted(count, noun) for noun, count in counts.items() if count)


def _covered(report: SearchReport) -> Iterator[str]:
    rows, whole = [row for row in report.runs if row.is_covered], Counter[str]()
    for each in report.covered:
        whole[each.fault] += each.runs
    runs = counted(max(whole.total(), len(report.runs)), "run")
    yield f"{len(rows)} of {runs}, {report.count('passed')} passed"
    if fields := whole[Updates.name]:
        yield f"{sum(row.fault == Updates.name for row in rows)} of {counted(fields, 'field')}"
    if earlier := sum(row.taken_over for row in rows):
        yield f"{earlier} from --resume"
    if errors := report.count("injected-error"):
        yield f"{errors} showed only the injected error"
    if idle := sum(row.remark.kind == "no-effect" for row in rows if row.remark):
        yield f"{counted(idle, 'field')} without a visible effect"
    if report.etcd_version:
        yield f"on etcd {report.etcd_version}"


def _not_tested(report: SearchReport) -> Iterator[str]:
    """The gaps that the counts of `_covered` do not show come first."""
    if stuck := stuck_clause(report.stuck):
        yield stuck
    for outcome, words in (("left", "not started"), ("skipped", "without a run")):
        if tests := sum(each.outcome == outcome for each in report.tests):
            yield f"{tests} of {len(report.tests)} tests {words}"
    if report.untried_fields:
        yield f"{counted(len(report.untried_fields), 'more field')} without a run"
    if faults := [name for name, runs in report.untried_faults.items() if runs]:
        has_any = any(not row.planned.is_of_property for row in report.runs)
        yield f"{', '.join(faults) if has_any else 'faults'} (see --faults)"
    outdated = sum(row.is_outdated for row in report.runs)
    counts = {
        "with only another build's result": outdated,
        "not started": report.count("left") - outdated,
        "not selected": sum(each.runs for each in report.covered) - len(report.runs),
        "not reached": report.count("not-reached"),
        "skipped": report.count("skipped"),
    }
    yield from (f"{counted(count, 'run')} {words}" for words, count in counts.items() if count > 0)
    if untouched := untouched_parts(report):
        yield f"no run of {', '.join(untouched)}"
