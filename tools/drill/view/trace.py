"""The requests around each finding about a service, as blocks. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from conclave.tools.drill.report.document import Report, ServiceFinding, ServiceResult, TraceRow
from conclave.tools.drill.view.block import Block, Depth, Lanes, Note
from conclave.tools.drill.view.service_summary import SPANS
from conclave.tools.report.word import plural
from conclave.tools.terminal.view.trace_view import SLOW_MS
from conclave.wording import format_measured, listed

SUMMARY_MAX: Final = 3
"""Findings that the terminal shows: the first one of each kind."""
FINDINGS_MAX: Final = 20
GIST_ROWS_MAX: Final = 20
GIST_ROWS_MIN: Final = 8
GIST_WEIGHT: Final = 45
"""Lighter rows, such as successful writes, only fill a gist up to `GIST_ROWS_MIN`."""
NAMES: Final = {
    **SPANS,
    "outage": "outage",
    "degraded": "failed or slow requests",
    "deposed": "lost leadership",
}


def trace_blocks(report: Report) -> list[Block]:
    """Return the requests around the findings, and what to do where there are none."""
    blocks: list[Block] = []
    kinds = set[tuple[str, str]]()
    found = [(service, each) for service in report.services for each in service.findings]
    shown = [(service, each) for service, each in found if each.rows]
    for service, finding in shown[:FINDINGS_MAX]:
        first = (service.name, finding.kind) not in kinds and len(kinds) < SUMMARY_MAX
        kinds |= {(service.name, finding.kind)} if first else set()
        title = f"{service.name}: {title_of(finding)}"
        replicas = service.replicas or (service.name,)
        blocks.append(Lanes(title, replicas, finding, Depth.SUMMARY if first else Depth.REPORT))
    if len(shown) > len(kinds):
        where = "report.json" if len(shown) > FINDINGS_MAX else "report.html"
        blocks.append(Note(f"All {len(shown)} findings with their requests are in {where}."))
    return [*blocks, *(Note(text) for each in report.services for text in _remarks(each))]


def summary_log_lines(report: Report) -> set[str]:
    """Return the log lines that the terminal shows among the requests, as logs have them."""
    return {
        f"{row.replica} | {row.text}" if len(block.replicas) > 1 else row.text
        for block in trace_blocks(report)
        if isinstance(block, Lanes) and block.depth is Depth.SUMMARY
        for row in gist(block.finding).rows
        if row.kind == "log"
    }


def _remarks(service: ServiceResult) -> Iterator[str]:
    """Yield where the whole trace is, or why a finding has no requests."""
    trace = service.trace
    if trace is None or not service.findings:
        return
    if trace.records:
        records = plural(trace.records, "record")
        yield f"The full trace of {service.name} is in {trace.file} next to the report ({records})."
        if trace.hides_values:
            yield "Values are replaced by their lengths and hashes. To see them, add --show-values."
    elif trace.traced:
        yield (
            f"The trace of {service.name} is empty. The service probably does not read its"
            " endpoints from ETCDCTL_ENDPOINTS, or does not connect to etcd directly."
        )
    if trace.untraced:
        names = listed(trace.untraced) if trace.traced else service.name
        yield f"The requests of {names} were not traced. To trace them: {trace.hint}"


def gist(finding: ServiceFinding) -> ServiceFinding:
    """Return a finding with the few rows that say most about it."""
    heavy = finding.shortened(GIST_ROWS_MAX, GIST_WEIGHT)
    return heavy if len(heavy.rows) >= GIST_ROWS_MIN else finding.shortened(GIST_ROWS_MIN)


def title_of(finding: ServiceFinding) -> str:
    """Return a finding with its time: `two leaders (app-1, app-2) from 8.70 s to the end`."""
    began, replicas = moment(finding.began_ms), ", ".join(finding.replicas)
    if finding.write is not None:
        return f"write {finding.write} at {began} was {finding.kind}"
    if finding.kind == "exit":
        return f"{replicas} exited at {began}"
    ended = "the end" if finding.ended_ms is None else moment(finding.ended_ms)
    name = NAMES.get(finding.kind, finding.kind)
    if replicas:
        name += f" ({replicas})"
    return f"{name} from {began} to {ended}"


def moment(at_ms: float) -> str:
    """Return a time since the load began: `8.704 s`."""
    return f"{at_ms / 1e3:.3f} s"


def row_text(row: TraceRow) -> str:
    """Return a row without its time, replica and member. A slow request has its duration."""
    if row.kind == "log":
        return f"log: {row.text}"
    verb = "the first took" if row.count > 1 else "took"
    took = f"({verb} {format_measured(row.took_ms)})"
    slow = took if (row.took_ms or 0.0) > SLOW_MS else ""
    return " ".join(filter(None, (row.verb, row.key, row.text, slow)))


def is_problem(row: TraceRow) -> bool:
    """Return whether a row is a finding, or a request without success."""
    return row.kind == "finding" or row.outcome not in ("", "ok")


def left_out_text(finding: ServiceFinding) -> str:
    """Return how many rows around a finding are not shown; "" = none."""
    return f"{plural(finding.left_out, 'row')} omitted" if finding.left_out else ""
