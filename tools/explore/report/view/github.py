"""A search for GitHub Actions: annotations, and a job summary in Markdown. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from conclave.tools.explore.report.document import SearchReport
from conclave.tools.explore.report.view.extent import partial_text
from conclave.tools.explore.report.view.page import tone_of
from conclave.tools.explore.report.view.progress import sign_texts, stuck_clause
from conclave.tools.explore.report.view.text import (
    count_line,
    finding_lines,
    obsolete_texts,
    panic_lines,
    summary_lines,
)
from conclave.tools.report.markdown import FINDINGS_MAX, fenced, plain
from conclave.tools.report.word import clipped
from conclave.tools.terminal.view.table import printable

BLOCK_MAX: Final = 20_000
"""GitHub rejects a summary of more than 1 MiB."""
IN_MESSAGE: Final = {ord(sign): f"%{ord(sign):02X}" for sign in "%\r\n"}
IN_PROPERTY: Final = IN_MESSAGE | {ord(sign): f"%{ord(sign):02X}" for sign in ":,"}


def annotation_lines(report: SearchReport, file: str | None) -> Iterator[str]:
    """Yield workflow commands. `file` is the scenario's path in the repository, if it has one."""
    place = f"file={file.translate(IN_PROPERTY)}," if file else ""

    def annotation(level: str, title: str, lines: Iterable[str]) -> str:
        message = "\n".join(map(printable, lines)).translate(IN_MESSAGE)
        return f"::{level} {place}title={printable(title).translate(IN_PROPERTY)}::{message}"

    for finding in report.findings:
        yield annotation("error", finding.title, finding_lines(finding))
    if report.outcome == "inconclusive":
        yield annotation("error", "The search is inconclusive", [report.reason, *report.detail])
    if stuck := stuck_clause(report.stuck):
        yield annotation("warning", stuck.capitalize(), sign_texts(report.stuck))
    if panics := list(panic_lines(report)):
        yield annotation("warning", "A controller panics or exits after a fault", panics)
    for text in obsolete_texts(report):
        yield annotation("warning", "An accepted finding is obsolete", [text])
    if partial := partial_text(report):
        yield annotation("notice", "The search is partial", [partial])


def job_summary(report: SearchReport) -> str:
    """Return the text to append to the file `$GITHUB_STEP_SUMMARY`."""
    tone, counts = tone_of(report), count_line(report)
    blocks = [f"## {tone.glyph} {plain(report.name)}: {tone.word.lower()}", counts]
    for finding in report.findings[:FINDINGS_MAX]:
        blocks += [f"### {plain(finding.title)}", _block(finding_lines(finding)[1:])]
    if more := len(report.findings[FINDINGS_MAX:]):
        blocks.append(f"The job's log has {more} more.")
    if rest := [line for line in summary_lines(report, whole=False) if line != counts]:
        blocks += ["### Summary", _block(rest)]
    return "\n\n".join([*blocks, ""])


def _block(lines: Iterable[str]) -> str:
    return fenced(clipped("\n".join(lines), BLOCK_MAX))
