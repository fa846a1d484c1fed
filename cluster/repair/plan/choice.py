"""Chooses the next steps of a cluster. All hints about these problems come from here.

    a member has exited                      start
    its store is lost, corrupt or different  replace, if the others are a quorum and agree
    a CORRUPT alarm has outlived its member  disarm
    the database is full, or nearly          compact, defrag or disarm: the least that is enough
    the present keys fill it                 enlarge: a person raises the quota, or deletes keys
    the leader is slow                       transfer
    too few voters have data for a quorum    recover: a person gives up the writes of the others
    no majority shows which data is right    examine: a person starts members, or restores a backup
    the history has changed                  examine: a person restores a backup, or accepts that

A step that would risk the quorum or a write, or that the evidence does not decide, has an
`obstacle`, as in the JSON of `repair`. It is named, but conclave does not perform it. Each function
`_why_not_…` returns such a reason, or None.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from conclave.cluster.members.rules.may_leave import may_leave
from conclave.cluster.members.rules.may_start import may_start
from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.repair import Action
from conclave.cluster.repair.plan.situation import Situation, Space
from conclave.wording import listed

OF_SPACE: Final[frozenset[Action]] = frozenset({"compact", "defrag", "disarm", "enlarge"})
FOR_A_PERSON: Final[frozenset[Action]] = frozenset({"recover", "enlarge", "examine"})
OBSERVED: Final = "the cluster was connected without --allow-maintenance"
NOT_SERVING: Final = "the cluster does not serve"
UNACCEPTED: Final = "a possible loss of data is not accepted yet"
NO_SUCCESSOR: Final = "no healthy follower is seen to do better"
GIVES_UP_WRITES: Final = "only a person may give up writes"
DISPUTED_HISTORY: Final = "the members differ, and a compaction would discard the evidence"
ARBITRATION: Final = "start the missing members, or restore a backup from before the difference"


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """The fields without a description are those of `NextStep`, with None for its ""."""

    action: Action
    node: str | None = None
    finding: str
    loses: str | None = None
    obstacle: str | None = None
    is_intended: bool = False
    """A command has caused the problem, so `--auto-repair` leaves it alone."""
    successor: str | None = None
    """The new leader of a transfer."""
    advice: Hint | str = ""
    """The hint, if it is more than the action's own commands. A string is shown as it is."""

    @property
    def id(self) -> str:
        return f"{self.action} {self.node}" if self.node else self.action


def next_steps(now: Situation) -> list[Step]:
    """The most urgent first. After any of them, the others may have changed."""
    if _needs_recovery(now):
        # No other step brings a quorum back. A recovery also ends a change of the history.
        return [_as_permitted(_recovery(now), now)]
    steps = [_start(each, now) for each in now.members if each.condition in ("down", "unseen")]
    steps += [_replacement(each, now) for each in now.members if _needs_new_store(each, now)]
    if _has_stale_corrupt_alarm(now):
        steps.append(_end_of_corrupt_alarm(now))
    # The CORRUPT alarm comes first: a compaction would remove the evidence, and a disarming ends
    # all alarms. For a dispute without that alarm, see `_for_space`.
    if now.space is not None and not now.has_corrupt_alarm:
        steps.append(_for_space(now.space, now))
    # A single voter has no follower that could lead.
    if now.slow_leader is not None and len(now.voters) != 1:
        steps.append(_transfer(now))
    if now.dispute:
        steps.append(_arbitration(now))
    if now.history_change is not None:
        blocked = [_until_accepted(each, now.history_change) for each in steps]
        steps = [_acceptance(now.history_change), *blocked]
    return [_as_permitted(each, now) for each in steps]


def _as_permitted(step: Step, now: Situation) -> Step:
    """Add the obstacles that come from the connection, or from another operation."""
    # The user has not allowed any change. A step for a person keeps its own reason.
    if not now.allows_maintenance and step.action not in FOR_A_PERSON:
        return replace(step, obstacle=OBSERVED)
    # An unfinished operation may itself be waiting for that member, or for a write. Both NOSPACE
    # and CORRUPT refuse writes, so this holds for each `disarm`.
    if step.action == "start" or step.action in OF_SPACE:
        return step
    # The other steps change the members or the leader, as that operation does.
    if now.unfinished and not step.obstacle:
        return replace(step, obstacle=now.unfinished)
    return step


# Starts and replacements.


def _start(member: Member, now: Situation) -> Step:
    step = Step(
        action="start",
        node=member.name,
        finding=member.finding,
        obstacle=_why_not_start(member),
        is_intended=member.is_intended,
        advice=member.advice,
    )
    return _with_refusal_of_gate(step, member)


def _why_not_start(member: Member) -> str | None:
    # There is no command that starts it.
    if member.unmanaged:
        return member.unmanaged
    # The cause of its exit is still there.
    if member.obstacle:
        return member.obstacle
    # It may only be cut off from the supervisor, and still run.
    if member.condition == "unseen":
        return "it is not seen to have exited"
    return None


def _with_refusal_of_gate(step: Step, member: Member) -> Step:
    """A step that the gate would refuse has that reason, and costs no attempt."""
    if member.inspection is None or member.unmanaged:
        return step
    refusal = may_start(member, with_new_store=step.action == "replace")
    if refusal is None:
        return step
    # A machine that was silent may be back by the time that a person reads the hint.
    if member.inspection.error:
        return replace(step, obstacle=refusal.message)
    return replace(step, obstacle=refusal.message, advice=refusal.advice)


def _needs_new_store(member: Member, now: Situation) -> bool:
    # Without a majority for one version of the data, this member may have the right one.
    if member.condition == "corrupt" and now.dispute:
        return False
    return member.condition in ("lost", "corrupt", "foreign")


def _replacement(member: Member, now: Situation) -> Step:
    loses = None
    # Clients may have written to a member of another cluster, and got an acknowledgement.
    if member.condition == "foreign":
        loses = f"the writes that only {member.name} has accepted"
    step = Step(
        action="replace",
        node=member.name,
        finding=member.finding,
        loses=loses,
        obstacle=_why_not_replace(member, now),
        is_intended=member.is_intended,
    )
    return _with_refusal_of_gate(step, member)


def _why_not_replace(member: Member, now: Situation) -> str | None:
    # There is no command that starts its successor.
    if member.unmanaged:
        return member.unmanaged
    # The others must commit the change of the membership.
    if not now.serves or len(_serving_voters(now)) < now.quorum:
        return "the other members are not a quorum"
    # The new member copies one member's data, which would make wrong data that of the majority.
    if not _quorum_agrees(now):
        return "the other members are not confirmed to agree"
    refusal = _refusal_to_replace([member], now)
    # A real etcd may refuse the new member because of other lost ones. `replace` then removes all
    # of them before it adds one (`performer.batch_of`).
    if refusal is not None and now.runs_etcd and member.condition == "lost":
        lost = [each for each in now.members if each.condition == "lost"]
        refusal = _refusal_to_replace([each for each in lost if _can_take_new_store(each)], now)
    if refusal is not None:
        return refusal.message
    return None


def _serving_voters(now: Situation) -> list[Member]:
    return [each for each in now.voters if each.serves]


def _quorum_agrees(now: Situation) -> bool:
    if now.dispute:
        return False
    # Before a comparison, the step has no obstacle: `Survey.fresh` compares only for such a
    # replacement. Only its steps are performed, and there `verified` is never None.
    if now.verified is None:
        return True
    confirmed = [each for each in _serving_voters(now) if each.name in now.verified]
    return len(confirmed) >= now.quorum


def _refusal_to_replace(members: list[Member], now: Situation) -> ClusterError | None:
    names = [each.name for each in members]
    return may_leave(names, now.members, "replacement", runs_etcd=now.runs_etcd)


def _can_take_new_store(member: Member) -> bool:
    if member.unmanaged:
        return False
    # Nothing is known against it. The gate inspects it before it leaves.
    if member.inspection is None:
        return True
    return may_start(member, with_new_store=True) is None


# Alarms and space.


def _has_stale_corrupt_alarm(now: Situation) -> bool:
    """A real etcd keeps the alarm after its member was replaced."""
    if not (now.has_corrupt_alarm and now.runs_etcd):
        return False
    # The alarm may still be right.
    if now.dispute:
        return False
    # A member that the alarm names has the condition `corrupt`, and so does not serve.
    return all(each.serves for each in now.members)


def _end_of_corrupt_alarm(now: Situation) -> Step:
    step = Step(action="disarm", finding="the CORRUPT alarm is active, but names no present member")
    # Without the alarm, a member with wrong data would serve it. `Survey.fresh` compares for this
    # step even if it has an obstacle, so it can have one until then.
    if now.verified is None or any(each.name not in now.verified for each in now.members):
        return replace(step, obstacle="the members are not confirmed to agree")
    return step


def _for_space(space: Space, now: Situation) -> Step:
    """The step that loses least, and is enough."""
    if space.contents == "keys":
        obstacle = "the present keys fill the quota, and conclave deletes none"
        return Step(action="enlarge", finding=space.finding, obstacle=obstacle)
    if space.contents == "alarm":
        return Step(action="disarm", finding=space.finding, obstacle=_why_not_disarm(now))
    if space.contents == "fragmentation":
        return Step(action="defrag", finding=space.finding, obstacle=_why_not_defragment(now))
    step = Step(
        action="compact",
        finding=space.finding,
        loses="the old revisions of all keys, so watchers that lag must list again",
        obstacle=_why_not_compact(space, now),
    )
    # The snapshot before a compaction saves one member's history, and another's may be right.
    if now.dispute:
        return replace(step, obstacle=DISPUTED_HISTORY, advice=ARBITRATION)
    return step


def _why_not_disarm(now: Situation) -> str | None:
    # The members must commit that request.
    if not now.serves:
        return NOT_SERVING
    return None


def _why_not_defragment(now: Situation) -> str | None:
    if not now.serves:
        return NOT_SERVING
    # A real etcd applies no write during its defragmentation, so the others must be a quorum.
    # `defrag` asks the same rule. It exempts one or two voters, which can never spare a member.
    for member in _serving_voters(now):
        if may_leave([member.name], now.members, "restart") is not None:
            absent = [each.name for each in now.voters if not each.serves]
            return f"a defragmentation would risk the quorum without {listed(absent)}"
    return None


def _why_not_compact(space: Space, now: Situation) -> str | None:
    # Only the defragmentation after it frees the space.
    if reason := _why_not_defragment(now):
        return reason
    # The history would be gone, and the database might stay full.
    if space.contents == "unknown":
        return "it is not known how much of the database is history"
    return None


# The leadership.


def _transfer(now: Situation) -> Step:
    leader = now.slow_leader
    assert leader is not None
    healthy = [each.name for each in now.voters if each.condition == "healthy"]
    successor = leader.successor if leader.successor in healthy else None
    return Step(
        action="transfer",
        node=leader.name,
        finding=leader.finding,
        obstacle=_why_not_transfer(successor, now),
        successor=successor,
    )


def _why_not_transfer(successor: str | None, now: Situation) -> str | None:
    # The successor must win an election.
    if not now.serves:
        return NOT_SERVING
    # A transfer delays the clients, and the next leader might be as slow.
    if successor is None:
        return NO_SUCCESSOR
    return None


# The steps that may lose writes. Only a person takes them.


def _voters_without_data(now: Situation) -> list[Member]:
    """No start makes these vote in this cluster. A `corrupt` one has its log, and is not listed."""
    return [each for each in now.voters if each.condition in ("lost", "foreign")]


def _needs_recovery(now: Situation) -> bool:
    """Whether too few voters have the cluster's data to be a quorum, even if all of them start."""
    if not now.voters:  # no member is known yet
        return False
    with_data = len(now.voters) - len(_voters_without_data(now))
    return with_data < now.quorum


def _recovery(now: Situation) -> Step:
    lost = _voters_without_data(now)
    return Step(
        action="recover",
        finding="the quorum is lost: " + "; ".join(each.finding for each in lost),
        loses=f"the writes that reached only {listed([each.name for each in lost])}",
        obstacle=GIVES_UP_WRITES,
        # Without the loss that a command has caused, a quorum might remain. So no alert is raised.
        is_intended=any(each.is_intended for each in lost),
    )


def _acceptance(change: HealthReason) -> Step:
    return Step(
        action="examine", finding=change["text"], obstacle=GIVES_UP_WRITES, advice=change["hint"]
    )


def _until_accepted(step: Step, change: HealthReason) -> Step:
    """No step is performed after a change of the history, because it might destroy the writes."""
    blocked = replace(step, obstacle=step.obstacle or UNACCEPTED)
    # A member that was forced out would exit again, and its store may hold the lost writes.
    if step.action in ("start", "replace"):
        return replace(blocked, advice=change["hint"])
    return blocked


def _arbitration(now: Situation) -> Step:
    return Step(
        action="examine",
        finding=now.dispute,
        loses="the writes since that backup",
        obstacle="no majority shows which data is right",
        advice=ARBITRATION,
    )
