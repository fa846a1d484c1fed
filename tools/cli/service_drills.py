"""Runs the ready-made drills for a service, for `conclave drill service`.

Each drill injects one fault to look for one *weakness*: a typical mistake of etcd clients.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from typing import Any

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import COMPACTION_HINT
from conclave.cluster.host.stack_trace import log_excerpt
from conclave.cluster.model.external import check_may_drill
from conclave.cluster.model.hints import command
from conclave.tools.cli.drill_run import announcer, show_plans
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.drill.judge.weakness import Finding, not_testable
from conclave.tools.drill.library.weakness import ROLLS_BACK, USUAL, WEAKNESSES, service_drill
from conclave.tools.drill.report.gravity import worst_first
from conclave.tools.drill.run.batch import Batch, with_seed
from conclave.tools.drill.run.cluster import lock_cluster
from conclave.tools.drill.run.service_trace import how_to_trace
from conclave.tools.drill.run.weakness import find_weaknesses, subject_of, tracing
from conclave.tools.report.word import short
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.run.consent import Consent
from conclave.tools.terminal.progress_bar import ProgressBar
from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import format_measured

SCHEMA = "conclave/drill-service.v1"
REASON_MAX = 90
LINE_MAX = 200
LOG_LINES = 6


def drill_service(
    session: Session,
    batch: Batch,
    client: ClusterClient,
    service: str,
    named: Sequence[str],
    options: Mapping[str, Any],
    found: dict[str, Finding],
) -> None:
    """Run the drills.

    Args:
        named: keys of `WEAKNESSES`; () = the usual ones.
        found: gets the result for each fault. It is complete before the clean-up begins.

    Raises:
        NoSuchNode: the cluster has no such service.
        BadRequest: the service has no probe.
        Failure: a named fault lacks consent.
    """
    subject, faults = subject_of(client, service, options["allowed"]), named or USUAL
    found |= {
        fault: why for fault in faults if (why := not_testable(fault, subject, named=bool(named)))
    }
    drills = {
        fault: with_seed(service_drill(fault, subject), options["seed"])
        for fault in faults
        if fault not in found
    }
    consent = Consent.of(options).on(client.status())
    for fault, lack in [(fault, consent.lack_for(each)) for fault, each in drills.items()]:
        if lack and named:
            raise Failure(
                f"the fault {fault!r} {lack.deed} of cluster {client.name!r}",
                code=Exit.USAGE,
                cause="`conclave kv restore` and the watches of other clients may need it",
                hint=COMPACTION_HINT,
            )
        if lack:
            found[fault] = Finding(reason=f"it {lack.deed}: add {lack.options}")
            session.note(f"the fault {fault!r} is left out, because {found[fault].reason}")
            del drills[fault]
    batch.waiting = list(drills.values())
    if options["dry_run"]:
        check_may_drill(client.status())
        show_plans(session, batch.waiting)
        return
    if "restore" in drills:
        session.warn([ROLLS_BACK])
    traces = bool(drills) and not options["no_trace"]
    with (
        lock_cluster(client) as usual,
        tracing(client, subject, session.note) if traces else nullcontext(),
        ProgressBar(service, shown=session.draws) as gauge,
    ):
        batch.root = batch.root or usual
        untraced = traces and client.traces([service])["untraced"]
        for fault, each in find_weaknesses(
            client, subject, drills, batch, announcer(session, gauge), consent, traces=traces
        ):
            found[fault] = each
            gauge.move(len(found), len(faults))
        for fault in dict.fromkeys(faults):  # in the order of the table
            found[fault] = found.pop(fault)
    if untraced and any(each.found for each in found.values()):
        hint = how_to_trace(service, ServicePlan()).on(client.name)
        session.note(f"To see the requests behind a weakness: {hint}")


def print_findings(session: Session, service: str, found: Mapping[str, Finding]) -> None:
    """Print the table of weaknesses, and count the results.

    Raises:
        Failure: a weakness was found, a drill could not decide, or none has tested anything.
    """
    rows = [
        {"fault": fault, "weakness": WEAKNESSES[fault].title, **msgspec.to_builtins(each)}
        | {"remedy": each.remedy or WEAKNESSES[fault].remedy}
        for fault, each in found.items()
    ]
    document = {"schema": SCHEMA, "service": service, "weaknesses": rows}
    lines = [*finding_lines(found, session.out), *evidence_lines(found), count_text(service, found)]
    session.result(document, lines)
    weak = [fault for fault, each in found.items() if each.found]
    untested = sum(each.found is None for each in found.values())
    if weak:
        text = f"{service} has {len(weak)} of {len(found)} weaknesses: {', '.join(weak)}"
        text += f"; {untested} not tested" if untested else ""
        reports = {each.finding: each.report for each in found.values() if each.finding}
        worst = worst_first(reports)[0]
        raise Failure(
            f"{text}; the worst: {worst.text}",
            code=Exit.BUDGET,
            hint=command("drill.report", reports[worst]),
        )
    if undecided := [fault for fault, each in found.items() if each.undecided]:
        raise Failure(
            f"inconclusive results for {', '.join(undecided)}",
            code=Exit.VOID,
            hint=command("drill.report", found[undecided[0]].report),
        )
    if untested == len(found):
        raise Failure(
            f"nothing was tested: no drill could reveal a weakness of {service}",
            code=Exit.VOID,
            cause=next(iter(found.values())).reason if len(found) == 1 else "",
            hint="give the service or the cluster what the column IMPACT asks for",
        )


def finding_lines(found: Mapping[str, Finding], paint: Paint) -> list[str]:
    """The table: each weakness, whether it was found, its cost, and the usual fix."""
    words = {True: ("FOUND", "red"), False: ("no", "green"), None: ("not tested", "yellow")}
    titles = ("FAULT", "CLIENT WEAKNESS", "RESULT", "IMPACT", "SUGGESTED FIX")
    rows = [
        [
            fault,
            WEAKNESSES[fault].title,
            paint(*words[each.found]),
            cost_text(each, lasting=WEAKNESSES[fault].lasting),
            each.remedy,
        ]
        for fault, each in found.items()
    ]
    return titled_table(titles, rows, paint)


def evidence_lines(found: Mapping[str, Finding]) -> list[str]:
    """What each drill has found, the reasons that the table cuts off, and the last log lines of a
    service that has exited."""
    lines = []
    for fault, each in found.items():
        if each.found or each.log or len(each.reason) > REASON_MAX:
            lines.append(f"  {fault}: {short(each.reason, 2 * LINE_MAX)}")
            lines += [f"    | {short(line, LINE_MAX)}" for line in log_excerpt(each.log, LOG_LINES)]
    return lines


def count_text(service: str, found: Mapping[str, Finding]) -> str:
    """The last line: `db: 1 found, 6 not found, 3 not tested (add fresh)`."""
    results = [each.found for each in found.values()]
    keys = ", ".join(dict.fromkeys(each.needs for each in found.values() if each.needs))
    counts = f"{results.count(True)} found, {results.count(False)} not found"
    return f"{service}: {counts}, {results.count(None)} not tested" + (
        f" (add {keys})" if keys else ""
    )


def cost_text(each: Finding, *, lasting: bool) -> str:
    """The cost for the users of the service, or why it was not tested.

    Args:
        lasting: outages, stale data and times without a leader count only after the fault.
    """
    if each.found is None:
        return short(each.reason, REASON_MAX)
    times = {"no leader": each.no_leader_ms, "stale": each.stale_ms}
    counts = {"lost": each.lost, "duplicated": each.doubled}
    outages = [
        "" if each.outage_ms is None else f"{format_measured(each.outage_ms)} outage",
        *(f"{name} {format_measured(length_ms)}" for name, length_ms in times.items() if length_ms),
    ]
    others = [
        "" if each.failed_share is None else f"{each.failed_share:.0%} failed",
        "" if each.p99_ms is None else f"p99 {format_measured(each.p99_ms)}",
        f"two leaders {format_measured(each.two_leaders_ms)}" if each.two_leaders_ms else "",
        *(f"{count} {name}" for name, count in counts.items() if count),
    ]
    if lasting and any(outages):
        others.append(f"after the fault: {', '.join(filter(None, outages))}")
    return ", ".join(filter(None, others if lasting else [*outages, *others])) or "none"
