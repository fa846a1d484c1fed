"""Decides whether the cluster keeps its quorum while members leave.

    absence       the other voters must be
    restart       a quorum of all voters. A defragmentation counts as a restart
    removal       a quorum of those that remain, and with the leaving ones a quorum of all
    replacement   the same, and enough for a real etcd to add the new member

Source: etcd server/etcdserver/server.go (mayRemoveMember, mayAddMember).
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from shlex import quote
from typing import Final, Literal, TypeAlias

from conclave.cluster.members.rules.member import Member
from conclave.cluster.members.rules.releases import adds_with_quorum
from conclave.cluster.model.errors import BadRequest, ClusterError, Degraded, Unsafe
from conclave.cluster.model.quorum import quorum_of
from conclave.wording import command_for, listed

Absence: TypeAlias = Literal["restart", "removal", "replacement"]
FRAGILE_VOTERS_MAX: Final = 2
"""So few voters lose the quorum with any restart, so no check can protect it."""


def may_leave(
    names: Collection[str],
    members: Sequence[Member],
    absence: Absence,
    cluster: str,
    *,
    runs_etcd: bool = False,
) -> ClusterError | None:
    """The refusal to let members leave together; None = they may.

    Args:
        members: all of the cluster.
        cluster: the name for hints.
    """
    voters = [each for each in members if each.voter]
    leaving = [each for each in voters if each.name in names]
    others = [each for each in voters if each.name not in names]
    if absence == "restart":
        return _against_restart(leaving, others, cluster)
    if len(members) == 1 and leaving:
        hint = f"{command_for(cluster, 'add')}, then run the command again"
        return BadRequest("the last node cannot be removed", hint=hint)
    absent = [each for each in others if not _votes(each)]
    present, hint = len(others) - len(absent), _hint(absent, cluster)
    commits = present + sum(map(_votes, leaving)) >= quorum_of(len(voters))
    if leaving and not (commits and present >= quorum_of(len(others))):
        text = (
            f"quorum would be lost: without {listed(sorted(names))} only {present} of "
            f"{len(others)} voters would be serving"
        )
        if present >= quorum_of(len(others)):
            text = (
                f"{present} of {len(voters)} voters are serving, but a membership change "
                f"requires {quorum_of(len(voters))}"
            )
        return Degraded(text, hint=hint)
    if absence == "replacement" and runs_etcd and absent and not _adds_member(others, present):
        without = listed([each.name for each in absent])
        return Degraded(f"etcd adds no member without {without}", hint=hint)
    return None


def _against_restart(
    leaving: Sequence[Member], others: Sequence[Member], cluster: str
) -> ClusterError | None:
    voters = len(leaving) + len(others)
    if voters <= FRAGILE_VOTERS_MAX or not any(each.is_running for each in leaving):
        return None
    if sum(each.serves for each in others) >= quorum_of(voters):
        return None
    causes = "; ".join(each.finding for each in others if each.finding)
    return Unsafe(
        "quorum would be lost: "
        + (causes or "the other members are not confirmed to be connected to the leader"),
        hint=command_for(cluster, "health"),
    )


def _votes(member: Member) -> bool:
    """A member with wrong data still stores and commits a change of the membership."""
    return member.serves or member.condition == "corrupt"


def _adds_member(voters: Sequence[Member], present: int) -> bool:
    """Whether etcd accepts a new member while some of these voters are absent."""
    releases = [each.release for each in voters if each.release and _votes(each)]
    is_lenient = bool(releases) and all(map(adds_with_quorum, releases))
    return is_lenient and present >= quorum_of(len(voters) + 1)


def _hint(absent: Sequence[Member], cluster: str) -> str:
    """The next command that brings absent voters back."""
    if down := [quote(each.name) for each in absent if each.condition == "down"]:
        return command_for(cluster, f"start {' '.join(down)}")
    advice = (each.advice for each in absent if each.advice)
    return next(advice, command_for(cluster, "health"))
