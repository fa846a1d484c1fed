"""Chooses the next steps of a cluster. All hints about these problems come from here.

    a member has exited                      start
    its store is lost, corrupt or different  replace, if the others are a quorum and agree
    a CORRUPT alarm has outlived its member  disarm
    the database is full, or nearly          compact, defrag or disarm: the least that is enough
    the leader is slow                       transfer
    the history has changed                  a person restores a backup, or accepts the loss

A step that would risk the quorum or a write, or that the evidence does not decide, has an
*obstacle*. It is named, but conclave does not perform it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from conclave.cluster.members.rules.may_leave import may_leave
from conclave.cluster.members.rules.may_start import may_start
from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.repair import Action
from conclave.cluster.repair.plan.situation import Situation, Space
from conclave.wording import listed

OF_SPACE: Final[frozenset[Action]] = frozenset({"compact", "defrag", "disarm", "enlarge"})
FOR_A_PERSON: Final[frozenset[Action]] = frozenset({"recover", "enlarge", "examine"})
OBSERVED: Final = "the cluster was connected without --allow-maintenance"
NOT_SERVING: Final = "the cluster does not serve"
UNACCEPTED: Final = "a possible loss of data is not accepted yet"
NO_SUCCESSOR: Final = "no healthy follower is seen to do better"


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """The fields without a description are those of `NextStep`."""

    action: Action
    node: str | None = None
    finding: str
    loses: str = ""
    obstacle: str = ""
    is_intended: bool = False
    """A command has caused the problem, so `--auto-repair` leaves it alone."""
    successor: str | None = None
    """The new leader of a transfer."""
    advice: str = ""
    """The hint, if it is more than the action's own commands."""

    @property
    def id(self) -> str:
        return f"{self.action} {self.node}" if self.node else self.action


def next_steps(now: Situation) -> list[Step]:
    """The most urgent first. After any of them, the others may have changed."""
    steps = [*_starts(now), *_replacements(now), *_alarm(now), *_space(now), *_transfer(now)]
    if len(now.voters) - len(_without_data(now)) < now.quorum <= len(now.voters):
        return [_permitted(_recovery(now), now)]  # it also ends a change of the history
    if now.dispute:
        steps.append(_arbitration(now))
    if (change := now.history_change) is not None:
        steps = [_acceptance(change), *(_held(each, change) for each in steps)]
    return [_permitted(step, now) for step in steps]


def _permitted(step: Step, now: Situation) -> Step:
    """An unfinished operation holds up only the steps that change the members or the leader."""
    if not now.allows_maintenance and step.action not in FOR_A_PERSON:
        return replace(step, obstacle=OBSERVED)
    if step.action == "start" or step.action in OF_SPACE:
        return step
    return replace(step, obstacle=step.obstacle or now.unfinished)


def _starts(now: Situation) -> Iterator[Step]:
    for member in now.members:
        if member.condition in ("down", "unseen"):
            unseen = "it is not seen to have exited" if member.condition == "unseen" else ""
            step = Step(
                action="start",
                node=member.name,
                finding=member.finding,
                obstacle=member.unmanaged or member.obstacle or unseen,
                is_intended=member.is_intended,
                advice=member.advice,
            )
            yield _through_gate(step, member, now)


def _through_gate(step: Step, member: Member, now: Situation) -> Step:
    """A step that the gate would refuse has that reason, and costs no attempt."""
    if member.inspection is None or member.unmanaged:
        return step
    refusal = may_start(member, now.cluster, with_new_store=step.action == "replace")
    if refusal is None:
        return step
    # A machine that was silent may be back by the time that a person reads the hint.
    advice = step.advice if member.inspection.error else refusal.hint
    return replace(step, obstacle=refusal.message, advice=advice)


def _replacements(now: Situation) -> Iterator[Step]:
    for member in now.members:
        if member.condition not in ("lost", "corrupt", "foreign"):
            continue
        if now.dispute and member.condition == "corrupt":
            continue
        # Clients may have written to a member of another cluster, and got an acknowledgement.
        is_foreign = member.condition == "foreign"
        step = Step(
            action="replace",
            node=member.name,
            finding=member.finding,
            loses=f"the writes that only {member.name} has accepted" * is_foreign,
            obstacle=member.unmanaged or _against_replacement(member, now),
            is_intended=member.is_intended,
        )
        yield _through_gate(step, member, now)


def _against_replacement(member: Member, now: Situation) -> str:
    serving = {each.name for each in now.voters if each.serves}
    if not now.serves or len(serving) < now.quorum:
        return "the other members are not a quorum"
    if now.dispute or (now.verified is not None and len(serving & now.verified) < now.quorum):
        return "the other members are not confirmed to agree"
    refusal = _may_replace([member], now)
    if refusal and member.condition == "lost":  # `replace` removes all of them before it adds one
        lost = [each for each in now.members if each.condition == "lost"]
        refusal = _may_replace([each for each in lost if _takes_store(each, now)], now)
    return refusal.message if refusal else ""


def _may_replace(members: list[Member], now: Situation) -> ClusterError | None:
    names = [each.name for each in members]
    return may_leave(names, now.members, "replacement", now.cluster, runs_etcd=now.runs_etcd)


def _takes_store(member: Member, now: Situation) -> bool:
    refusal = member.inspection and may_start(member, now.cluster, with_new_store=True)
    return not (member.unmanaged or refusal)


def _alarm(now: Situation) -> Iterator[Step]:
    """A real etcd keeps the alarm after its member was replaced."""
    is_well = not now.dispute and all(each.serves for each in now.members)
    if now.has_corrupt_alarm and now.runs_etcd and is_well:
        agree = {each.name for each in now.members} <= (now.verified or set())
        yield Step(
            action="disarm",
            finding="the CORRUPT alarm is active, but names no present member",
            obstacle="" if agree else "the members are not confirmed to agree",
        )


def _space(now: Situation) -> Iterator[Step]:
    if (space := now.space) is None or now.has_corrupt_alarm:
        return
    if space.contents == "keys":
        yield Step(
            action="enlarge",
            finding=space.finding,
            obstacle="the present keys fill the quota, and conclave deletes none",
        )
    elif space.contents == "alarm":
        yield Step(action="disarm", finding=space.finding, obstacle=NOT_SERVING * (not now.serves))
    else:
        compacts = space.contents != "fragmentation"
        yield Step(
            action="compact" if compacts else "defrag",
            finding=space.finding,
            loses="the old revisions of all keys, so watchers that lag must list again" * compacts,
            obstacle=_against_defrag(space, now),
        )


def _against_defrag(space: Space, now: Situation) -> str:
    """A real etcd applies no write during its defragmentation, and the others must be a quorum."""
    if not now.serves:
        return NOT_SERVING
    serving = [each.name for each in now.voters if each.serves]
    if any(may_leave([name], now.members, "restart", now.cluster) for name in serving):
        absent = [each.name for each in now.voters if not each.serves]
        return f"a defragmentation would risk the quorum without {listed(absent)}"
    return "it is not known how much of the database is history" * (space.contents == "unknown")


def _transfer(now: Situation) -> Iterator[Step]:
    if (leader := now.slow_leader) is None or len(now.voters) == 1:
        return
    is_able = any(e.name == leader.successor and e.condition == "healthy" for e in now.voters)
    yield Step(
        action="transfer",
        node=leader.name,
        finding=leader.finding,
        obstacle=NOT_SERVING * (not now.serves) or NO_SUCCESSOR * (not is_able),
        successor=leader.successor if is_able else None,
    )


def _without_data(now: Situation) -> list[Member]:
    return [each for each in now.voters if each.condition in ("lost", "foreign")]


def _recovery(now: Situation) -> Step:
    lost = _without_data(now)
    names = listed([each.name for each in lost])
    return Step(
        action="recover",
        finding="the quorum is lost: " + "; ".join(each.finding for each in lost),
        loses=f"the writes that reached only {names}",
        obstacle="only a person may give up writes",
        is_intended=any(each.is_intended for each in lost),
    )


def _acceptance(change: HealthReason) -> Step:
    return Step(
        action="examine",
        finding=change["text"],
        obstacle="only a person may give up writes",
        advice=change["hint"],
    )


def _held(step: Step, change: HealthReason) -> Step:
    """A member that was forced out would exit again, and its store may hold the lost writes."""
    advice = change["hint"] if step.action in ("start", "replace") else step.advice
    return replace(step, obstacle=step.obstacle or UNACCEPTED, advice=advice)


def _arbitration(now: Situation) -> Step:
    return Step(
        action="examine",
        finding=now.dispute,
        loses="the writes since that backup",
        obstacle="no majority shows which data is right",
        advice="start the missing members, or restore a backup from before the difference",
    )
