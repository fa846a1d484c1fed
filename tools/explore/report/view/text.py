"""The whole report of a search as lines, as `-v` prints it. `brief` is the usual form.

Keys and output cannot control the terminal.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from conclave.cluster.host.log_errors import error_excerpt, excerpt_with_errors
from conclave.cluster.host.stack_trace import GAP, log_excerpt
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.model.result import RunOutcome
from conclave.tools.explore.model.words import LISTED_MAX, first_few
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.report.document import ExcerptLine, Finding, SearchReport
from conclave.tools.explore.report.finding import EXITS, STARTS
from conclave.tools.explore.report.logs import LOG_LINES, has_log
from conclave.tools.explore.report.view.extent import (
    first_pass_text,
    origin_lines,
    partial_text,
    suite_lines,
    untried_lines,
)
from conclave.tools.explore.report.view.fit import TAB
from conclave.tools.explore.report.view.masks import grouped_mask_lines, mask_lines
from conclave.tools.explore.report.view.progress import step_texts, stuck_clause, stuck_lines
from conclave.tools.explore.report.view.properties import choice_texts, property_lines
from conclave.tools.explore.report.view.reasons import waited_text
from conclave.tools.scenario.plan.drill import AcceptEntry
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable, row_lines
from conclave.wording import counted, noun_for

WORDS: Final = {
    "suspect": "SUSPECT",
    "unclear": "UNCLEAR",
    "flaky": "FLAKY",
    "not-reached": "NOT REACHED",
    "passed": "SLOW",
}
"""By outcome, for the runs that have a note."""
COUNTED: Final[dict[RunOutcome, str]] = {
    "injected-error": "showed only the injected error",
    "unclear": "unclear",
    "suspect": "suspect",
    "accepted": "accepted",
    "choice": "by choice",
    "skipped": "skipped",
}
"""The outcomes that the last line has only if they occur."""
REGRESSION: Final = "As a regression test, which still works after the fix:"
SAVING_MIN_MS: Final = 5_000
PLAIN_REASON: Final = re.compile(r"[A-Za-z]+,? [\w ,.-]*\w")
"""YAML reads such a text without quotes."""


def plan_line(report: SearchReport) -> str:
    """Return what the clean runs have shown."""
    return (
        f"{report.clean_runs} clean runs passed: {counted(report.requests, 'request')},"
        f" {counted(report.points, 'place')} for a fault, {counted(len(report.runs), 'run')}"
    )


def coverage_lines(report: SearchReport) -> Iterator[str]:
    """Yield how many requests and events are points, and why the others are not."""
    if total := report.points + sum(each.count for each in report.left_out):
        yield f"requests and events in the clean runs: {total}"
        yield f"{report.points:>6}  places for a fault"
        yield from (f"{each.count:>6}  left out: {each.text}" for each in report.left_out)


def finding_lines(finding: Finding, paint: Paint = PLAIN) -> list[str]:
    """Return a finding or a suspect with its requests, its evidence, and its command."""
    word = paint("FOUND", "bold", "red") if finding.number else paint("SUSPECT", "bold", "yellow")
    lines = [f"{word}  {paint(printable(finding.title), 'bold')}"]
    lines += _excerpt_lines(finding.excerpt, paint)
    detail = "\n".join(finding.detail).expandtabs(TAB).splitlines()
    lines += (f"  {printable(line)}" for line in detail)
    replica = replica_of(finding)
    log = [line.expandtabs(TAB) for line in excerpt_with_errors(finding.log, LOG_LINES)]
    if has_log(finding.detail, finding.log):
        log = [line for line in log if line not in (*detail, GAP, "")]
    lines += (paint(f"  {printable(replica)} | {printable(line)}", "dim") for line in log)
    if finding.number and finding.cause:
        lines.append(f"  {finding.cause}")
    return [*lines, f"  {evidence(finding)}", *command_lines(finding)]


def replica_of(finding: Finding) -> str:
    """Return the name before each line of a finding's log."""
    return next((each.replica for each in finding.excerpt if each.role == "point"), "log")


def command_lines(finding: Finding) -> list[str]:
    """Return the commands that repeat a finding. Each has one line, so that it can be copied."""
    lines = [f"  {printable(finding.command)}"]
    if finding.regression_command == finding.command:
        return [f"  {REGRESSION}", *lines]
    if finding.regression_command:
        lines += [f"  {REGRESSION}", f"  {printable(finding.regression_command)}"]
    return lines


def evidence(finding: Finding) -> str:
    """Return why a finding can be trusted."""
    if not finding.number:
        return "It failed once. The search repeats it before it counts as a finding."
    with_fault = f"{finding.failed_runs} of {finding.fault_runs or finding.failed_runs}"
    if finding.property:
        waited = f" {waited_text(finding.waited_ms / 1e3)}" if finding.differences else ""
        return f"It failed in {with_fault} runs, without any fault{waited}."
    without = f"{finding.failed_clean_runs} of {finding.clean_runs}"
    return f"It failed in {with_fault} runs with the fault, and in {without} without."


def summary_lines(report: SearchReport, paint: Paint = PLAIN, *, whole: bool = True) -> list[str]:
    """Return all that follows the findings. The last line counts the runs.

    Args:
        whole: False = group the masks, only count the minor notes, and show only a log's errors.
    """
    lines = list[str]()
    for finding in report.findings:
        if finding.also:
            more = counted(len(finding.also), "more run")
            lines.append(f"The symptom of '{printable(finding.run)}' also occurred in {more}:")
            lines += _some(finding.also)
    lines += panic_lines(report, paint, whole=whole)
    lines += accept_lines(report, paint)
    for outcome, word in WORDS.items():
        rows = [row for row in report.runs if row.outcome == outcome and row.reason]
        for row in rows[:LISTED_MAX]:
            lines.append(f"{paint(word, 'yellow')}  {printable(f'{row.title}: {row.reason}')}")
            lines += indented([*row.output, *filter(None, [row.command])])
        if others := rows[LISTED_MAX:]:
            lines.append(f"{paint(word, 'yellow')}  and {len(others)} more")
    lines += (f"{paint('CHOICE', 'yellow')}  {printable(it)}" for it in choice_texts(report))
    if whole and (errors := [row for row in report.runs if row.outcome == "injected-error"]):
        lines.append(f"{counted(len(errors), 'run')} showed only the injected error:")
        for row in errors:
            lines += (f"  {printable(row.title)}", *indented(row.output, "    "))
    masks = mask_lines(report.masks) if whole else grouped_mask_lines(report.masks)
    lines += (f"{paint('MASK', 'yellow')}  {each}" for each in masks)
    left = [row.title for row in report.runs if row.outcome == "left" and not row.is_outdated]
    if left and report.outcome != "inconclusive":
        lines += [f"{counted(len(left), 'run')} not started:", *_some(left)]
    notes = list(report.notes) if whole else report.main_notes
    if minor := len(report.notes) - len(notes):
        notes.append(f"the report also has {counted(minor, 'minor note')}")
    notes += (*origin_lines(report), *advice_notes(report))
    for first, *output in map(str.splitlines, notes):
        lines += (f"note: {printable(first)}", *indented(output))
    lines += map(printable, suite_lines(report))
    if report.outcome == "inconclusive":
        lines += (*stuck_lines(report.stuck, paint, whole=True), *property_lines(report))
        lines += filter(None, [first_pass_text(report)])
        lines += [count_line(report)] if report.count("unclear") or report.tests else []
        lines.append(f"{paint('INCONCLUSIVE', 'bold', 'yellow')}  {printable(report.reason)}")
        return [*lines, *(f"  {printable(line.expandtabs(TAB))}" for line in report.detail)]
    lines += property_lines(report)
    lines += (*untried_lines(report.untried_faults), *filter(None, [first_pass_text(report)]))
    return [*lines, count_line(report)]


def indented(output: Iterable[str], prefix: str = "  ") -> list[str]:
    """Return the lines of a program's output for a report."""
    return [prefix + printable(line.expandtabs(TAB)) for line in output]


def advice_notes(report: SearchReport, *, with_jobs: bool = True) -> Iterator[str]:
    """Yield the notes that follow from the result of a search."""
    if any(each.differences for each in report.findings):
        yield "if a difference is harmless, list it in `ignore`"
        if any(each.kind in ("connection", "error") for each in report.stuck):
            yield "if the operator calls its application before that change, retry with `images`"
    if with_jobs and report.jobs_saving_ms >= SAVING_MIN_MS and report.outcome != "inconclusive":
        saving = f"{report.jobs_saving_ms / 1e3:.0f} s of these {report.duration_ms / 1e3:.0f} s"
        yield f"--jobs auto would save about {saving}"


def panic_groups(report: SearchReport) -> list[tuple[str, Panic]]:
    """Return a sentence and an example for each different panic or exit of a controller."""
    found_by_alive = {each.number for each in report.findings if each.kind == Alive.name}
    rows = (row for row in report.runs if row.finding not in found_by_alive)
    panics = ((row.name, panic) for row in rows for panic in row.panics)
    found = list[tuple[str, Panic]]()
    for group in grouped(panics, lambda each: each[1].identity).values():
        (name, panic), runs = group[0], counted(len(group), "run")
        found.append((f"{panic.replica} {panic.text} in {runs}, such as '{name}'", panic))
    return found


def panic_lines(
    report: SearchReport, paint: Paint = PLAIN, *, whole: bool = False
) -> Iterator[str]:
    """Yield each panic or exit with the errors of its log, or with the whole end of that log."""
    groups = panic_groups(report)
    for text, panic in groups[:LISTED_MAX]:
        yield f"{paint('PANIC', 'bold', 'red')}  {printable(text)}"
        for line in (log_excerpt if whole else error_excerpt)(panic.log, LOG_LINES):
            yield printable(f"  {panic.replica} | {line.expandtabs(TAB)}")
    if len(groups) > LISTED_MAX:
        yield f"  the JSON report has {len(groups) - LISTED_MAX} more"


def accept_lines(report: SearchReport, paint: Paint = PLAIN) -> Iterator[str]:
    """Yield the entries that would accept the findings, and the results of the existing entries."""
    if entries := [entry for each in report.findings for entry in each.accept]:
        noun = noun_for(len(report.findings), "finding")
        begin = f"To accept the {noun}, add this, with your reason,"
        yield from _entry_lines(report, entries, begin)
    if entries := [entry for row in report.runs for entry in row.accept]:
        begin = "To accept the unclear results, add this, with your reason,"
        yield from _entry_lines(report, entries, begin)
    for each in report.accepted:
        if not each.runs:
            continue
        seen = dict.fromkeys(row.symptom for row in report.runs if row.name in each.runs)
        yield f"{paint('ACCEPTED', 'yellow')}  {entry_text(each.entry)}"
        yield from _some([f"seen: {text}" for text in seen if text != each.entry.symptom])
        yield from _some(each.runs)
    yield from (f"{paint('OBSOLETE', 'yellow')}  {text}" for text in obsolete_texts(report))
    if report.findings and report.accepted:
        yield "note: if a finding is an accepted one, write * for the text that varies in its entry"


def obsolete_texts(report: SearchReport) -> list[str]:
    """Return a sentence for each entry of `accept` that no longer matches."""
    entries = (each.entry for each in report.accepted if each.state == "obsolete")
    return [
        f"remove this entry of 'accept', which no longer matches any run: {entry_text(it)}"
        for it in entries
    ]


def count_line(report: SearchReport) -> str:
    """Return how many runs have each outcome, and what the search has not tested."""
    left = report.count("left")
    line = f"{counted(len(report.runs) - left, 'run')}: {report.count('failed')} failed"
    if report.findings:
        line += f" ({counted(len(report.findings), 'finding')})"
    line += f", {report.count('passed')} passed, {report.count('flaky')} flaky"
    line += f", {report.count('not-reached')} not reached"
    for outcome, words in COUNTED.items():
        if count := report.count(outcome):
            line += f", {counted(count, words)}" if outcome == "suspect" else f", {count} {words}"
    if earlier := [row for row in report.runs if row.taken_over and row.outcome != "left"]:
        line += f"; {len(earlier)} taken over"
        if changed := sum(row.program_changed for row in earlier):
            line += f", {changed} of them from before a change of the program"
    if outdated := sum(row.is_outdated for row in report.runs if row.outcome == "left"):
        line += f"; {outdated} with only another build's result"
    if left > outdated:
        line += f"; {left - outdated} not started"
    if partial := partial_text(report):
        line += f"; {partial}"
    if stuck := stuck_clause(report.stuck):
        line += f"; {stuck}"
    return line


def report_lines(report: SearchReport, paint: Paint = PLAIN) -> list[str]:
    """Return the whole report."""
    lines = [plan_line(report)] if report.points else []
    lines += map(printable, step_texts(report.progress))
    if report.outcome != "inconclusive":  # its summary has the signs
        lines += stuck_lines(report.stuck, paint, whole=True)
    for finding in report.findings:
        lines += finding_lines(finding, paint)
    return lines + summary_lines(report, paint)


def _excerpt_lines(excerpt: Sequence[ExcerptLine], paint: Paint) -> Iterator[str]:
    if not excerpt:
        return
    sent = [each for each in excerpt if each.role != "never"]
    names_replicas = len({each.replica for each in sent} - {""}) > 1
    cells = list[list[str]]()
    for each in sent:
        row = [printable(it) for it in (each.replica, each.verb, each.key, each.text)]
        cells.append(row if names_replicas else row[1:])
    rows = iter(row_lines(cells, paint.width - len("  > ") if paint.width else None))
    for each in excerpt:
        if each.role == "never":
            yield paint(f"    (never: {printable(f'{each.verb} {each.key}'.strip())})", "dim")
            continue
        lines = next(rows)
        if each.role == "point":
            yield from (paint(f"  > {line}", "bold") for line in lines)
        elif each.verb in (STARTS, EXITS) and not names_replicas:
            how = f": {each.text}" if each.text else ""
            yield f"    ({printable(f'{each.replica} {each.verb}{how}')})"
        else:
            yield from (f"    {line}" for line in lines)


def entry_text(entry: AcceptEntry) -> str:
    """Return the symptom and the reason of an entry of `accept`."""
    return printable(" ".join(f"{entry.symptom} ({entry.reason})".split()))


def _some(names: Sequence[str]) -> list[str]:
    return [f"    {printable(name)}" for name in first_few(names)]


def _entry_lines(report: SearchReport, entries: Sequence[AcceptEntry], begin: str) -> Iterator[str]:
    """Yield the place for entries of `accept`, and then the entries, ready to be pasted."""
    mappings = [_json(each) for each in entries]
    match report.source:
        case "pytest":
            yield f"{begin} to explore(…):"
            yield f"  accept=[{', '.join(mappings)}]"
        case "options":
            yield f"{begin} to the options:"
            yield "  " + " ".join(f"--accept {shlex.quote(each)}" for each in mappings)
        case "json":
            yield f'{begin} to the list "accept" of the scenario:'
            yield f"  {_without_variables(', '.join(mappings))}"
        case "toml":
            yield f"{begin} to the end of the scenario:"
            for each in entries:
                yield from map(_without_variables, _toml(each))
        case "yaml":
            if report.accepted:
                yield f"{begin} to the scenario, under accept:"
            else:
                yield f"{begin} to the scenario:"
                yield "accept:"
            for each in entries:
                yield from map(_without_variables, _yaml(each))


def _yaml(entry: AcceptEntry) -> Iterator[str]:
    is_plain = PLAIN_REASON.fullmatch(entry.reason)
    yield f"  - reason: {entry.reason if is_plain else _json(entry.reason)}"
    yield f"    symptom: {_json(entry.symptom)}"
    yield "    runs:"
    yield from (f"      - {_json(name)}" for name in entry.runs)


def _toml(entry: AcceptEntry) -> Iterator[str]:
    yield "[[accept]]"
    yield from (f"{key} = {_json(value)}" for key, value in msgspec.structs.asdict(entry).items())


def _json(value: object) -> str:
    """The result is also valid YAML, TOML and Python."""
    return json.dumps(msgspec.to_builtins(value), ensure_ascii=False)


def _without_variables(text: str) -> str:
    return re.sub(r"\$\{[A-Za-z_]\w*\}", r"$\g<0>", text, flags=re.ASCII)
