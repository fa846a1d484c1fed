"""Describes the nodes and the health as a `Situation`. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from conclave.cluster.diagnosis.injected import Injection, remedy
from conclave.cluster.members.rules.may_start import loss_of
from conclave.cluster.members.rules.member import Condition, Member
from conclave.cluster.model.document import HealthDocument, HealthReason, MemberHealth, exit_reason
from conclave.cluster.model.hints import NOSPACE, Hint, command
from conclave.cluster.model.state import State
from conclave.cluster.process.restart_policy import ExitClass
from conclave.cluster.repair.plan.choice import Step
from conclave.cluster.repair.plan.situation import Situation, Space
from conclave.cluster.supervisor.exit_cause import FAILPOINT
from conclave.cluster.supervisor.health import ClusterFacts, alarms_of
from conclave.cluster.supervisor.health_warnings import Outlook, nearly_full
from conclave.cluster.supervisor.table import Node, Table

FAILED_STARTS: Final = 2
"""After so many, the store is a suspect, although no message blames it."""
OF_DATA: Final[Mapping[str, Condition]] = {
    "foreign": "foreign",
    "differs": "corrupt",
    "corrupt": "corrupt",
}
"""The reasons about a running member's data."""
COMING: Final = frozenset({State.STARTING, State.STOPPING, State.BACKOFF})


def situation_of(
    health: HealthDocument,
    facts: ClusterFacts,
    outlook: Outlook,
    nodes: Table,
    faults: Sequence[Injection],
) -> Situation:
    """`faults` are the active injected ones."""
    members = [
        _member(each, [r for r in health["reasons"] if r["member"] == each["name"]], nodes, facts)
        for each in health["members"]
    ]
    members = [_with_fault(each, faults) for each in members]
    if health["state"] == "unavailable":
        members = _with_those_apart(members, facts)
    alarms = alarms_of(facts)
    general = [each for each in health["reasons"] if each["member"] is None]
    dispute = next((each["text"] for each in general if each["code"] == "differs"), "")
    running = [each for each in facts.members if each.process is State.RUNNING]
    if not facts.runs_etcd and len(running) > 1 and all(each.corrupt for each in running):
        dispute = "the members differ, and no majority shows which is right"  # see ADR 9
    full = Space(finding=NOSPACE, has_alarm=True) if "NOSPACE" in alarms else None
    return Situation(
        members=members,
        leader=facts.leader,
        serves=health["state"] != "unavailable",
        dispute=dispute,
        history_change=next((e for e in general if e["code"] == "history-changed"), None),
        has_corrupt_alarm="CORRUPT" in alarms,
        unfinished=next(iter(facts.unfinished), ""),
        space=full or nearly_full(outlook),
        runs_etcd=facts.runs_etcd,
        runs_members=outlook.runs_members,
        allows_maintenance=outlook.allows_maintenance,
        endpoints=outlook.endpoints,
        has_name=outlook.has_name,
    )


def _with_fault(member: Member, faults: Sequence[Injection]) -> Member:
    """A node that an injected fault has ended needs no repair of its disk."""
    exits = [e for e in faults if e.kind == "exit" and e.fails and member.name in e.nodes]
    if exits and member.condition == "down":
        return replace(member, advice=remedy(exits, faults))
    return member


def _with_those_apart(members: list[Member], facts: ClusterFacts) -> list[Member]:
    """Without a majority, no comparison finds a member that has started empty and founded a
    cluster with another ID. If all run as another one, the whole cluster was restored instead."""
    apart = {each.name for each in facts.members if each.is_apart}
    if len(apart) == len(members):
        return members
    return [
        replace(each, condition="foreign", finding=f"{each.name} runs as another cluster")
        if each.name in apart
        else each
        for each in members
    ]


def _member(
    health: MemberHealth, reasons: list[HealthReason], nodes: Table, facts: ClusterFacts
) -> Member:
    name, node = health["name"], nodes.get(health["name"])
    member = Member(
        name=name,
        voter=health["voter"],
        finding="; ".join(each["text"] for each in reasons),
        unmanaged=facts.unmanaged.get(name, "") if node else "conclave has not started it",
        has_node=node is not None,
    )
    if node is not None:
        member = replace(
            member,
            is_running=node.state is State.RUNNING and not node.removed,
            release=node.version or None,
            inspection=node.inspection,
        )
    if node is not None and node.state is State.PAUSED:
        member = replace(member, advice=command("resume", name))
    is_absent = member.inspection is not None and member.inspection.has_no_process
    codes = {each["code"] for each in reasons}
    if node is not None and (node.state in COMING or node.timers or node.leaving):
        return replace(member, condition="away" if node.state is State.PAUSED else "starting")
    if node is not None and (not node.live or is_absent) and "foreign" not in codes:
        return _exited(member, node, nodes, runs_etcd=facts.runs_etcd)
    if condition := next((each for code, each in OF_DATA.items() if code in codes), None):
        return replace(member, condition=condition)
    if node is not None and node.state is State.UNKNOWN:
        return replace(member, condition="unseen")
    by_health: Mapping[str, Condition] = {"healthy": "healthy", "degraded": "slow"}
    return replace(member, condition=by_health.get(health["state"], "away"))


def _exited(member: Member, node: Node, nodes: Table, *, runs_etcd: bool) -> Member:
    ended, cause = node.exit, node.exit_cause
    is_intended = node.state is State.STOPPED or cause.cause == FAILPOINT.cause
    member = replace(member, is_intended=is_intended or bool(ended and ended["expected"]))
    reason = ended["reason"] if ended else ""
    if ended is not None:
        why = f"it was {reason} by a command" if ended["expected"] else exit_reason(ended)
        member = replace(member, finding=f"{node.name} is down: {why}")
    store = node.inspection.store if node.inspection else None
    if store is not None and store.missing_mount:
        return replace(member, condition="down")
    has_run = bool(node.starts) or node.database is None  # a new node has no store yet
    if loss := node.store_fault or (has_run and loss_of(member)):
        finding = f"{node.name} cannot use its store: {loss}"
        return replace(member, condition="lost", finding=finding)
    keeps_failing = node.failures >= FAILED_STARTS
    if reason == ExitClass.QUARANTINE.value:
        return replace(member, condition="lost")
    if reason == ExitClass.INVARIANT.value and keeps_failing:
        return replace(member, condition="lost")
    advice = cause.hint
    if runs_etcd and reason == ExitClass.CRASH.value and keeps_failing:
        way_out = command("recover") if nodes.lacks_quorum else command("replace", node.name)
        advice = Hint(advice, "; if its store is damaged: ", way_out)
    if cause.recurs:
        member = replace(member, obstacle="a start would fail in the same way")
    return replace(member, condition="down", advice=advice)


def step_of(name: str | None, steps: list[Step]) -> Step | None:
    """The step for a member that has exited or has wrong data."""
    own = [each for each in steps if each.node == name]
    return _first(steps, ["recover"]) or _first(own, ["start", "replace"])


def _first(steps: list[Step], actions: Iterable[str]) -> Step | None:
    return next((each for each in steps if each.action in actions), None)
