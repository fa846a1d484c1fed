"""Configuration changes, one member at a time.

Two configurations that differ by one voter always have overlapping majorities, so a change needs no
second phase (Raft thesis §4.1). Joint configurations can be loaded from a snapshot but are never
created here.

A change takes effect when its entry is applied, not when it is appended. That is safe because only
one change is in progress at a time, and because a member with a committed but unapplied change does
not campaign.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.node.errors import check
from conclave.node.raft.message import NO_MEMBER, ConfChange, ConfChangeKind, ConfState
from conclave.node.raft.quorum import Quorum, majority


def quorum_of(conf: ConfState) -> Quorum:
    """The quorum rules of `conf`."""
    return Quorum(conf.voters, conf.voters_outgoing)


def members_of(conf: ConfState) -> tuple[int, ...]:
    """All members that receive the log, sorted."""
    everyone = {*conf.voters, *conf.voters_outgoing, *conf.learners, *conf.learners_next}
    return tuple(sorted(everyone))


def with_change(conf: ConfState, change: ConfChange) -> ConfState:
    """Return the configuration after `change`. Adding a present member or removing an absent one
    changes nothing.

    Raises: InvariantViolated, if `conf` is joint or no voter would be left. The leader refuses such
    a change before it enters the log.
    """
    check(not conf.voters_outgoing, "a simple change cannot be applied to a joint configuration")
    voters = {*conf.voters} - {change.member}
    learners = {*conf.learners} - {change.member}
    match ConfChangeKind(change.kind):
        case ConfChangeKind.ADD_VOTER:
            voters.add(change.member)
        case ConfChangeKind.ADD_LEARNER:
            learners.add(change.member)
        case ConfChangeKind.REMOVE:
            pass
    check(bool(voters), "a configuration needs a voter")
    return ConfState(voters=tuple(sorted(voters)), learners=tuple(sorted(learners)))


def describe_refusal(
    conf: ConfState, change: ConfChange, active: Callable[[int], bool], caught_up: bool
) -> str | None:
    """Return why `change` must not be proposed, or None if it may.

    `active` says whether a member was heard from recently, `caught_up` whether the changed member's
    log is close to the leader's. As in etcd's strict reconfiguration check, a change is refused if
    fewer voters than a majority of the new configuration are alive: such a quorum could not undo
    it. Growing from one voter to two is always allowed.
    """
    if change.member == NO_MEMBER or change.kind not in tuple(ConfChangeKind):
        return "malformed change"
    if conf.voters_outgoing:
        return "configuration is joint"
    if {*conf.voters} <= {change.member} and change.kind != ConfChangeKind.ADD_VOTER:
        return "the last voter cannot be removed"
    if change.member in conf.learners and change.kind == ConfChangeKind.ADD_VOTER and not caught_up:
        return "learner is not in sync with the leader"
    return _describe_lost_quorum(conf, with_change(conf, change), active)


def _describe_lost_quorum(
    old: ConfState, new: ConfState, active: Callable[[int], bool]
) -> str | None:
    grows_from_one = len(old.voters) == 1 and len(new.voters) == 2
    if new.voters == old.voters or grows_from_one:
        return None
    live = sum(active(voter) for voter in new.voters)
    needed = majority(len(new.voters))
    return None if live >= needed else f"{live} active voters, but the new quorum is {needed}"
