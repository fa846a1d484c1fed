"""Joins the causes of a diagnosis with the next steps, in both directions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from conclave.cluster.diagnosis.finding import Finding, found_at
from conclave.cluster.diagnosis.signals import Member, Signals
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.repair.plan.choice import OF_SPACE, Step, next_steps
from conclave.cluster.repair.plan.hints import Hints
from conclave.cluster.repair.plan.situation import Situation, SlowLeader, Space

SLOWING: Final = ("disk", "cpu", "network")
BETTER: Final = 4.0
"""A successor's syncs and responses take at most this fraction of the leader's: a quarter."""
LATE_MS: Final = 20.0
"""A leader whose requests wait less is not worth a transfer, which also delays them."""


def late_leader(seen: Signals) -> SlowLeader | None:
    """A suspicion for a diagnosis to confirm. The records of a remote member cannot tell a lack of
    CPU time from a slow link to the observer, and their few responses scatter widely."""
    if (leader := seen.members.get(seen.leader or "")) is None or leader.stall_ms < LATE_MS / 2:
        return None
    if not any(BETTER * each.stall_ms <= leader.stall_ms for each in seen.others(leader)):
        return None
    return SlowLeader(name=leader.name, finding=f"{leader.name} responds later than its followers")


def with_successor(seen: Signals, findings: Sequence[Finding]) -> list[Finding]:
    """Name a follower that would lead better, in the findings about the leader's disk or CPU."""
    leader = seen.members.get(seen.leader or "")

    def completed(finding: Finding) -> Finding:
        if leader is None or finding.node != leader.name or finding.cause not in SLOWING:
            return finding
        able = [
            each
            for each in seen.others(leader)
            if not any(other.node == each.name for other in findings)
            if not found_at(findings, None, finding.cause)
            if not each.last.is_learner and _does_better(each, leader, finding)
        ]
        best = min(able, key=lambda each: each.syncs.mean_ms + each.stall_ms, default=None)
        return replace(finding, details={**finding.details, "successor": best and best.name})

    return [completed(each) for each in findings]


def _does_better(follower: Member, leader: Member, finding: Finding) -> bool:
    kind = finding.details.get("kind")
    if finding.cause == "disk":
        is_faster = BETTER * follower.syncs.mean_ms <= finding.weight_ms
        return kind == "stalled" or (kind == "slow" and follower.syncs.count > 0 and is_faster)
    if finding.cause == "network":  # any link of the leader may be as slow in the other direction
        return False
    if leader.is_held:
        return not follower.is_held
    # On one busy machine, the leader waits most only because it has the most work.
    shares_cpus = bool(leader.processes and follower.processes)
    return not shares_cpus and max(LATE_MS, BETTER * follower.stall_ms) <= leader.stall_ms


def with_causes(now: Situation, causes: Sequence[Cause]) -> Situation:
    """Add what only a diagnosis shows: what fills the database, and a slow leader."""
    for cause in reversed(causes):  # the most likely has the last word
        if cause.get("ended"):
            continue
        details, finding = cause["details"], f"{cause['summary']}. {cause['text']}"
        if cause["cause"] == "space":
            space = Space(
                finding=finding,
                contents=details.get("kind", "unknown"),
                has_alarm=now.space is not None and now.space.has_alarm,
                quota_bytes=int(cause["evidence"].get("quota_bytes", 0)),
            )
            now = replace(now, space=space)
        elif "successor" in details and cause["node"] == now.leader is not None:
            slow = SlowLeader(name=now.leader, finding=finding, successor=details["successor"])
            now = replace(now, slow_leader=slow)
    return now


def advised(causes: Sequence[Cause], now: Situation, cluster: str) -> list[Cause]:
    """The causes of the present, each with the hint of its step."""
    now = with_causes(now, causes)
    steps, hints = next_steps(now), Hints(now, cluster)

    def with_hint(cause: Cause) -> Cause:
        if (step := step_for(cause, steps)) is None:
            return cause
        hint = hints.of(step)
        if step.action == "transfer" and "injected" in cause:
            return cause
        if step.action == "transfer":
            hint = f"{cause['next']}. Until then, let another member lead: {hint}"
        return {**cause, "next": hint}

    return [with_hint(each) for each in causes]


def step_for(cause: Cause, steps: Sequence[Step]) -> Step | None:
    """The step that answers a cause; None = only its own advice does."""
    kind, details = cause["cause"], cause["details"]
    if cause.get("ended"):
        return None
    for step in steps:
        if step.action in OF_SPACE:
            answers = kind == "space"
        elif step.action == "transfer":
            answers = "successor" in details and cause["node"] == step.node
        else:
            has_exited = kind == "down" and details.get("kind") == "exited"
            answers = has_exited and (step.node == cause["node"] or step.action == "recover")
        if answers:
            return step
    return None
