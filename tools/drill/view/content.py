"""Turns a report into its verdict and its sections of blocks, for all output formats. Pure.

A new figure or list of a report belongs here and nowhere else; see `tools.drill.view.block`.
`docs/guide/reading-a-report.md` explains each name.
"""

from __future__ import annotations

import json
from typing import Final

from conclave.tools.drill.report.coverage import NO_WRITERS, measures_outages
from conclave.tools.drill.report.document import BudgetLine, CheckResult, Report
from conclave.tools.drill.view.block import (
    Block,
    Cell,
    Chart,
    Column,
    Depth,
    Item,
    Items,
    Judged,
    Lines,
    Note,
    Row,
    Section,
    Table,
)
from conclave.tools.drill.view.claim import (
    OK,
    VIOLATED,
    budget_claim,
    check_claim,
    count_claim,
    meaning,
)
from conclave.tools.drill.view.disaster import disaster_blocks
from conclave.tools.drill.view.event import event_table
from conclave.tools.drill.view.figure import (
    Figure,
    bound_words,
    figures,
    is_without_fault,
    lateness_note,
    limit_text,
    other_budget,
    relation,
    slow_note,
    unjudged_note,
)
from conclave.tools.drill.view.power import power_blocks
from conclave.tools.drill.view.service import (
    failure_texts,
    request_rows,
    service_logs,
    service_rows,
)
from conclave.tools.drill.view.service_summary import (
    fault_sentences,
    service_figures,
    service_highlights,
    untested_figures,
)
from conclave.tools.drill.view.story import Fault, faults, leader_loss_note, tone
from conclave.tools.drill.view.target import target_blocks
from conclave.tools.drill.view.trace import summary_log_lines, trace_blocks
from conclave.tools.report.verdict import Highlight, Tone, Verdict
from conclave.tools.report.word import NONE, plural
from conclave.tools.terminal.view.status_view import number
from conclave.wording import format_measured, format_offset, listed

BROKEN: Final = Tone("", "✗", "red")
"""The state of a count that should be 0."""
REFUSED: Final = "failed and unknown operations were never acked, so they violate no guarantee"
NO_FAULT: Final = "no fault of the drill caused the longest outage"
COUNTS: Final = {
    "lost": "acked, but missing from the store",
    "duplicated": "applied twice",
    "stale": "reads that missed an earlier acked write",
}
CHECK_LABELS: Final = {"cross-check": "checkers agree"}
"""How checks are shown whose names in report.json do not explain themselves."""
PLAN: Final = "The executed drill"


def verdict(report: Report) -> Verdict:
    """Return the outcome with its reasons, and the data of the run."""
    count = len(report.faults)
    etcd = f"etcd {report.environment.get('etcd', '')}".strip()
    facts = (
        f"seed {report.seed}",
        plural(count, "fault"),
        plural(report.nodes, "node") + (f" ({etcd})" if report.engine == "etcd" else ""),
        format_measured(report.duration_ms),
    )
    return Verdict(
        report.name,
        report.title,
        tone(report),
        meaning(report),
        report.reasons,
        facts if report.is_measured else ("nothing was measured",),
        highlights(report) if report.is_measured else [],
        report.warnings,
    )


def sections(report: Report) -> list[Section]:
    """Return all sections. Those without content stay empty and are not shown."""
    if not report.is_measured:
        return [Section("drill", "Drill and environment", drill(report))]
    of_etcd, folded = " (etcd)" if report.services else "", load_is_folded(report)
    load = [
        Section("cost", f"Impact{of_etcd}", cost(report), folded),
        Section("promises", f"Guarantees{of_etcd}", promises(report), folded),
        Section("faults", f"Faults{of_etcd}", fault_blocks(report), folded),
        Section("timeline", f"Timeline{of_etcd}", timeline(report), folded),
    ]
    others = [
        Section("target", "Target", target_blocks(report.target) if report.target else []),
        Section("events", "Events", [event_table(report)]),
        Section("logs", "Logs", logs(report)),
        Section("drill", "Drill and environment", drill(report)),
    ]
    return [
        Section("disasters", "Disasters", disaster_blocks(report)),
        Section("power", "Power loss", power_blocks(report)),
        Section("services", "Services", service_blocks(report)),
        Section("requests", "Requests around the findings", trace_blocks(report)),
        *([*others, *load] if folded else [*load, *others]),
    ]


def load_is_folded(report: Report) -> bool:
    """Return whether a report is about services, and etcd itself has failed no check or limit."""
    done = report.operations
    return bool(report.services) and not (
        done.lost + done.duplicated + done.stale
        or report.disasters
        or any(each.result in ("violated", "unknown") for each in own_checks(report))
        or any(not line.kept for line in report.budget if "." not in line.name)
    )


def own_checks(report: Report) -> list[CheckResult]:
    """Return the checks that are not shown with the services."""
    if not report.services:
        return list(report.checks)
    of_users = ("service ", "writes of ", "exec")
    return [each for each in report.checks if not each.name.startswith(of_users)]


def load_summary(report: Report) -> str:
    """Return the line that stands for the folded sections."""
    longest = longest_outage(report) if measures_outages(report) else NONE
    outage = "" if longest == NONE else f"longest outage {longest}, "
    return f"etcd under the built-in workload: {outage}no check failed"


def highlights(report: Report) -> list[Highlight]:
    """Return the results that readers look for first: those of their services, then of etcd."""
    if load_is_folded(report):
        return service_highlights(report)
    label = "etcd: " if report.services else ""
    of_etcd = (each._replace(label=label + each.label) for each in etcd_highlights(report))
    return [*service_highlights(report), *of_etcd]


def etcd_highlights(report: Report) -> list[Highlight]:
    """Return what conclave's own clients saw."""
    by_name = {figure.name: figure for figure in figures(report)}
    recover, done = by_name["recover"], report.operations
    without_fault = is_without_fault(report) or not report.failovers
    outage = (
        (longest_outage(report), perspective(by_name["unavailable"], without_fault=without_fault))
        if measures_outages(report)
        else (NONE, NO_WRITERS)
    )
    colours = {line.name: "red" for line in report.budget if line.exceeded}
    return [
        Highlight("longest outage", *outage, colours.get("unavailable_max", "")),
        Highlight(
            "longest recovery",
            recover.texts()[2],
            perspective(recover) if recover.over_faults else "not measured",
            colours.get("recover_max", ""),
        ),
        count_highlight(report),
        Highlight(
            "not acked",
            number(done.failed + done.unknown),
            f"{number(done.unknown)} unknown, of which {number(done.unknown_applied)} applied",
        ),
    ]


def count_highlight(report: Report) -> Highlight:
    """Return the sum of the counts that should be 0. A sum of 0 names only the tested counts."""
    done = report.operations
    below = f"of {number(done.acked)} acked in the built-in workload"
    if broken := done.lost + done.duplicated + done.stale:
        return Highlight(listed([*COUNTS], "or"), number(broken), below, "red")
    if tested := [name for name in COUNTS if count_claim(report, name).tone == OK]:
        return Highlight(listed(tested, "or"), "0", below)
    return Highlight(listed([*COUNTS], "or"), NONE, count_claim(report, "lost").why)


def longest_outage(report: Report) -> str:
    """Return the longest outage that the budget judges."""
    is_measured = report.failovers or report.write_gaps_ms or figures(report)[0].budget
    return format_measured(report.unavailable_max_ms if is_measured else None)


def perspective(figure: Figure, *, without_fault: bool = False) -> str:
    """Return the median and the limit that put a maximum into perspective."""
    usual = "not caused by a fault"
    if figure.over_faults is not None and not without_fault:
        low, middle, high = figure.over_faults
        usual = "for every fault" if low == high else f"median {figure.write(middle)}"
    limits = [limit_text(line) for line in figure.budget if "_max" in line.name]
    return usual + (f" · budget {limits[0]}" if limits else "")


def cost(report: Report) -> list[Block]:
    """Return a note on how a dead leader is replaced, the figures over all faults with their
    limits, then the other limits."""
    found = figures(report)
    outage = found[0].over_faults
    rows = [
        Row(
            (
                one.name,
                *one.texts(),
                tuple(Judged(bound_words(x), budget_claim(report, x).tone) for x in one.budget),
            ),
            meaning=one.explained,
            part=one.part,
        )
        for one in found
        if one.budget or (one.over_faults and not (one.part and outage and not outage.middle))
    ]
    titles = ("over all faults", "min", "p50", "max", "budget")
    others = [limit_item(report, line) for line in other_budget(report) if "." not in line.name]
    return [
        Note(
            "the results below are for etcd, measured with the built-in workload"
            if report.services
            else ""
        ),
        Note("" if report.services else leader_loss_note(report.leader_loss)),
        Table("metrics", [Column(title, title in titles[1:4]) for title in titles], rows),
        Note(NO_FAULT if report.failovers and is_without_fault(report) else ""),
        unjudged_note(report),
        Note(slow_note(report)),
        Note(lateness_note(report)),
        Items("budget", others),
    ]


def limit_item(report: Report, line: BudgetLine) -> Item:
    """Return a limit with the measured value."""
    text = f"{line.name} {line.found} {relation(line)} {line.limit}"
    return Item(text, budget_claim(report, line).tone)


def promises(report: Report) -> list[Block]:
    """Return the counts of operations, and the results of the checks."""
    done = report.operations
    applied = f"({number(done.unknown_applied)} applied)"
    counts = [
        Item(f"{number(done.acked)} acked", meaning="succeeded"),
        Item(f"{number(done.failed)} failed", meaning="rejected and not applied"),
        Item(f"{number(done.unknown)} unknown {applied}", meaning="no response"),
    ]
    return [
        Items("operations", counts),
        Note(REFUSED if done.failed or done.unknown else ""),
        Items("guarantees", [count_item(report, name) for name in COUNTS]),
        Items("checks", [check_item(report, check) for check in own_checks(report)]),
    ]


def count_item(report: Report, name: str) -> Item:
    """Return a count that should be 0, or why it is not known."""
    state, why = count_claim(report, name)
    if state not in (OK, VIOLATED):
        return Item(name, state, why)
    count = getattr(report.operations, name)
    return Item(f"{number(count)} {name}", BROKEN if count else None, COUNTS[name])


def check_item(report: Report, check: CheckResult) -> Item:
    """Return the result of a check with its findings."""
    label = CHECK_LABELS.get(check.name, check.name)
    return Item(label, *check_claim(report, check), check.findings)


def fault_blocks(report: Report) -> list[Block]:
    """Return the faults with their consequences."""
    numbered = list(enumerate(faults(report), 1))
    places = len(str(len(numbered)))
    columns = [
        Column("fault"),
        Column("at", number=True, wide=True),
        Column("lasted", number=True, wide=True),
        *(Column(title, number=True) for title in ("detect", "elect", "commit", "client")),
        Column("outage", number=True),
        Column("recover", number=True),
        Column("new leader", wide=True),
    ]
    outages = measures_outages(report)
    rows = [fault_row(f"{place:>{places}}", fault, outages=outages) for place, fault in numbered]
    legend = "Times with a + are measured from the start of the fault, recover from its end."
    return [
        Table("faults", columns, rows),
        *(
            Note(f"Fault {place}: {fault.failover.note}.", Depth.REPORT)
            for place, fault in numbered
            if fault.failover and fault.failover.note
        ),
        Note(legend if rows else "", Depth.REPORT),
    ]


def fault_row(place: str, fault: Fault, *, outages: bool = True) -> Row:
    """Return the row of a fault. `outages`: the run has measured them."""
    done, failover = fault.injection, fault.failover
    lasted = None if done.ended_ms is None else done.ended_ms - done.at_ms
    # Without an outage or an election, there is no time at which the client was served again.
    waited = failover and (failover.unavailable_ms or fault.commit_ms is not None)
    client_ms = fault.client_ms if waited else None
    moments = (fault.detect_ms, fault.elect_ms, fault.commit_ms, client_ms)
    cells: tuple[Cell, ...] = (
        f"{place}  {done.label}",
        format_measured(done.at_ms),
        "to the end" if lasted is None else format_measured(lasted),
        *(NONE if at is None else format_offset(at) for at in moments),
        format_measured(failover.unavailable_ms if failover and outages else None),
        format_measured(failover.recover_ms if failover else None),
        fault.leader or NONE,
    )
    return Row(cells, failover.unavailable_ms if failover else 0.0)


def service_blocks(report: Report) -> list[Block]:
    """Return the figures of the user's services, their outages, and the log around them."""
    titles = ("service", "outage", "fault", "served", "cluster", "first error")
    rows = [Row(cells) for cells in service_rows(report)]
    legend = (
        "served, cluster: time from the fault until the service and the cluster served requests"
        " again"
    )
    requests = [
        Row(cells, phase.p99_ms + 1e6 * phase.failed / phase.requests)
        for cells, phase in zip(
            request_rows(report),
            (phase for service in report.services for phase in service.phases),
            strict=True,
        )
    ]
    measures = ("requests", "failed", "p50", "p99")
    limits = [limit_item(report, line) for line in report.budget if "." in line.name]
    own, among_requests = own_checks(report), summary_log_lines(report)
    return [
        *(of(each) for each in report.services for of in (service_figures, untested_figures)),
        Items("budget", limits),
        Items("checks", [check_item(report, each) for each in report.checks if each not in own]),
        Note(leader_loss_note(report.leader_loss) if report.services else ""),
        Chart(services=True),
        *fault_sentences(report),
        Table("service outages", [Column(title) for title in titles], rows),
        Note(legend if any(each.outages for each in report.services) else ""),
        Items("failed", [Item(text) for text in failure_texts(report)]),
        Table(
            "service latencies",
            [Column("service"), Column("fault"), *(Column(title, True) for title in measures)],
            requests,
        ),
        *(
            Lines(title, lines, Depth.REPORT if {*lines} <= among_requests else Depth.SUMMARY)
            for title, lines in service_logs(report)
        ),
    ]


def timeline(report: Report) -> list[Block]:
    """Return the course of the run: a drawing, and its figures as tables."""
    load = [
        Row(
            (
                f"{one.phase}, {one.kind}s",
                f"{one.rate:,.0f}/s",
                *map(
                    format_measured, (one.p50_ms, one.p90_ms, one.p99_ms, one.p999_ms, one.max_ms)
                ),
            )
        )
        for one in report.load
    ]
    places: dict[int | None, str] = {e.number: str(n) for n, e in enumerate(report.faults, 1)}
    gaps = [
        Row(
            (
                report.endpoints.get(one.client, one.client),
                one.kind,
                format_measured(one.began_ms),
                format_measured(one.length_ms),
                places.get(one.injection, NONE) if report.is_judged(one) else "not judged",
            ),
            one.length_ms,
        )
        for one in sorted(report.windows, key=lambda one: -one.length_ms)
    ]
    measures = ("rate", "p50", "p90", "p99", "p99.9", "max")
    interval = format_measured(report.probe_interval_ms)
    finest = f"Outages are measured to within {interval}, the interval between "
    return [
        Chart(),
        Table(
            "load",
            [Column("faults"), *(Column(one, True) for one in measures)],
            load,
            Depth.EVIDENCE,
        ),
        Table(
            "outages",
            [
                Column("client"),
                Column("kind"),
                Column("start", True),
                Column("duration", True),
                Column("fault"),
            ],
            gaps,
            Depth.EVIDENCE,
            folded=True,
        ),
        Note(f"{finest}two writes." if gaps else "", Depth.EVIDENCE),
    ]


def logs(report: Report) -> list[Block]:
    """Return the log lines of the nodes around faults."""
    return [
        Lines(f"{node}, {plural(len(lines), 'line')}", lines, Depth.EVIDENCE)
        for node, lines in sorted(report.logs.items())
    ]


def drill(report: Report) -> list[Block]:
    """Return the drill as it was executed, and the environment."""
    steps = [
        Row((format_measured(one.at_ms), one.label, ", ".join(one.nodes)))
        for one in report.injections
    ]
    settings = [Row((name, setting(value))) for name, value in sorted(report.environment.items())]
    return [
        Lines(PLAN, report.plan.splitlines(), Depth.REPORT, "yaml"),
        Table(
            "steps",
            [Column("at", number=True), Column("step"), Column("nodes")],
            steps,
            Depth.EVIDENCE,
            folded=True,
        ),
        Table(
            "environment",
            [Column("environment"), Column("value")],
            settings,
            Depth.EVIDENCE,
            whole="env.json",
        ),
    ]


def setting(value: object) -> str:
    """Return text unchanged, and anything else as JSON."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
