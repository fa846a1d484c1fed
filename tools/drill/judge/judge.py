"""Gives the verdict on a run. The worst outcome wins. Pure.

    violated   a check found a broken guarantee of etcd, or a failure of a user's service or command
    void       the run shows nothing: too little traffic, a check that could not decide, a figure of
               the budget that could not be measured, no state at the end, or a proxy that exited
    aborted    a step failed, the run was interrupted, or a target is not as it was found
    budget     the run exceeded its budget, the drill's limits on outages and latency
    passed     none of these

A *target* is an etcd that others run. With a target, or after a refused step, aborted wins over
void. An exceeded budget becomes void if the cluster might have kept it on a machine that is less
busy. Two leaders never do. A run that would pass is void if it has tested nothing, or could not
check one of its limits.

The first reason is the headline: the worst finding (`report.gravity`), or why the run is void or
aborted. A violation and two leaders come before that too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence, Set
from functools import partial
from typing import Final, NamedTuple, TypeVar

from msgspec.structs import replace

from conclave.tools.check import Bounds, History, Result, Verdict
from conclave.tools.check.agreement import CHECK as AGREEMENT
from conclave.tools.check.linearizability import CONFIGURATIONS_MAX
from conclave.tools.drill.judge.budget import budget_lines, service_budget_lines
from conclave.tools.drill.judge.cause import (
    busy_machine,
    exited_proxy,
    killed_nodes,
    node_cannot_run,
    replaced_data,
    slowdown,
    stalled_disks,
)
from conclave.tools.drill.judge.disaster.cost import Disasters
from conclave.tools.drill.judge.disaster.epoch import check_epochs
from conclave.tools.drill.judge.disaster.kept import check_kept
from conclave.tools.drill.judge.failover import failovers_of
from conclave.tools.drill.judge.final_state import count_operations
from conclave.tools.drill.judge.finding.limit import exceeded_limits
from conclave.tools.drill.judge.finding.violation import COMMAND, violations
from conclave.tools.drill.judge.lateness import Lateness, lateness_of
from conclave.tools.drill.judge.leader_loss import (
    REMOVING,
    Event,
    leader_losses,
    times_without_leader,
    unexplained_elections,
)
from conclave.tools.drill.judge.measure import (
    STALL_MS,
    load_of,
    phases,
    probe_lateness_ms,
    samples_of,
    slices_of,
    stall_of,
    uncounted_ms,
    windows_of,
)
from conclave.tools.drill.judge.resolve_unknown import compaction_gap
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.service import service_results, writes_check
from conclave.tools.drill.judge.untested import (
    is_command_tested,
    untested_reasons,
    untested_warnings,
)
from conclave.tools.drill.judge.weakness import with_finding
from conclave.tools.drill.report.coverage import measures_outages
from conclave.tools.drill.report.document import (
    UNKNOWN,
    BudgetLine,
    CheckResult,
    Election,
    Injection,
    Outcome,
    PowerLoss,
    Report,
)
from conclave.tools.drill.report.figures import longest_gap
from conclave.tools.drill.report.gravity import is_grave, worst_first
from conclave.tools.scenario.plan.drill import Budget
from conclave.tools.scenario.plan.service import ServiceBudget
from conclave.wording import format_measured, same_decimals

STEPS_MAX: Final = 20_000
"""Search steps in addition to one for each revision. Only writes without a known outcome need
them."""
INTERRUPTED: Final = "interrupted"
"""The reason of a run that the user interrupted."""
FINDINGS_MAX: Final = 20
"""Findings shown for each check."""
SomeBudget = TypeVar("SomeBudget", Budget, ServiceBudget)


class Reason(NamedTuple):
    """One reason why a run did not pass."""

    outcome: Outcome
    text: str


def judge_run(run: Run, history: History) -> Report:
    """Measure and check a run, and return its report with a verdict."""
    history = replace(history, clock_rates=run.clock_rates)
    disasters = Disasters(
        history,
        run.recording,
        run.rollbacks,
        run.acting,
        run.events,
        run.endpoints,
        run.services,
    )
    run, epochs = replace(run, services=tuple(disasters.services)), disasters.epochs
    lateness = _lateness(run, history)
    report = measure_run(run, history, lateness)
    if run.rollbacks:
        report = replace(report, operations=disasters.operations())
    report = replace(report, disasters=disasters.measure(report.services, lateness))
    gap = max(compaction_gap(each.history) for each in epochs)
    verdicts = list(check_epochs(epochs, bounds_for(history)))
    kept = list(check_kept(epochs, disasters.losses))
    report = replace(
        report,
        checks=(
            *(_unchecked(run, history, each) or _check_result(each, gap) for each in verdicts),
            *(_check_result(each, "") for each in kept),
            *(_unless_disturbed(check, report) for check in _user_checks(run, report)),
        ),
        budget=_all_budget_lines(run, report),
    )
    exceeded = {line.name.partition(".")[0] for line in report.budget if line.exceeded}
    report = replace(
        report,
        services=tuple(
            replace(each, outcome="budget")
            if each.outcome == "passed" and each.name in exceeded
            else each
            for each in report.services
        ),
    )
    broken = list(violations(run, report, epochs, [*verdicts, *kept]))
    report = replace(report, findings=tuple(worst_first([*broken, *exceeded_limits(report)])))
    aborted = [Reason(Outcome.ABORTED, run.aborted)] if run.aborted else []
    if run.command_exit_code and run.command_interrupted and run.aborted != INTERRUPTED:
        aborted.append(Reason(Outcome.ABORTED, INTERRUPTED))
    # The members of a target do not depend on the speed of this machine.
    certain = run.refused or run.target is not None
    left = [
        Reason(Outcome.ABORTED, f"the target was not restored to its initial state: {text}")
        for text in (run.target.troubles if run.target else ())
    ]
    grave = Outcome.VIOLATED if broken else Outcome.ABORTED if aborted or left else Outcome.BUDGET
    reasons = [
        *(Reason(grave, each.text) for each in report.findings if is_grave(each)),
        *(aborted if certain else ()),
        *left,
        *_void_reasons(run, report),
        *(() if certain else aborted),
        *(Reason(Outcome.BUDGET, each.text) for each in report.findings if not is_grave(each)),
    ]
    reasons = _with_cause(run, report, reasons)
    reasons += _unobserved_faults(run, lateness, report.duration_ms)
    is_complete = not (run.void or run.aborted or run.exec_failed)
    if is_complete:
        reasons += [Reason(Outcome.VOID, why) for why in untested_reasons(run)]
    warnings = (*untested_warnings(run), *report.warnings, *_early_outage(run, report))
    report = replace(report, warnings=warnings)
    if is_complete:  # last, because another limit that was exceeded is a result
        unchecked = (line for line in report.budget if line.note)
        reasons += [
            Reason(Outcome.VOID, f"{it.name} was not checked: {it.note}") for it in unchecked
        ]
    if (failure := _command_failure(run)) and not is_command_tested(run):
        reasons.append(Reason(Outcome.VOID, f"{COMMAND}: {failure}"))
    outcome = reasons[0].outcome if reasons else Outcome.PASSED
    report = replace(
        report,
        outcome=outcome.name.lower(),
        exit_code=int(outcome),
        reasons=tuple(reason.text for reason in reasons),
    )
    return report if run.trial is None else with_finding(report, run.trial)


def bounds_for(history: History) -> Bounds:
    """Return search limits that suffice for one pass over the history.

    A history of 100,000 operations takes about half a minute.
    """
    configurations_max = max(CONFIGURATIONS_MAX, 4 * len(history.operations))
    return Bounds(steps_max=STEPS_MAX, configurations_max=configurations_max)


def _lateness(run: Run, history: History) -> Lateness:
    return lateness_of(history.operations, run.recording.began_ns, times_without_leader(run.events))


def measure_run(run: Run, history: History, lateness: Lateness | None = None) -> Report:
    """Return a report with all figures and no verdict."""
    recording = run.recording
    ended_ms = recording.at_ms(recording.ended_ns)
    samples = samples_of(history.operations, recording.began_ns, recording.ended_ns)
    first_ms = phases(run.acting, ended_ms).get("before", (0.0, 0.0))[1]
    stall_ms = stall_of(samples, first_ms)
    services = {name for each in run.services for name in (each.name, *each.replicas)}
    on_cluster = [each for each in run.acting if not _spares_cluster(each, services, run.events)]
    losses = leader_losses(on_cluster, run.events)
    # `stall_ms` is the latency that counts as an outage, derived from the p99 before the first
    # fault. While there is no leader, the limit is derived from the median (0.5) instead.
    leaderless_ms = stall_of(samples, first_ms, 0.5)
    if lateness is None:
        lateness = _lateness(run, history)
    windows = windows_of(samples, on_cluster, ended_ms, stall_ms, losses, leaderless_ms, lateness)
    unexplained = unexplained_elections(run.events, losses, ended_ms)
    faults = {each.number: each for each in on_cluster if each.harmful}
    slow = [each for each in samples if each.took_ms > STALL_MS]
    uncounted = partial(uncounted_ms, slow, stall_ms=stall_ms, lateness=lateness)
    failovers = failovers_of(samples, windows, on_cluster, run.events, ended_ms, losses, lateness)
    report = Report(
        name=run.name,
        title=run.title,
        outcome="",
        exit_code=int(Outcome.VOID),
        seed=run.seed,
        engine=run.engine,
        leader_loss=run.leader_loss,
        nodes=run.nodes,
        endpoints=run.endpoints,
        before=run.before,
        warnings=(*_warnings(run.injections), *map(_election_warning, unexplained)),
        began=run.began,
        duration_ms=ended_ms,
        environment={
            **run.environment,
            "load_peak": round(recording.busiest, 1),
            "probe_late_p99_ms": probe_lateness_ms(samples),
        },
        plan=run.plan,
        script=run.script,
        command_exited_ms=run.command_exited_ms,
        steady_ms=run.steady_ms,
        probe_interval_ms=recording.interval_ms,
        stall_ms=stall_ms,
        uncounted_ms=uncounted(list(faults.values())),
        injections=run.injections,
        failovers=tuple(
            replace(each, uncounted_ms=uncounted([faults[each.injection]])) for each in failovers
        ),
        unexplained_elections=unexplained,
        windows=tuple(windows),
        operations=count_operations(history),
        load=tuple(load_of(samples, run.acting, ended_ms, lateness)),
        slices=tuple(slices_of(samples, ended_ms)),
        events=run.events,
        logs=run.logs,
        target=run.target,
        services=tuple(service_results(run.services, run.events, run.acting, ended_ms)),
        power_losses=tuple(_power_losses(run)),
    )
    longest_ms = report.unavailable_max_ms if measures_outages(report) else None
    return replace(report, longest_outage_ms=longest_ms)


def _power_losses(run: Run) -> Iterator[PowerLoss]:
    steps = {each.request: each.number for each in run.injections if each.harmful and each.request}
    for event in (each for each in run.events if each["type"] == "node.power_lost"):
        number = steps.get(event.get("request", ""))
        yield PowerLoss(injection=number, node=event["node"], dropped_bytes=event["bytes"])


def _early_outage(run: Run, report: Report) -> Iterator[str]:
    """Yield an outage before the first step that would have exceeded the budget. The run may pass,
    because the cluster has since been steady."""
    gap, limit_ms = longest_gap(report, judged=False), run.budget.unavailable_max_ms
    if gap is not None and limit_ms is not None and gap.length_ms > limit_ms:
        yield f"the cluster had an outage of {format_measured(gap.length_ms)} before it was steady"


def _spares_cluster(step: Injection, services: Set[str], events: Sequence[Event]) -> bool:
    """Return whether a step acts only on services and their links. It cannot affect the load."""
    targets = [
        event.get("target", "").split(":")
        for event in events
        if event["type"] == "fault.set" and event.get("request") == step.request
    ]
    on_their_links = bool(targets) and not any(map(services.isdisjoint, targets))
    return on_their_links or (bool(step.nodes) and {*step.nodes} <= services)


def _warnings(injections: Sequence[Injection]) -> Iterator[str]:
    """Yield the faults that did less than their step says.

    A partition "left ways open" if services on different sides can still reach each other.
    """
    for number, fault in enumerate((each for each in injections if each.harmful), 1):
        if fault.warning:
            yield f"fault {number} did not block all traffic: {fault.warning}"
        if fault.idle and fault.between_members:
            yield f"fault {number} was active, but no messages crossed its links: {fault.label}"
        elif fault.idle:
            yield f"fault {number} had no effect: {fault.label}"


def _unobserved_faults(run: Run, lateness: Lateness, ended_ms: float) -> Iterator[Reason]:
    """Yield the faults that the probe has missed. If a fault ends a process, the supervisor's
    events show its outage. The effect of any other shows only in requests."""
    limit_ms = run.budget.unavailable_max_ms or ended_ms
    for fault in (each for each in run.acting if each.harmful and each.verb not in REMOVING):
        if lateness.hides(fault.at_ms, fault.ended_ms or ended_ms, limit_ms):
            yield Reason(Outcome.VOID, f"the drill's own clients did not run during {fault.label}")


def _election_warning(election: Election) -> str:
    return (
        f"unexplained election at {election.at_ms / 1e3:.1f} s: {election.node} won term "
        f"{election.term}, and no fault of the drill caused that"
    )


def _all_budget_lines(run: Run, report: Report, slower: float = 1.0) -> tuple[BudgetLine, ...]:
    """Compare the run with all of its limits, each multiplied by `slower`."""
    services = (replace(each, budget=_scaled_budget(each.budget, slower)) for each in run.services)
    of_services = service_budget_lines(services, report)
    if exited_proxy(report):
        of_services = (replace(line, found=UNKNOWN, value=None, kept=False) for line in of_services)
    return (*budget_lines(_scaled_budget(run.budget, slower), report), *of_services)


def _scaled_budget(budget: SomeBudget, slower: float) -> SomeBudget:
    limits = {name: getattr(budget, name) for name in budget.__struct_fields__}
    # The limit for two leaders is not scaled: a busy machine does not cause a second leader.
    # Nor does it acknowledge more writes.
    scaled = {
        name: limit and limit * slower
        for name, limit in limits.items()
        if name not in ("two_leaders_max_ms", "given_up_writes_max")
    }
    return replace(budget, **scaled)


def _user_checks(run: Run, report: Report) -> Iterator[CheckResult]:
    """Yield whether the user's services survived, and a command that failed."""
    for recorded, service in zip(run.services, report.services, strict=True):
        yield from writes_check(recorded, service)
        lost = service.outcome in ("died", "down")
        yield CheckResult(
            name=f"service {service.name}",
            result="violated" if lost else "unchecked" if run.void else "ok",
            findings=(service.reason,) if lost else (),
            note="no step was executed" if run.void and not lost else "",
        )
    if run.exec_failed:
        yield CheckResult(name="exec", result="violated", findings=(run.exec_failed,))
    if (failure := _command_failure(run)) and is_command_tested(run):
        yield CheckResult(name=COMMAND, result="violated", findings=(failure,))


def _command_failure(run: Run) -> str:
    """Return how the command of `conclave run` has failed; "" = it has not, or was interrupted."""
    if not run.command_exit_code or run.command_interrupted or run.aborted == INTERRUPTED:
        return ""
    return f"it failed with exit code {run.command_exit_code}"


def _unless_disturbed(check: CheckResult, report: Report) -> CheckResult:
    """A service or a command is not to blame for what followed an exit of the proxy."""
    why = exited_proxy(report)
    return CheckResult(name=check.name, result="unknown", note=why) if why else check


def _unchecked(run: Run, history: History, verdict: Verdict) -> CheckResult | None:
    """Return "unchecked" for an agreement that was not shown by the hashes of all members."""
    if verdict.check != AGREEMENT or verdict.result != Result.OK:
        return None
    removed = sum(event["type"] == "member.removed" for event in run.events)
    asked = run.recording.endpoints - removed
    comparable = Counter((each.revision, each.compact_revision) for each in history.hashes)
    compared = max(comparable.values(), default=0)
    if compared >= asked:
        return None
    why = run.recording.note or "they are compacted to different revisions"
    note = f"{compared} of {asked} members returned a comparable hash: {why}"
    return CheckResult(name=verdict.check, result="unchecked", note=note)


def _check_result(verdict: Verdict, gap: str) -> CheckResult:
    """Convert a verdict. If a part of the run was not seen (`gap`), a violation becomes
    "unknown"."""
    if gap and verdict.result == Result.VIOLATED:
        return CheckResult(name=verdict.check, result=Result.UNKNOWN.value, note=gap)
    findings = [f"{finding.rule}: {finding.text}" for finding in verdict.findings[:FINDINGS_MAX]]
    if len(verdict.findings) > FINDINGS_MAX:
        findings.append(f"and {len(verdict.findings) - FINDINGS_MAX} more")
    return CheckResult(
        name=verdict.check,
        result=verdict.result.value,
        findings=tuple(findings),
        note=verdict.note,
    )


def _with_cause(run: Run, report: Report, reasons: Sequence[Reason]) -> list[Reason]:
    """Add a known cause to the reasons. It comes first only if it makes the run void."""
    worst = reasons[0].outcome if reasons else Outcome.PASSED
    # A cause outside of the cluster: a busy machine, or another program that killed nodes.
    outside = busy_machine(report.environment) or killed_nodes(report.events)
    stalled = stalled_disks(report.events, report.windows)
    if worst is Outcome.VIOLATED and (replaced := replaced_data(report.events, len(run.rollbacks))):
        return [reasons[0], Reason(worst, replaced), *reasons[1:]]
    if outside and _lacks_answers(run, report, worst):
        cause = Reason(worst, outside)
        return [cause, *reasons] if worst is Outcome.VOID else [*reasons, cause]
    if worst is Outcome.ABORTED:
        explained = run.refused or run.aborted == INTERRUPTED or node_cannot_run(report.events)
        if not explained and run.target is None and (outside or stalled):
            return [*reasons, Reason(worst, outside or stalled)]
    if worst is Outcome.BUDGET and outside and _within_scaled_budget(run, report):
        return [Reason(Outcome.VOID, outside), *reasons]
    if worst is Outcome.BUDGET and stalled:
        return [reasons[0], Reason(worst, stalled), *reasons[1:]]
    return list(reasons)


def _lacks_answers(run: Run, report: Report, worst: Outcome) -> bool:
    """Return whether late answers alone led to the outcome: clients were served slowly or not at
    all at the end, or each violation is a service that runs but does not answer."""
    if worst is Outcome.VIOLATED:
        silent = sum(service.outcome == "down" for service in report.services)
        return silent == sum(map(is_grave, report.findings))
    late = run.slow if run.void else _rate_before(report) < run.steady.operations_min
    return worst is Outcome.VOID and (late or not run.recording.settled)


def _within_scaled_budget(run: Run, report: Report) -> bool:
    """Return whether the cluster might have kept its budget on a machine that is not busy.

    With n running processes for each processor, everything may take n times as long.
    """
    if any(map(is_grave, report.findings)):
        return False
    slower = slowdown(report.environment)
    return killed_nodes(report.events) != "" or all(
        not line.exceeded for line in _all_budget_lines(run, report, slower)
    )


def _void_reasons(run: Run, report: Report) -> Iterator[Reason]:
    if why := exited_proxy(report):
        return iter([Reason(Outcome.VOID, why)])
    texts = [run.void] if run.void else []
    rate, needed = _rate_before(report), run.steady.operations_min
    when = " before the first fault" if any(each.took_effect for each in run.injections) else ""
    if rate < needed and not run.void:
        found, least = same_decimals(rate, needed, 0)
        texts.append(
            f"too little traffic{when}: {found} operations per second were "
            f"acknowledged, but {least} are needed"
        )
    if not run.recording.settled:
        texts.append(f"the final state is not known: {run.recording.note}")
    texts += [f"{each.name}: {each.note}" for each in report.checks if each.result == "unknown"]
    texts += [
        f"{line.name}: {UNKNOWN}"
        for line in report.budget
        if line.found == UNKNOWN and not line.note
    ]
    return (Reason(Outcome.VOID, text) for text in texts)


def _rate_before(report: Report) -> float:
    """Return the acknowledged operations per second before the first fault."""
    return sum(figures.rate for figures in report.load if figures.phase == "before")
