"""Decides whether the cluster keeps its quorum while members leave.

    absence       the other voters must be
    restart       a quorum of all voters. A defragmentation counts as a restart
    removal       a quorum of those that remain, and with the leaving ones a quorum of all
    replacement   the same, and enough for a real etcd to add the new member

Source: etcd server/etcdserver/server.go (mayRemoveMember, mayAddMember).
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, Literal, TypeAlias

from conclave.cluster.members.rules.member import Member
from conclave.cluster.members.rules.releases import adds_with_quorum
from conclave.cluster.model.errors import BadRequest, ClusterError, Degraded, Unsafe
from conclave.cluster.model.hints import Hint, again, command, then
from conclave.cluster.model.quorum import quorum_of
from conclave.wording import listed

Absence: TypeAlias = Literal["restart", "removal", "replacement"]
FRAGILE_VOTERS_MAX: Final = 2
"""So few voters lose the quorum with any restart, so no check can protect it."""


def may_leave(
    names: Collection[str], members: Sequence[Member], absence: Absence, *, runs_etcd: bool = False
) -> ClusterError | None:
    """The refusal to let some of the cluster's `members` leave together; None = they may."""
    voters = [each for each in members if each.voter]
    leaving = [each for each in voters if each.name in names]
    others = [each for each in voters if each.name not in names]
    if absence == "restart":
        return _against_restart(leaving, others)
    # No member would have the data.
    if len(members) == 1 and leaving:
        return BadRequest("the last node cannot be removed", hint=then(command("add"), again()))
    if refusal := _against_removal(names, leaving, others):
        return refusal
    if absence == "replacement" and runs_etcd:
        return _against_addition(others)
    return None


def _against_restart(leaving: Sequence[Member], others: Sequence[Member]) -> ClusterError | None:
    voters = len(leaving) + len(others)
    if voters <= FRAGILE_VOTERS_MAX:
        return None
    # A member that does not run is not a part of the quorum now.
    if not any(each.is_running for each in leaving):
        return None
    serving = [each for each in others if each.serves]
    if len(serving) >= quorum_of(voters):
        return None
    causes = "; ".join(each.finding for each in others if each.finding)
    return Unsafe(
        "quorum would be lost: "
        + (causes or "the other members are not confirmed to be connected to the leader"),
        hint=command("health"),
    )


def _against_removal(
    names: Collection[str], leaving: Sequence[Member], others: Sequence[Member]
) -> ClusterError | None:
    # A learner has no vote.
    if not leaving:
        return None
    # The voters that remain must serve afterwards.
    remaining = _count_votes(others)
    if remaining < quorum_of(len(others)):
        return Degraded(
            f"quorum would be lost: without {listed(sorted(names))} only {remaining} of "
            f"{len(others)} voters would be serving",
            hint=_hint_for_absent(others),
        )
    # The present voters must commit the removal, and the leaving ones still count for that.
    voters = [*leaving, *others]
    if _count_votes(voters) < quorum_of(len(voters)):
        return Degraded(
            f"{remaining} of {len(voters)} voters are serving, but a membership change "
            f"requires {quorum_of(len(voters))}",
            hint=_hint_for_absent(others),
        )
    return None


def _against_addition(voters: Sequence[Member]) -> ClusterError | None:
    """A real etcd that refuses the new member would leave the cluster with one member less."""
    absent = [each.name for each in voters if not _votes(each)]
    if not absent:
        return None
    # In later releases, a quorum that counts the new member is enough.
    releases = [each.release for each in voters if each.release and _votes(each)]
    is_quorum_enough = bool(releases) and all(adds_with_quorum(each) for each in releases)
    if is_quorum_enough and _count_votes(voters) >= quorum_of(len(voters) + 1):
        return None
    return Degraded(f"etcd adds no member without {listed(absent)}", hint=_hint_for_absent(voters))


def _votes(member: Member) -> bool:
    """A member with wrong data still stores and commits a change of the membership."""
    return member.serves or member.condition == "corrupt"


def _count_votes(voters: Sequence[Member]) -> int:
    return len([each for each in voters if _votes(each)])


def _hint_for_absent(voters: Sequence[Member]) -> Hint:
    """The next command that brings absent voters back."""
    absent = [each for each in voters if not _votes(each)]
    if down := [each.name for each in absent if each.condition == "down"]:
        return command("start", *down)
    for member in absent:
        if member.advice:
            return Hint(member.advice)
    return command("health")
