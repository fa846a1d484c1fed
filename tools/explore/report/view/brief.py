"""The report of a search as a terminal shows it without `-v`: the findings, and counts of the rest.

Each line fits the width, except the commands and entries that a user copies. `text` has the whole
report.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from conclave.cluster.host.log_errors import error_excerpt, without_fields
from conclave.cluster.model.trace import CUT
from conclave.tools.explore.model.records import grouped, without_numbers
from conclave.tools.explore.model.words import LISTED_MAX
from conclave.tools.explore.report.document import ExcerptLine, Finding, SearchReport
from conclave.tools.explore.report.finding import EXITS, STARTS
from conclave.tools.explore.report.logs import LOG_LINES, detail_and_errors
from conclave.tools.explore.report.view.extent import suite_lines
from conclave.tools.explore.report.view.fit import LINES_MAX, clipped, columns_of, fitted, labelled
from conclave.tools.explore.report.view.masks import grouped_mask_lines
from conclave.tools.explore.report.view.progress import stuck_lines
from conclave.tools.explore.report.view.properties import choice_texts, same_symptom_lines
from conclave.tools.explore.report.view.summary import last_lines
from conclave.tools.explore.report.view.text import (
    WORDS,
    advice_notes,
    command_lines,
    entry_text,
    evidence,
    obsolete_texts,
    panic_groups,
    replica_of,
)
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import GAP, printable, width
from conclave.wording import counted

NOTES_MAX: Final = 8
COLOURS: Final = {
    "FOUND": ("bold", "red"),
    "PANIC": ("bold", "red"),
    "INCONCLUSIVE": ("bold", "yellow"),
}
"""Other labels are yellow."""
POINTER: Final = "see -v or --html"


def suspect_lines(suspect: Finding, paint: Paint = PLAIN) -> list[str]:
    """Return the title of a suspect. Its requests follow if it becomes a finding."""
    return _labelled("SUSPECT", suspect.title, paint)


def withdrawn_lines(suspect: Finding, reason: str, paint: Paint = PLAIN) -> list[str]:
    """Return the title of a suspect that has not held, and the reason."""
    lines = _labelled("WITHDRAWN", suspect.title, paint)
    return lines + fitted(reason, columns_of(paint), "  ")


def finding_lines(finding: Finding, paint: Paint = PLAIN) -> list[str]:
    """Return a finding with its requests, its evidence, and its commands."""
    lines = _labelled("FOUND", finding.title, paint)
    name = f"{printable(replica_of(finding))} | "
    if finding.property:
        lines += _case_lines(finding.detail, paint)
        lines += _log_lines(error_excerpt(finding.log, 1), name, paint)
    else:
        lines += _excerpt_lines(finding.excerpt, paint)
        lines += _failure_lines(finding.detail, finding.log, name, paint)
    for text in filter(None, (finding.cause, evidence(finding))):
        lines += fitted(text, columns_of(paint), "  ")
    return lines + command_lines(finding)


def summary_lines(
    report: SearchReport, paint: Paint = PLAIN, next_steps: Sequence[str] = ()
) -> list[str]:
    """Return all that follows the findings: the other results, and then `last_lines`."""
    columns = columns_of(paint)
    lines = [*_panic_lines(report, paint), *_accepted_lines(report, paint)]
    # The summary counts flaky runs and the like. Beside a finding, only a failure is news.
    for outcome in ("suspect", "unclear") if report.findings else WORDS:
        lines += _run_lines(report, outcome, paint)
    for choice in choice_texts(report):
        lines += _labelled("CHOICE", choice, paint)
    lines += remark_lines(report, paint)
    for line in (*same_symptom_lines(report), *suite_lines(report, whole=False)):
        lines += fitted(line, columns)
    if report.outcome == "inconclusive":
        lines += stuck_lines(report.stuck, paint, whole=False)
        lines += _labelled("INCONCLUSIVE", report.reason, paint)
        lines += _failure_lines(report.detail, report.log, "", paint)
        if not (report.runs or report.tests):
            return lines
    return lines + last_lines(report, paint, next_steps)


def remark_lines(report: SearchReport, paint: Paint = PLAIN) -> list[str]:
    """Return the masks and notes that the user can act on, and a count of all that is left out."""
    columns, lines = columns_of(paint), list[str]()
    masks = [] if report.findings else list(grouped_mask_lines(report.masks))[:LISTED_MAX]
    notes = [] if report.findings else report.main_notes[:NOTES_MAX]
    for text in masks:
        lines += _labelled("MASK", text, paint)
    for text in (*notes, *advice_notes(report, with_jobs=not report.findings)):
        first, *output = text.splitlines()
        lines += (*fitted(f"note: {first}", columns), *_failure_lines(output, (), "", paint))
    counts = list(_omitted(report, len(masks), len(notes)))
    if counts:
        lines += fitted(f"not shown: {', '.join(counts)}; {POINTER}", columns)
    return lines


def _omitted(report: SearchReport, mask_lines: int, notes: int) -> Iterator[str]:
    """Yield words for what only `-v` shows, if so many lines of masks and notes are shown."""
    if also := sum(len(each.also) for each in report.findings):
        yield counted(also, "more failed run")
    if len(report.masks) > mask_lines:
        count = counted(len(report.masks), "ignored value")
        yield f"the full list of {count}" if mask_lines else count
    slow = [row for row in report.runs if row.outcome == "passed" and row.reason]
    if report.findings and slow:
        yield counted(len(slow), "slow run")
    if len(report.notes) > notes:
        yield counted(len(report.notes) - notes, "note")
    if any(each.accept for each in report.findings) or any(row.accept for row in report.runs):
        yield "the 'accept' entry"


def _labelled(label: str, text: str, paint: Paint) -> list[str]:
    return labelled(label, text, paint, *COLOURS.get(label, ("yellow",)))


def _run_lines(report: SearchReport, outcome: str, paint: Paint) -> Iterator[str]:
    """Runs with one subject, or with the same output, share a line."""
    rows = (row for row in report.runs if row.outcome == outcome and row.reason)
    groups = grouped(
        rows, lambda it: it.subject or without_numbers("\n".join(it.output)) or it.title
    )
    for row, *others in list(groups.values())[:LISTED_MAX]:
        also = f" and {counted(len(others), 'similar run')}" if others else ""
        yield from _labelled(WORDS[outcome], f"{row.title}{also}: {row.reason}", paint)
        if row.planned.is_of_property:
            yield from _case_lines(row.output, paint)
        else:
            yield from _failure_lines(row.output, (), "", paint)
        if row.command:
            yield f"  {printable(row.command)}"
    if more := sum(map(len, list(groups.values())[LISTED_MAX:])):
        yield from _labelled(WORDS[outcome], f"and {more} more", paint)


def _panic_lines(report: SearchReport, paint: Paint) -> Iterator[str]:
    groups = panic_groups(report)
    for text, panic in groups[:LISTED_MAX]:
        yield from _labelled("PANIC", text, paint)
        if not report.findings:  # a finding may have the same stack
            errors = error_excerpt(panic.log, LOG_LINES)
            yield from _log_lines(errors, f"{printable(panic.replica)} | ", paint)
    if more := len(groups[LISTED_MAX:]):
        yield from _labelled("PANIC", f"and {more} more", paint)


def _accepted_lines(report: SearchReport, paint: Paint) -> Iterator[str]:
    for each in report.accepted:
        if each.runs:
            text = f"{entry_text(each.entry)} in {counted(len(each.runs), 'run')}"
            yield from _labelled("ACCEPTED", text, paint)
    for text in obsolete_texts(report):
        yield from _labelled("OBSOLETE", text, paint)


# The evidence of a failure.


def _case_lines(detail: Iterable[str], paint: Paint) -> Iterator[str]:
    for line in detail:
        is_copied = line.startswith("kubectl ")
        yield from [f"  {printable(line)}"] if is_copied else fitted(line, columns_of(paint), "  ")


def _failure_lines(detail: Sequence[str], log: Sequence[str], name: str, paint: Paint) -> list[str]:
    columns, lines = columns_of(paint), list[str]()
    own, errors = detail_and_errors(detail, log)
    for line in own:
        lines += fitted(without_fields(line) if width(line) > columns else line, columns, "  ")
    return [*lines, *_log_lines(errors, name, paint)]


def _log_lines(log: Iterable[str], name: str, paint: Paint) -> Iterator[str]:
    for line in log:
        is_frame = line[:1].isspace() or " " not in line.partition("(")[0]
        for part in fitted(line, columns_of(paint), f"  {name}", 1 if is_frame else LINES_MAX):
            yield paint(part, "dim")


def _excerpt_lines(excerpt: Sequence[ExcerptLine], paint: Paint) -> Iterator[str]:
    """Each request has one line. The point may have another one for the effect of its fault."""
    columns = columns_of(paint) - len("  > ")
    sent = [each for each in excerpt if each.role != "never"]
    names_replicas = len({each.replica for each in sent} - {""}) > 1
    heads = iter(_heads(sent, columns, names_replicas=names_replicas))
    for each in excerpt:
        if each.role == "never":
            never = printable(f"(never: {f'{each.verb} {each.key}'.strip()})")
            yield paint(f"    {clipped(never, columns)}", "dim")
            continue
        head, text = next(heads), printable(each.text)
        if each.role == "point":
            yield from (paint(line, "bold") for line in _point_lines(head, text, columns))
        elif each.verb in (STARTS, EXITS) and not names_replicas:
            how = f": {text}" if text else ""
            yield f"    {clipped(f'({printable(each.replica)} {each.verb}{how})', columns)}"
        else:
            yield f"    {head}{_with_result(text, columns - width(head))}".rstrip()


def _heads(rows: Sequence[ExcerptLine], columns: int, *, names_replicas: bool) -> list[str]:
    """Return the replica, verb and key of each row. A long key does not widen the other rows."""
    cells = [[printable(it) for it in (row.replica, row.verb, row.key)] for row in rows]
    sizes = [min(max(map(width, column)), columns // 3) for column in zip(*cells, strict=True)]
    heads = list[str]()
    for row in cells:
        padded = [it + " " * (size - width(it)) for it, size in zip(row, sizes, strict=True)]
        head = GAP.join(padded if names_replicas else padded[1:])
        heads.append(clipped(head, columns * 3 // 4) + GAP)
    return heads


def _point_lines(head: str, text: str, columns: int) -> list[str]:
    if width(head + text) <= columns:
        return [f"  > {head}{text}"]
    request, arrow, effect = text.rpartition("←")
    first = f"  > {head}{_with_result(request.rstrip(), columns - width(head))}".rstrip()
    return [first, *fitted(arrow + effect, columns + len("  > "), "      ")]


def _with_result(text: str, columns: int) -> str:
    """Clip a request before its result, which says more."""
    request, arrow, result = text.rpartition(" → ")
    if width(text) <= columns or not arrow:
        return clipped(text, columns)
    room = max(columns - width(arrow + result), columns // 3, len(CUT))
    return clipped(clipped(request, room) + arrow + result, columns)
