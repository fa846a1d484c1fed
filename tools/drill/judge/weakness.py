"""Decides whether a ready-made drill has found its weakness in a service. Pure.

A *weakness* is a typical mistake of an etcd client (`library.weakness`). *Keys* are the entries of
a service's declaration that add checks, such as `probe`, `leads`, `writes` and `fresh`.

    found        something went wrong, whichever check shows it (`symptom`)
    no           nothing went wrong, and the service has the keys that would show it
    not tested   it lacks such a key, the fault had no effect, or the drill was inconclusive
"""

from __future__ import annotations

from math import ceil
from typing import Final

import msgspec
from msgspec.structs import replace

from conclave.tools.drill.judge.cause import busy_machine, exited_proxy
from conclave.tools.drill.judge.finding.origin import not_known, of_effect, of_fault
from conclave.tools.drill.judge.symptom import SWITCH, Effect, Observation, Symptom, Trial, symptoms
from conclave.tools.drill.library.weakness import (
    ALLOWED_MS,
    ANY_KEY,
    LEASE_MARGIN_MS,
    WEAKNESSES,
    Subject,
)
from conclave.tools.drill.report.document import DrillFinding, Injection, Outcome, Report
from conclave.tools.drill.report.gravity import is_grave, rank
from conclave.tools.scenario.plan.expected import TOLERANT_SIZE
from conclave.wording import format_measured

LEASE_MS_MAX: Final = 60_000.0
"""A drill waits for a longer lease only on request."""
STALL_MS: Final = 2_500.0
"""conclave's own client needs 1 s to leave a struck member. A much longer outage is etcd's."""
NEEDED_FOR: Final = {
    "fresh": "if it serves data from etcd",
    "writes": "if it stores its users' data in etcd",
    "leads": "if it holds a lock or elects a leader",
}
"""Which services can have a key."""


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one drill. A figure that is None was not measured."""

    found: bool | None = None
    """Whether the service has the weakness; None = not tested."""
    needs: str = ""
    """The key of the service that would test it."""
    undecided: bool = False
    """The drill was void or aborted."""
    outage_ms: float | None = None
    """The longest outage. If the weakness shows after the fault, it counts from the fault's end."""
    failed_share: float | None = None
    """Fraction of failed requests. Failures before the first fault do not count."""
    p99_ms: float | None = None
    """How long 99 % of the requests took at most while faults were active."""
    two_leaders_ms: float | None = None
    no_leader_ms: float | None = None
    stale_ms: float | None = None
    lost: int | None = None
    doubled: int | None = None
    reason: str = ""
    """What was found, or why it was not tested."""
    finding: DrillFinding | None = None
    """What was found, with its fault."""
    remedy: str = ""
    """The usual fix for what was found."""
    log: tuple[str, ...] = ()
    """The last log lines of a service that has exited."""
    report: str = ""
    """What `conclave drill report` takes."""


def not_testable(fault: str, subject: Subject, *, named: bool) -> Finding | None:
    """Return why a drill is not worth running; None = it is.

    Args:
        named: the user has asked for this drill.
    """
    weakness = WEAKNESSES[fault]
    missing = weakness.missing(subject.keys)
    if weakness.hands_over and not subject.lease_ms:
        return Finding(reason="it holds no lease")
    if fault == "restore" and not subject.snapshot:
        return Finding(reason="only the conclave engine can restore a running cluster")
    if missing and fault in ("leader-cut", "restore"):
        return _lacking(Finding(), missing, subject)
    if weakness.hands_over and subject.lease_ms > LEASE_MS_MAX and not named:
        return Finding(
            reason=f"its lease TTL is {subject.lease_ms / 1e3:g} s: use --faults {fault}"
        )
    if fault in ("kill", "pause", "isolate") and not subject.tolerates_one:
        return Finding(reason=f"it needs {TOLERANT_SIZE} members")
    if weakness.in_turn and len(subject.nodes) == 1:
        return Finding(reason="it needs another member")
    return None


def verdict(trial: Trial, report: Report) -> Finding:
    """Return the result of one drill: what it has found, as far as the service could show it."""
    if why := exited_proxy(report):
        return Finding(undecided=True, reason=why)
    seen, subject = Observation(trial, report), trial.subject
    weakness, result = seen.weakness, seen.result
    cost, wrong = _cost(seen), symptoms(seen)
    if any(each.certain for each in wrong):
        return _found(seen, cost, _with_own_remedy(wrong, weakness.remedy))
    if seen.faults and all(each.idle for each in seen.faults):
        return Finding(reason="the fault did not affect its traffic")
    if why := _inconclusive(report, has_symptoms=bool(wrong)):
        return Finding(undecided=True, reason=why, log=result.log)
    if wrong and (stall_ms := seen.stall_ms()) > STALL_MS:
        why = f"etcd itself was unavailable for {format_measured(stall_ms)}"
        busy = busy_machine(report.environment)
        return Finding(undecided=True, reason=f"{why}; {busy}" if busy else why)
    missing = weakness.missing(subject.keys)
    # Without replicas to compare, a service that gave its lock to another program looks down.
    handed_over = weakness.hands_over and not trial.lock_is_free
    if missing and (handed_over or not wrong):
        return _lacking(cost, missing, subject)
    if wrong:
        return _judge_symptoms(seen, cost, wrong)
    if result.silent_leader:
        return Finding(
            reason=f"'leads' of {result.silent_leader} timed out while another replica was leader"
        )
    if why := _without_effect(seen):
        return replace(cost, reason=why)
    if seen.fault == "isolate" and "fresh" not in subject.keys and _serves_without_leader(seen):
        reason = "its checks pass while etcd has no leader; it needs 'fresh'"
        return replace(cost, needs="fresh", reason=reason)
    shown = "fresh" in subject.keys or (not trial.blind and {"probe", "writes"} & {*subject.keys})
    if weakness.needs == ANY_KEY and not shown and (hidden := _hidden(cost, subject)):
        return hidden
    return replace(cost, found=False)


def with_finding(report: Report, trial: Trial) -> Report:
    """Return the report of a drill with a verdict that agrees with its finding. A violation stays
    the first reason, and so does a worse finding, or any failure beside "not tested"."""
    found, name = verdict(trial, report), trial.subject.service
    if found.found is False or (found.undecided and found.reason in report.reasons):
        return report
    if found.finding is None:
        reason = f"not tested: {found.reason}"
        if report.exit_code:
            return replace(report, reasons=(*report.reasons, reason))
        return replace(report, outcome="void", exit_code=int(Outcome.VOID), reasons=(reason,))
    weakness = replace(found.finding, text=f"{name} has a weakness: {found.finding.text}")
    services = tuple(
        replace(each, outcome="budget") if (each.name, each.outcome) == (name, "passed") else each
        for each in report.services
    )
    is_violated = report.exit_code == Outcome.VIOLATED
    # The weakness explains the findings of its kind, but it is no violation.
    worse = [
        each
        for each in report.findings
        if rank(each.kind) < rank(weakness.kind) or (is_violated and is_grave(each))
    ]
    findings = (*worse, weakness, *report.findings[len(worse) :])
    first = [each.text for each in (*worse, weakness)]
    reasons = tuple(dict.fromkeys([*first, *report.reasons]))
    report = replace(report, services=services, findings=findings, reasons=reasons)
    if is_violated:
        return report
    return replace(report, outcome="budget", exit_code=int(Outcome.BUDGET))


def _with_fault(seen: Observation, symptom: Symptom) -> DrillFinding:
    report, text = seen.report, symptom.text
    if symptom.cause is not None:
        return of_fault(report, "during", symptom.cause.number).finding(symptom.kind, text)
    if (effect := seen.worst_effect(symptom.kind)) is not None:
        length_ms = effect.length_ms(report.duration_ms)
        return of_effect(report, effect).finding(symptom.kind, text, length_ms)
    # A wrong write and an exit are violations, whose faults are known already.
    for each in report.findings:
        if each.kind == symptom.kind and each.injection is not None:
            return of_fault(report, "see", each.injection).finding(each.kind, text, each.size)
    return not_known(report).finding(symptom.kind, text)


def _found(seen: Observation, cost: Finding, symptom: Symptom) -> Finding:
    finding = _with_fault(seen, symptom)
    return replace(cost, found=True, reason=symptom.text, remedy=symptom.remedy, finding=finding)


def _with_own_remedy(wrong: list[Symptom], remedy: str) -> Symptom:
    """Return the first symptom. A wrong write must not hide the fix for the drill's own weakness,
    if the service shows that too."""
    first = wrong[0]
    if first.kind in ("lost", "duplicated") and remedy in {each.remedy for each in wrong[1:]}:
        return first._replace(remedy=f"{remedy}; {first.remedy}")
    return first


def _cost(seen: Observation) -> Finding:
    """Return the metrics, without a verdict."""
    result, writes = seen.result, seen.writes

    def longest_ms(kind: str, whole_ms: float | None) -> float | None:
        return seen.longest_ms(seen.spans(kind)) if seen.weakness.lasting and whole_ms else whole_ms

    return Finding(
        outage_ms=seen.longest_ms(result.outages) if result.probes else None,
        failed_share=result.failed_share,
        p99_ms=result.p99_ms,
        two_leaders_ms=result.two_leaders_max_ms,
        no_leader_ms=longest_ms("no-leader", result.no_leader_max_ms),
        stale_ms=longest_ms("stale", result.stale_max_ms),
        lost=len(writes.lost) if writes else None,
        doubled=len(writes.doubled) if writes else None,
        log=result.log,
    )


def _inconclusive(report: Report, *, has_symptoms: bool) -> str:
    """Return why a run proves nothing; "" = it does. A step that waited in vain for the service
    confirms its symptoms."""
    why = (*report.reasons, report.outcome)[0]
    if has_symptoms and report.exit_code == Outcome.ABORTED and why.startswith("wait service "):
        return ""
    failed_step = any(check.name == "exec" for check in report.checks)
    return why if failed_step or report.exit_code in (Outcome.VOID, Outcome.ABORTED) else ""


def _without_effect(seen: Observation) -> str:
    """Return which effect the faults should have had, and did not; "" = none. The steps themselves
    check the effects on the cluster."""
    result, faults = seen.result, seen.faults
    if not faults:
        return ""
    last = faults[-1]
    if seen.weakness.hands_over:
        if any(map(seen.renewed_leases, faults)):
            return "etcd elected a new leader during the fault, which renews all leases"
        if not seen.took_over(last):
            return "no other replica took over"
        return "" if seen.trial.expiries_ms else "none of its leases expired"
    if seen.fault == "compaction":
        effects: list[Effect] = [*result.outages, *seen.spans("stale")]
        behind = (e.began_ms < seen.end_ms(last) and seen.end_ms(e) > last.at_ms for e in effects)
        return "" if any(behind) else "it missed no update while disconnected"
    if seen.fault == "answer":
        met = (each.probe == "writes" and each.injection == last.number for each in result.phases)
        return "" if any(met) and not last.idle else "none of its writes lost its response"
    for fault in faults:
        if seen.weakness.in_turn and seen.subject.tolerates_one and _ends_too_soon(fault, seen):
            return (
                f"etcd had no leader for too much of '{fault.label}'; it needs a longer --allowed"
            )
    strikes = [each for each in faults if each.verb != "link"]  # links of clients ignore roles
    if strikes and seen.weakness.in_turn and seen.subject.voters and seen.subject.tolerates_one:
        followers = {n for each in strikes if seen.election_ms(each) is None for n in each.nodes}
        for node in seen.subject.nodes:
            if node not in followers:
                return f"no fault was injected into {node} as a follower"
    return ""


def _judge_symptoms(seen: Observation, cost: Finding, wrong: list[Symptom]) -> Finding:
    """Return a weakness, unless the best watcher would have had the same symptoms."""
    is_short_isolation = seen.fault == "isolate" and seen.subject.allowed_ms < ALLOWED_MS
    if is_short_isolation and all(each.remedy == SWITCH for each in wrong):
        reason = "etcd takes up to 5 s to tell a watch that it has no leader; it needs --allowed 5s"
        return replace(cost, reason=reason)
    busy = busy_machine(seen.report.environment)
    doubt = "; the machine was busy, so rerun this drill" if busy else ""
    return _found(seen, cost, wrong[0]._replace(text=wrong[0].text + doubt))


def _ends_too_soon(fault: Injection, seen: Observation) -> bool:
    """Return whether an election has left so little of a fault that a weakness may be hidden: the
    service had not recovered when the fault ended, and its allowed outage was not over."""
    since_ms, ended_ms = seen.with_leader_since_ms(fault), seen.end_ms(fault)
    if not ended_ms - since_ms <= seen.subject.allowed_ms < ended_ms - fault.at_ms:
        return False
    effects: list[Effect] = [*seen.result.outages, *seen.spans("stale")]
    return any(each.began_ms <= since_ms and seen.end_ms(each) >= ended_ms for each in effects)


def _serves_without_leader(seen: Observation) -> bool:
    """Return whether no request noticed an election, as with serializable reads. Such requests
    succeed at an isolated member too."""
    noticed = [
        each.failed or each.p99_ms > election_ms / 2
        for each in seen.result.phases
        if each.phase == "during" and (election_ms := seen.leaderless_ms.get(each.injection))
    ]
    return bool(noticed) and not any(noticed) and not seen.subject.elects


def _hidden(cost: Finding, subject: Subject) -> Finding | None:
    """Return why a weakness may be hidden in a service whose checks do not ask etcd; None = `leads`
    would have shown it. A leader needs no member until its lease expires."""
    if not (subject.elects and subject.lease_ms):
        key = "replicas" if "leads" in subject.keys and subject.lease_ms else "fresh"
        reason = f"its checks pass without etcd; it needs '{key}', or a probe that queries etcd"
        return replace(cost, needs=key, reason=reason)
    if subject.outlasts_lease:
        return None
    needed_ms = subject.lease_ms + LEASE_MARGIN_MS
    allowed_s = ceil(needed_ms * subject.allowed_ms / subject.fault.for_ms / 1e3)
    lease = f"its lease of {subject.lease_ms / 1e3:g} s"
    return replace(cost, reason=f"{lease} outlasts the fault; it needs --allowed {allowed_s}s")


def _lacking(cost: Finding, key: str, subject: Subject) -> Finding:
    """Return the result for a service without a key. Its other keys show what kind of service it
    is: one that only leads has no data to declare."""
    if key in ("fresh", "writes") and {*subject.keys} <= {"leads", "replicas"}:
        return replace(cost, reason="it has only a leader check, and no data checks")
    reason = ", ".join(filter(None, [f"it needs '{key}'", NEEDED_FOR.get(key)]))
    return replace(cost, needs=key, reason=reason)
