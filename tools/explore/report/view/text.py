"""The report of a search as lines for a terminal. Keys and output cannot control the terminal."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from conclave.cluster.host.stack_trace import GAP, log_excerpt
from conclave.tools.drill.plan.drill import AcceptEntry
from conclave.tools.explore.model.records import without_numbers
from conclave.tools.explore.model.result import Panic, RunOutcome
from conclave.tools.explore.model.words import LISTED_MAX, counted, first_few
from conclave.tools.explore.report.document import ExcerptLine, Finding, SearchReport
from conclave.tools.explore.report.finding import EXITS, STARTS
from conclave.tools.explore.report.view.entries import entry_lines, replacement_lines
from conclave.tools.explore.report.view.extent import origin_lines, partial_text, untried_lines
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable, row_lines

LOG_LINES: Final = 4
TAB: Final = 4
WORDS: Final = {
    "suspect": "SUSPECT",
    "flaky": "FLAKY",
    "not-reached": "NOT REACHED",
    "passed": "SLOW",
}
"""By outcome, for the runs that have a note."""
REGRESSION: Final = "As a regression test, which still works after the fix:"
SAVING_MIN_MS: Final = 5_000


def plan_line(report: SearchReport) -> str:
    """Return what the clean runs have shown."""
    sizes = counted(report.requests, "request"), counted(report.points, "point")
    runs = counted(len(report.runs), "run")
    return f"{report.clean_runs} clean runs passed: {', '.join(sizes)}, {runs}"


def coverage_lines(report: SearchReport) -> Iterator[str]:
    """Yield how many requests and events are points, and why the others are not."""
    if total := report.points + sum(each.count for each in report.left_out):
        yield f"requests and events in the clean runs: {total}"
        yield f"{report.points:>6}  points"
        yield from (f"{each.count:>6}  left out: {each.text}" for each in report.left_out)


def finding_lines(finding: Finding, paint: Paint = PLAIN) -> list[str]:
    """Return a finding or a suspect with its requests, its evidence, and its command."""
    detail = "\n".join(finding.detail).expandtabs(TAB).splitlines()
    last = [line.expandtabs(TAB) for line in log_excerpt(finding.log, LOG_LINES)]
    log = [] if {*last} <= {*detail, GAP, ""} else last
    replica = next(each.replica for each in finding.excerpt if each.role == "point")
    word = paint("FOUND", "bold", "red") if finding.number else paint("SUSPECT", "bold", "yellow")
    return [
        f"{word}  {paint(printable(finding.title), 'bold')}",
        *_excerpt_lines(finding.excerpt, paint),
        *(f"  {printable(line)}" for line in detail),
        *(paint(f"  {printable(replica)} | {printable(line)}", "dim") for line in log),
        *([f"  {finding.cause}"] if finding.number and finding.cause else ()),
        f"  {evidence(finding)}",
        f"  {printable(finding.command)}",
        *(
            [f"  {REGRESSION}", f"  {printable(test)}"]
            if (test := finding.regression_command)
            else ()
        ),
    ]


def evidence(finding: Finding) -> str:
    """Return why a finding can be trusted."""
    if not finding.number:
        return "It failed once. The search repeats it before it counts as a finding."
    with_fault = f"{finding.failed_runs} of {finding.fault_runs or finding.failed_runs}"
    without = f"{finding.failed_clean_runs} of {finding.clean_runs}"
    return f"It failed in {with_fault} runs with the fault, and in {without} without."


def summary_lines(report: SearchReport, paint: Paint = PLAIN) -> list[str]:
    """Return all that follows the findings. The last line counts the runs."""
    lines = list[str]()
    for finding in report.findings:
        if finding.also:
            more = counted(len(finding.also), "more run")
            lines.append(f"The symptom of '{printable(finding.run)}' also occurred in {more}:")
            lines += _some(finding.also)
    lines += panic_lines(report, paint)
    lines += accept_lines(report, paint)
    for outcome, word in WORDS.items():
        rows = [row for row in report.runs if row.outcome == outcome and row.note]
        for text in first_few([f"{row.name}: {row.note}" for row in rows]):
            first, *others = map(printable, text.split("\n"))
            lines += [f"{paint(word, 'yellow')}  {first}", *(f"  {each}" for each in others)]
    lines += (f"{paint('MASK', 'yellow')}  {each}" for each in mask_lines(report))
    if report.outcome != "inconclusive" and (left := _names(report, "left")):
        lines += [f"{counted(len(left), 'run')} not started:", *_some(left)]
    if any(each.differences for each in report.findings):
        lines.append("note: if a difference is harmless, list it in `ignore`")
    lines += (f"note: {printable(note)}" for note in (*report.notes, *origin_lines(report)))
    if report.outcome == "inconclusive":
        lines.append(f"{paint('INCONCLUSIVE', 'bold', 'yellow')}  {printable(report.reason)}")
        return [*lines, *(f"  {printable(line.expandtabs(TAB))}" for line in report.detail)]
    if report.jobs_saving_ms >= SAVING_MIN_MS:
        saving, whole = (f"{it / 1e3:.0f} s" for it in (report.jobs_saving_ms, report.duration_ms))
        lines.append(f"note: --jobs auto would save about {saving} of these {whole}")
    return [*lines, *untried_lines(report), count_line(report)]


def panic_lines(report: SearchReport, paint: Paint = PLAIN) -> Iterator[str]:
    """Yield each different panic or exit of a controller, with its last log lines."""
    groups = defaultdict[object, list[tuple[str, Panic]]](list)
    for row in report.runs:
        for each in row.panics:
            cause = log_excerpt(each.log, 0) or each.log[-1:]
            groups[each.text, without_numbers(" ".join(cause))].append((row.name, each))
    for rows in list(groups.values())[:LISTED_MAX]:
        name, panic = rows[0]
        text = f"{panic.replica} {panic.text} in {counted(len(rows), 'run')}, such as '{name}'"
        yield f"{paint('PANIC', 'bold', 'red')}  {printable(text)}"
        for line in log_excerpt(panic.log, LOG_LINES):
            yield printable(f"  {panic.replica} | {line.expandtabs(TAB)}")
    if len(groups) > LISTED_MAX:
        yield f"  the JSON report has {len(groups) - LISTED_MAX} more"


def accept_lines(report: SearchReport, paint: Paint = PLAIN) -> Iterator[str]:
    """Yield the entries that would accept the findings, and the results of the existing entries."""
    yield from entry_lines(report, [entry for each in report.findings for entry in each.accept])
    for each in (it for it in report.accepted if it.runs):
        seen = dict.fromkeys(row.symptom for row in report.runs if row.name in each.runs)
        yield f"{paint('ACCEPTED', 'yellow')}  {_entry_text(each.entry)}"
        yield from _some([f"seen: {text}" for text in seen if text != each.entry.symptom])
        yield from _some(each.runs)
        yield from replacement_lines(report, each.replacement)
    yield from (f"{paint('OBSOLETE', 'yellow')}  {text}" for text in obsolete_texts(report))
    if report.findings and report.accepted:
        yield "note: if a finding is an accepted one, write * for the text that varies in its entry"


def obsolete_texts(report: SearchReport) -> list[str]:
    """Return a sentence for each entry of `accept` that no longer matches."""
    entries = (each.entry for each in report.accepted if each.state == "obsolete")
    return [
        f"remove this entry of 'accept', which no longer matches any run: {_entry_text(it)}"
        for it in entries
    ]


def mask_lines(report: SearchReport) -> Iterator[str]:
    """Yield each learned mask with its values."""
    for mask in report.masks:
        what = f"{mask.object} {mask.field}" if mask.field else f"the number of {mask.object}"
        steps = ", ".join(f"step {each}" if each else "the start" for each in mask.steps)
        when = f" after {steps}" if steps else ""
        yield printable(f"{what} is not compared{when}; clean runs had {', '.join(mask.values)}")


def count_line(report: SearchReport) -> str:
    """Return how many runs have each outcome, and what a partial search lacks."""
    left = report.count("left")
    findings = f" ({counted(len(report.findings), 'finding')})" if report.findings else ""
    suspects = f", {counted(number, 'suspect')}" if (number := report.count("suspect")) else ""
    accepted = f", {number} accepted" if (number := report.count("accepted")) else ""
    earlier = sum(row.taken_over for row in report.runs)
    changed = sum(row.program_changed for row in report.runs)
    of_other = f", {changed} of them from before a change of the program" if changed else ""
    counts = (
        f"{counted(len(report.runs) - left, 'run')}: {report.count('failed')} failed{findings},"
        f" {report.count('passed')} passed, {report.count('flaky')} flaky,"
        f" {report.count('not-reached')} not reached{suspects}{accepted}"
    )
    parts = (
        counts,
        f"{earlier} taken over{of_other}" if earlier else "",
        f"{left} not started" if left else "",
        partial_text(report),
    )
    return "; ".join(filter(None, parts))


def report_lines(report: SearchReport, paint: Paint = PLAIN) -> list[str]:
    """Return the whole report."""
    plan = [plan_line(report)] if report.points else []
    findings = (line for each in report.findings for line in finding_lines(each, paint))
    return [*plan, *findings, *summary_lines(report, paint)]


def _excerpt_lines(excerpt: Sequence[ExcerptLine], paint: Paint) -> Iterator[str]:
    sent = [each for each in excerpt if each.role != "never"]
    first = 0 if len({each.replica for each in sent} - {""}) > 1 else 1
    cells = [[printable(it) for it in (e.replica, e.verb, e.key, e.text)][first:] for e in sent]
    rows = iter(row_lines(cells, paint.width and paint.width - len("  > ")))
    for each in excerpt:
        if each.role == "never":
            yield paint(f"    (never: {printable(f'{each.verb} {each.key}'.strip())})", "dim")
        elif each.role == "point":
            yield from (paint(f"  > {line}", "bold") for line in next(rows))
        elif first and each.verb in (STARTS, EXITS):  # no column names the replica
            next(rows)
            words = ": ".join(filter(None, (f"{each.replica} {each.verb}", each.text)))
            yield f"    ({printable(words)})"
        else:
            yield from (f"    {line}" for line in next(rows))


def _entry_text(entry: AcceptEntry) -> str:
    return printable(" ".join(f"{entry.symptom} ({entry.reason})".split()))


def _names(report: SearchReport, outcome: RunOutcome) -> list[str]:
    return [row.name for row in report.runs if row.outcome == outcome]


def _some(names: Sequence[str]) -> list[str]:
    return [f"    {printable(name)}" for name in first_few(names)]
