"""Decides whether a ready-made drill has found its weakness in a service. Pure.

A *weakness* is a typical mistake of an etcd client (`library.weakness`). *Keys* are the entries of
a service's declaration that add checks, such as `probe`, `leads`, `writes` and `fresh`.

    found        something went wrong, whichever check shows it
    no           nothing went wrong, and the service has the keys that would show it
    not tested   it lacks such a key, the fault did not reach it, or the drill could not be judged
"""

from __future__ import annotations

from collections.abc import Iterable
from math import ceil, inf
from typing import Final

import msgspec

from conclave.tools.drill.judge.budget import TWO_LEADERS_MS
from conclave.tools.drill.library.weakness import (
    ALLOWED_MS,
    ANY_KEY,
    LEASE_MARGIN_MS,
    WEAKNESSES,
    Subject,
)
from conclave.tools.drill.report.document import (
    Outcome,
    Report,
    ServiceOutage,
    ServiceResult,
    ServiceSpan,
)

FAILED_MAX: Final = 0.1
"""Allowed share of failed requests. A client that keeps asking a hung member of three fails a
third of them."""
WAIT_MAX: Final = 0.6
"""How long 99 % of the requests may take, as a share of the allowed outage. It is longer than an
election, and shorter than a round trip under the fault `slow` (0.4 in each direction)."""
HAND_OVERS: Final = frozenset({"lease", "leader-cut"})
"""Faults after which a correct replica steps down."""
LEASE_MS_MAX: Final = 60_000.0
"""A drill waits for a longer lease only on request."""
ISOLATE_NODES_MIN: Final = 3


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
    """Share of failed requests in the whole drill."""
    p99_ms: float | None = None
    """How long 99 % of the requests took at most while faults were active."""
    two_leaders_ms: float | None = None
    no_leader_ms: float | None = None
    stale_ms: float | None = None
    lost: int | None = None
    doubled: int | None = None
    reason: str = ""
    """Why it was not tested, or how the service died."""
    report: str = ""
    """What `conclave drill report` takes."""


def not_testable(fault: str, subject: Subject, *, named: bool) -> Finding | None:
    """Return why a drill is not worth running; None = it is.

    Args:
        named: the user has asked for this drill.
    """
    missing = WEAKNESSES[fault].missing(subject.keys)
    if missing and fault in ("leader-cut", "restore"):
        return Finding(needs=missing, reason=f"it needs '{missing}'")
    if fault in HAND_OVERS and not subject.lease_ms:
        return Finding(reason="it holds no lease")
    if fault in HAND_OVERS and subject.lease_ms > LEASE_MS_MAX and not named:
        return Finding(reason=f"a lease lasts {subject.lease_ms / 1e3:g} s: --faults {fault}")
    if fault == "restore" and not subject.snapshot:
        return Finding(reason="a real etcd cannot be restored while it runs")
    if fault == "isolate" and len(subject.nodes) < ISOLATE_NODES_MIN:
        return Finding(reason=f"it needs {ISOLATE_NODES_MIN} members")
    return None


def verdict(
    fault: str, subject: Subject, report: Report, *, lock_is_free: bool = False, blind: bool = False
) -> Finding:
    """Return the result of one drill: what it has found, as far as the service could show it.

    Args:
        lock_is_free: after the drill, no key had a lease.
        blind: the service answers its probes and writes without etcd.
    """
    weakness, keys = WEAKNESSES[fault], subject.keys
    elects = "leads" in keys and "replicas" in keys
    # A replica that has stepped down waits until its own old lease has ended.
    grace_ms = subject.lease_ms if "leads" in keys and weakness.lasting else 0.0
    found = finding(
        report,
        subject.service,
        lasting=weakness.lasting,
        allowed_ms=subject.allowed_ms,
        grace_ms=grace_ms,
        keeps_writes=fault != "restore",
    )
    (result,) = (each for each in report.services if each.name == subject.service)
    # Without replicas to compare, a service that gave its lock to another program looks down.
    handed_over = fault in HAND_OVERS and not (elects or lock_is_free or result.outcome == "died")
    missing = weakness.missing(keys)
    if missing and not found.undecided and (handed_over or not found.found):
        return msgspec.structs.replace(
            found, found=None, needs=missing, reason=f"it needs '{missing}'"
        )
    if found.found is not False:
        return found
    leaders = {name for each in result.spans if each.kind == "leader" for name in each.replicas}
    struck = {name for each in report.injections if each.harmful for name in each.nodes}
    if fault in HAND_OVERS and leaders <= struck:
        return msgspec.structs.replace(found, found=None, reason="no other replica took over")
    shown = "fresh" in keys or (not blind and {"probe", "writes"} & {*keys})
    if weakness.needs == ANY_KEY and not shown and (why := _unseen(fault, subject, report, result)):
        return msgspec.structs.replace(found, found=None, needs="fresh", reason=why)
    return found


def _unseen(fault: str, subject: Subject, report: Report, result: ServiceResult) -> str:
    """Return why a weakness may be hidden in a service whose checks do not ask etcd; "" = `leads`
    would have shown it. A leader needs no member until its lease ends."""
    if not ({"leads", "replicas"} <= {*subject.keys} and subject.lease_ms):
        return "its checks are answered without etcd; it needs 'fresh', or a probe that asks etcd"
    if subject.lease_ms + LEASE_MARGIN_MS > subject.fault.for_ms:
        allowed_s = ceil(
            (subject.lease_ms + LEASE_MARGIN_MS) * subject.allowed_ms / subject.fault.for_ms / 1e3
        )
        lease = f"its lease of {subject.lease_ms / 1e3:g} s"
        return f"{lease} hides so short a fault; it needs 'fresh', or --allowed {allowed_s}s"
    ends_ms = [each.ended_ms for each in report.injections if each.harmful and each.ended_ms]
    gaps = (each for each in result.spans if each.kind == "no-leader")
    waited = any(
        gap.began_ms < end_ms < (gap.ended_ms or inf) for gap in gaps for end_ms in ends_ms
    )
    if waited and not WEAKNESSES[fault].lasting:
        return "no replica led again before a fault had ended; it needs 'fresh'"
    return ""


def finding(
    report: Report,
    service: str,
    *,
    lasting: bool,
    allowed_ms: float = ALLOWED_MS,
    grace_ms: float = 0.0,
    keeps_writes: bool = True,
) -> Finding:
    """Return what a drill has seen.

    Args:
        lasting: the weakness shows after the fault.
        grace_ms: the service may be without a leader for this much longer.
        keeps_writes: the fault itself takes no write back.
    """
    (result,) = (each for each in report.services if each.name == service)
    faults = [each for each in report.injections if each.harmful]
    steps = faults or report.injections  # a restore is made by commands
    since_ms = max((each.ended_ms or 0.0 for each in steps), default=0.0) if lasting else 0.0

    def longest_ms(kind: str, whole_ms: float | None) -> float | None:
        spans = (each for each in result.spans if each.kind == kind)
        return (
            _longest_ms(spans, since_ms, report.duration_ms) if lasting and whole_ms else whole_ms
        )

    writes = result.writes if keeps_writes else None
    seen = Finding(
        outage_ms=_longest_ms(result.outages, since_ms, report.duration_ms)
        if result.probes
        else None,
        failed_share=result.failed_share,
        p99_ms=result.p99_ms,
        two_leaders_ms=result.two_leaders_max_ms,
        no_leader_ms=longest_ms("no-leader", result.no_leader_max_ms),
        stale_ms=longest_ms("stale", result.stale_max_ms),
        lost=len(writes.lost) if writes else None,
        doubled=len(writes.doubled) if writes else None,
        reason=result.reason,
    )
    # These are weaknesses even if the machine was busy or the run was void.
    if seen.lost or seen.doubled or (seen.two_leaders_ms or 0.0) > TWO_LEADERS_MS:
        return msgspec.structs.replace(seen, found=True)
    if faults and all(each.idle for each in faults):
        return Finding(reason="the fault impaired nothing")
    failed_step = any(check.name == "exec" for check in report.checks)
    if failed_step or report.exit_code in (Outcome.VOID, Outcome.ABORTED):
        return Finding(undecided=True, reason=(*report.reasons, report.outcome)[0])
    unserved_ms = max(seen.outage_ms or 0.0, (seen.no_leader_ms or 0.0) if result.replicas else 0.0)
    costly = (seen.failed_share or 0.0) > FAILED_MAX or (seen.p99_ms or 0.0) > WAIT_MAX * allowed_ms
    found = (
        result.outcome in ("died", "down")
        or unserved_ms > allowed_ms + grace_ms
        or (seen.stale_ms or 0.0) > allowed_ms
        or (costly and not lasting)
        or bool(result.replicas and "no-leader" in result.lasting)
    )
    if result.silent_leader and not found:
        return Finding(reason=f"'leads' of {result.silent_leader} timed out while another led")
    return msgspec.structs.replace(seen, found=found)


def _longest_ms(
    spans: Iterable[ServiceOutage | ServiceSpan], since_ms: float, ended_ms: float
) -> float:
    """Return the longest of these times after a moment."""
    lengths = [
        (ended_ms if each.ended_ms is None else each.ended_ms) - max(each.began_ms, since_ms)
        for each in spans
    ]
    return max([0.0, *lengths])
