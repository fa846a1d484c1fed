"""Writes the report of a search as one HTML page that loads no other file. Pure.

The page has the style and the content security policy of a drill's report.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf, nextafter
from typing import Final, NamedTuple

from markupsafe import Markup

from conclave.cluster.model.hints import command
from conclave.cluster.model.trace import CONNECT, DISCONNECT
from conclave.tools.explore.model.result import RunOutcome
from conclave.tools.explore.report.document import (
    SCHEMA,
    ExcerptLine,
    Finding,
    RunRow,
    SearchOutcome,
    SearchReport,
    Trace,
)
from conclave.tools.explore.report.logs import detail_and_errors
from conclave.tools.explore.report.view.extent import (
    first_pass_text,
    origin_lines,
    origin_text,
    partial_text,
    suite_lines,
    uncovered_lines,
    untried_lines,
)
from conclave.tools.explore.report.view.fit import TAB
from conclave.tools.explore.report.view.masks import grouped_mask_lines, mask_lines
from conclave.tools.explore.report.view.progress import (
    CONSEQUENCE,
    label_of,
    sign_texts,
    step_texts,
    stuck_clause,
)
from conclave.tools.explore.report.view.properties import choice_texts, property_lines
from conclave.tools.explore.report.view.text import (
    REGRESSION,
    accept_lines,
    coverage_lines,
    evidence,
    obsolete_texts,
    panic_lines,
)
from conclave.tools.report.markup import details, element, join, note, section, table
from conclave.tools.report.page import badge, header, tiles, whole_page
from conclave.tools.report.verdict import Highlight, Tone, Verdict
from conclave.tools.report.word import clipped, plural
from conclave.tools.terminal.view.table import printable
from conclave.tools.terminal.view.trace_view import Repeated, folded, summary
from conclave.wording import format_measured

SEARCH_TONES: Final[Mapping[SearchOutcome, Tone]] = {
    "passed": Tone("NO FINDING", "✓", "green"),
    "found": Tone("FOUND", "✗", "red"),
    "inconclusive": Tone("INCONCLUSIVE", "?", "yellow"),
    "listed": Tone("LISTED", "?", "yellow"),
    "interrupted": Tone("INTERRUPTED", "?", "yellow"),
}
RUN_TONES: Final[Mapping[RunOutcome, tuple[Tone, str]]] = {
    "failed": (Tone("failed", "✗", "red"), "show a finding"),
    "suspect": (Tone("suspect", "?", "yellow"), "not repeated yet"),
    "unclear": (Tone("unclear", "?", "yellow"), "may or may not be a bug"),
    "choice": (Tone("choice", "-", ""), "show a choice of design"),
    "accepted": (Tone("accepted", "-", "yellow"), "show a known finding"),
    "flaky": (Tone("flaky", "?", "yellow"), "failure not confirmed"),
    "not-reached": (Tone("not reached", "?", "yellow"), "the fault was not injected"),
    "skipped": (Tone("skipped", "-", ""), "the property was not checked"),
    "injected-error": (Tone("injected error", "-", ""), "a test shows only that"),
    "passed": (Tone("passed", "✓", "green"), "despite the fault"),
    "left": (Tone("left", "-", ""), "not tested"),
}
"""Each outcome with its meaning, in the order of the table."""
ROWS_BEFORE: Final = 8
ROWS_AFTER: Final = 16
"""Further rows of a trace are shown on request."""
TEXT_MAX: Final = 800
FAULT: Final = "fault: "
"""The mark of a fault begins with this."""


class _TraceRow(NamedTuple):
    """A record, several equal ones, or a mark."""

    time_ms: float
    kind: str
    """Its class in the style sheet."""
    content: Markup


def html_page(report: SearchReport) -> str:
    """Return the page."""
    verdict = _verdict(report)
    hint = note(f"Try: {report.hint}" if report.hint else "")
    parts = [
        ("cause", "Cause", [_failure(report.detail, report.log), hint, _log(report.log)]),
        *((_anchor(it.number), f"Finding {it.number}", _finding(it)) for it in report.findings),
        ("choices", "Choices", [_list(list(choice_texts(report)))]),
        ("tests", "Tests", [_list(list(suite_lines(report)))]),
        ("properties", "Properties", [_list(list(property_lines(report)))]),
        ("stuck", "Where the operator stops", [_list(sign_texts(report.stuck), "reasons yellow")]),
        ("progress", "Steps of a clean run", [_list(step_texts(report.progress))]),
        ("panics", "Panics and exits", [_lines(panic_lines(report))]),
        ("notes", "Notes", _notes(report)),
        ("accept", "Accepted findings", [_pasted(accept_lines(report))]),
        ("uncovered", "Not covered", [_lines(uncovered_lines(report.covered))]),
        ("untried", "Other faults", [_lines(untried_lines(report.untried_faults))]),
        ("masks", "Learned masks", _masks(report)),
        ("points", "Points", [_lines(coverage_lines(report))]),
        ("runs", "Runs", [_runs(report.runs)]),
    ]
    shown = [(name, title, content) for name, title, content in parts if any(content)]
    return whole_page(
        verdict,
        header(verdict, report.began, report.exit_code),
        [(name, title) for name, title, _ in shown],
        join([tiles(verdict), *(section(name, title, *content) for name, title, content in shown)]),
        element("code", str(command("explore", json=True))),
        SCHEMA,
    )


def tone_of(report: SearchReport) -> Tone:
    """Return the headline. Only a whole search of the current program gets a tick."""
    if report.outcome != "passed":
        return SEARCH_TONES[report.outcome]
    word = "NO NEW FINDING" if report.count("accepted") else SEARCH_TONES["passed"].word
    if report.stuck:
        return Tone(f"{word}, {label_of(report.stuck)}", "?", "yellow")
    if partial_text(report) or any(row.program_changed for row in report.runs):
        return Tone(f"{word}, PARTIAL", "?", "yellow")
    return Tone(word, "✓", "green")


def _verdict(report: SearchReport) -> Verdict:
    reasons = [report.reason] if report.reason else []
    reasons += (each.title for each in report.findings)
    return Verdict(
        name=report.name,
        title=f"{command('explore')}: one fault at one request in each run",
        tone=tone_of(report),
        meaning=" ".join(_untested(report)),
        reasons=[printable(each) for each in reasons],
        facts=[
            plural(report.clean_runs, "clean run"),
            plural(report.requests, "request"),
            plural(report.points, "point"),
            f"engine {report.engine} {report.etcd_version}".strip(),
            format_measured(report.duration_ms),
        ],
        highlights=list(_highlights(report)) if report.runs else [],
        warnings=[],
    )


def _highlights(report: SearchReport) -> Iterator[Highlight]:
    for outcome, (tone, meaning) in RUN_TONES.items():
        count = report.count(outcome)
        if count or outcome in ("failed", "flaky", "not-reached", "passed", "left"):
            yield Highlight(tone.word, str(count), meaning, tone.colour if count else "")


def _untested(report: SearchReport) -> Iterator[str]:
    if stuck := stuck_clause(report.stuck):
        yield f"{stuck.capitalize()}, {CONSEQUENCE}."
    if partial := partial_text(report):
        yield f"This is a {partial}."
    if left := report.count("left"):
        yield f"Not tested: {left} of {plural(len(report.runs), 'run')}."
    if first_pass := first_pass_text(report):
        yield f"{first_pass.capitalize()}."
    if report.outcome == "passed" and not report.runs:
        yield "This shard has no runs."


def _notes(report: SearchReport) -> list[Markup]:
    main = *obsolete_texts(report), *origin_lines(report), *report.main_notes
    minor = f"{plural(len(report.minor_notes), 'note')} that you need not act on"
    return [_list(main, "reasons yellow"), details(minor, _list(report.minor_notes))]


def _list(texts: Sequence[str], style: str = "wrapped") -> Markup:
    items = list[Markup]()
    for text in texts:
        first, _, output = text.partition("\n")
        items.append(element("li", clipped(printable(first)), _lines([output])))
    return element("ul", *items, class_=style) if texts else Markup()


def _masks(report: SearchReport) -> list[Markup]:
    grouped, single = list(grouped_mask_lines(report.masks)), list(mask_lines(report.masks))
    if len(grouped) == len(single):
        return [_list(grouped)]
    return [_list(grouped), details(f"All {len(single)} masks with their values", _list(single))]


def _failure(detail: Sequence[str], log: Sequence[str]) -> Markup:
    return join(map(_lines, detail_and_errors(detail, log)))


def _log(log: Sequence[str]) -> Markup:
    return details("Excerpt of the program's log", _lines(log))


def _finding(finding: Finding) -> list[Markup]:
    parts = [
        element("h3", clipped(printable(finding.title)), class_="finding"),
        *(_fault(each) for each in finding.excerpt if each.role == "point"),
        _failure(finding.detail, finding.log),
        note(finding.cause),
        element("p", evidence(finding), " To reproduce:"),
        _pasted([finding.command]),
    ]
    if finding.regression_command not in ("", finding.command):
        parts += [element("p", REGRESSION), _pasted([finding.regression_command])]
    traces = [_trace("With the fault", finding.trace), _trace("A clean run", finding.clean_trace)]
    if finding.property:
        traces = [_trace("The controller's requests", finding.trace)]
    others = f"The symptom also occurred in {plural(len(finding.also), 'more run')}"
    return [
        *parts,
        element("div", *traces, class_="traces"),
        _log(finding.log),
        details(others, _lines(finding.also)),
    ]


def _fault(point: ExcerptLine) -> Markup:
    text = " ".join(filter(None, (point.replica, point.verb, point.key, point.text)))
    return element("p", "The fault: ", element("code", clipped(printable(text))))


def _trace(title: str, trace: Trace) -> Markup:
    """Return one of two traces that stand side by side, aligned at the point."""
    rows = _trace_rows(trace)
    kinds = [row.kind for row in rows]
    if "point" in kinds:
        middle = kinds.index("point")
    else:  # a step or an undelivered event has no record
        middle = sum(row.time_ms < trace.time_ms for row in rows)
    first, end = max(0, middle - ROWS_BEFORE), middle + ROWS_AFTER
    earlier, later = rows[:first], rows[end:]
    omitted = f"Omitted: {plural(trace.omitted, 'record')} far from the point."
    return element(
        "div",
        element("h3", title),
        element(
            "div",
            details(plural(len(earlier), "earlier row"), _row_list(earlier, trace)),
            _row_list(rows[first:middle], trace),
            class_="before",
        ),
        element(
            "div",
            _row_list(rows[middle:end], trace),
            details(plural(len(later), "later row"), _row_list(later, trace)),
            note(omitted if trace.omitted else ""),
        ),
    )


def _trace_rows(trace: Trace) -> list[_TraceRow]:
    """The point has a row of its own, also among equal requests."""
    point = None if trace.point is None else trace.records[trace.point]
    breaks_ms = [mark.time_ms for mark in trace.marks]
    if point is not None:
        breaks_ms += [point.time_ms, nextafter(point.time_ms, inf)]
    rows = list[_TraceRow]()
    for mark in trace.marks:
        kind = "fault" if mark.text.startswith(FAULT) else "mark"
        rows.append(_TraceRow(mark.time_ms, kind, _text(mark.text)))
    for each in folded(trace.records, breaks_ms, polls=True):
        rows.append(_record_row(each, is_point=each.first is point))
    return sorted(rows, key=lambda row: row.time_ms)


def _record_row(row: Repeated, *, is_point: bool) -> _TraceRow:
    record = row.first
    kind = "routine" if record.verb in (CONNECT, DISCONNECT) else "request"
    parts = (
        element("small", _text(record.service)),
        element("b", _text(f"{record.verb} {record.key}".rstrip())),
        element("span", _text(summary(row)), class_="" if record.outcome == "ok" else "red"),
    )
    content = join(parts, " ")
    if is_point:
        return _TraceRow(record.time_ms, "point", element("mark", content))
    return _TraceRow(record.time_ms, kind, content)


def _row_list(rows: Sequence[_TraceRow], trace: Trace) -> Markup:
    """Times count from the point."""
    items = list[Markup]()
    for row in rows:
        time = element("small", f"{(row.time_ms - trace.time_ms) / 1e3:+.3f} s", class_="n")
        items.append(element("li", time, element("span", row.content), class_=row.kind))
    return element("ol", *items) if items else Markup()


def _text(text: str) -> Markup:
    return join([clipped(printable(text), TEXT_MAX)])


def _runs(rows: Iterable[RunRow]) -> Markup:
    ordered = sorted(rows, key=lambda row: [*RUN_TONES].index(row.outcome))
    return table("Runs", ("run", "outcome", "#took", "note"), map(_run_cells, ordered))


def _run_cells(row: RunRow) -> list[object]:
    texts = clipped(row.reason), row.command, origin_text(row)
    remarks = [join([printable(each)]) for each in texts if each]
    if row.remark and not row.reason:
        remarks.append(join([printable(f"{row.remark.kind} {row.remark.text}".strip())]))
    if row.finding:
        remarks.append(element("a", f"finding {row.finding}", href=f"#{_anchor(row.finding)}"))
    output = details("The test's lines", _lines(row.output))
    took = format_measured(row.duration_ms) if row.duration_ms else ""
    name = element("code", printable(row.title))
    return [name, badge(RUN_TONES[row.outcome][0]), took, join([join(remarks, ": "), output])]


def _lines(texts: Iterable[str]) -> Markup:
    return _pasted(clipped(line.expandtabs(TAB)) for text in texts for line in text.splitlines())


def _pasted(texts: Iterable[str]) -> Markup:
    """Lines that the user may copy stay whole."""
    lines = list(map(printable, texts))
    return element("pre", "\n".join(lines), class_="wrapped", tabindex=0) if lines else Markup()


def _anchor(number: int) -> str:
    return f"finding-{number}"
