"""The revision check: one order of all writes explains all answers. It trusts the revisions.

It takes O(n log n) if all outcomes are known. The rules:

    unique revision     no two writes have the same revision
    explained revision  each revision has a write that was acknowledged or may have taken effect, or
                        a lease that ended; so a failed write never has an effect
    state at revision   each answer (read, compare, prev_kv, count) shows the state at its revision
    real-time order     no answer is older than what a client was shown before the request
    compaction          compacted revisions are refused, and no others

Serializable reads, keep-alives and time-to-live requests may be old, but never from the future. The
linearizability check is independent, and does not trust revisions.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct

from conclave.tools.check.evidence import Evidence
from conclave.tools.check.history import (
    COMPACTED,
    Compact,
    CompactResponse,
    History,
    Operation,
    Range,
    TxnOperationResponse,
)
from conclave.tools.check.model import changes_anything, may_be_old
from conclave.tools.check.sighting import Sightings, describe_sighting
from conclave.tools.check.text import describe_operation
from conclave.tools.check.timeline import STEPS_MAX, Contradiction, Exhausted, Timeline, reconstruct
from conclave.tools.check.verdict import Finding, Verdict, judge

CHECK = "revision"


class RevisionReport(Struct, frozen=True):
    """The verdict, and the order of writes for other checks; None = no order found.

    If no order agrees with watches and leases, the order ignores them, so that their own checks can
    name the violation.
    """

    verdict: Verdict
    timeline: Timeline | None


def check_revisions(history: History, *, steps_max: int = STEPS_MAX) -> RevisionReport:
    """Check a history by its revisions."""
    evidence = Evidence(history)
    findings = [
        *_check_baseline(history),
        *evidence.clashes,
        *_check_real_time(history, evidence.sightings),
        *_check_compactions(history),
    ]
    order = reconstruct(evidence, timely=True, watched=True, steps_max=steps_max)
    match order:
        case Contradiction():
            findings.append(order.finding)
            return RevisionReport(judge(CHECK, findings), _search_relaxed(evidence, steps_max))
        case Exhausted():
            # A valid order may exist. With one from `_search_relaxed`, the checks of watches and
            # leases could report false violations.
            undecided = f"no order of writes found in {order.steps} steps"
            return RevisionReport(judge(CHECK, findings, undecided), None)
        case Timeline():
            return RevisionReport(judge(CHECK, findings), order)


def _search_relaxed(evidence: Evidence, steps_max: int) -> Timeline | None:
    """Search without the promised times of leases first, then also without the watches."""
    for watched in (True, False):
        order = reconstruct(evidence, timely=False, watched=watched, steps_max=steps_max)
        if isinstance(order, Timeline):
            return order
    return None


def _check_baseline(history: History) -> Iterator[Finding]:
    lowest = history.baseline.revision
    for operation in history.operations:
        if history.baseline.shared and may_be_old(operation.request):
            continue  # a lagging member may lack other programs' writes from before the baseline
        if operation.response is not None and operation.response.revision < lowest:
            text = f"the store started at revision {lowest}; {describe_operation(operation)}"
            yield Finding("revision below the first", text, (operation.id,))


def _check_real_time(history: History, sightings: Sightings) -> Iterator[Finding]:
    for operation in history.operations:
        response = operation.response
        before = sightings.highest_before(operation.start_ns)
        if response is None or before is None or may_be_old(operation.request):
            continue
        writes = isinstance(response, TxnOperationResponse) and changes_anything(response)
        if response.revision >= before.revision + writes:
            continue
        text = (
            f"revision {before.revision} was already observed by {describe_sighting(before)}; "
            f"then {describe_operation(operation)}"
        )
        ids = [operation.id]
        if isinstance(before.source, Operation):
            ids.insert(0, before.source.id)
        yield Finding("real-time order", text, tuple(ids))


def _check_compactions(history: History) -> Iterator[Finding]:
    shared = history.baseline.shared
    asked = [
        each
        for each in history.operations
        if isinstance(each.request, Compact) and each.outcome != "failed"
    ]
    for operation in history.operations:
        match operation.request:
            case Range(revision=revision) if revision and operation.error == COMPACTED:
                if not shared and not any(
                    _compacted_revision(each) > revision and not _begins_after(each, operation)
                    for each in asked
                ):
                    text = f"no client had compacted this revision; {describe_operation(operation)}"
                    yield Finding("refused without compaction", text, (operation.id,))
            case Range(revision=revision, serializable=False) if revision and operation.response:
                yield from _answered_late(operation, revision, asked)
            case Compact(revision=revision) if operation.response:
                yield from _answered_late(operation, revision, asked, again=True)


def _answered_late(
    operation: Operation, revision: int, asked: list[Operation], *, again: bool = False
) -> Iterator[Finding]:
    for compact in asked:
        limit = _compacted_revision(compact) + again
        done = isinstance(compact.response, CompactResponse) and _begins_after(operation, compact)
        if done and revision < limit:
            text = f"{describe_operation(compact)}; then {describe_operation(operation)}"
            yield Finding("answered though compacted", text, (compact.id, operation.id))
            return


def _compacted_revision(operation: Operation) -> int:
    return operation.request.revision if isinstance(operation.request, Compact) else 0


def _begins_after(late: Operation, early: Operation) -> bool:
    return early.end_ns is not None and late.start_ns > early.end_ns
