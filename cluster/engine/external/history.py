"""Decides whether a connected cluster continues the history that it had. No I/O.

Neither a restore nor `--force-new-cluster` needs a new cluster ID, and the members agree with each
other afterwards. So they are compared with a `Record` of what the cluster had reached:

    a change        is shown by
    it went back    a quorum of the voters below the record, each after a linearizable read
    it was forced   a list with at most one of the recorded voters, unless that one kept running

A change stays in the record until a person accepts it, or conclave gives the members new stores.
Times are seconds of the monotonic clock.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from conclave.cluster.engine.external.evidence import RIVAL_S, Evidence, PolledMember
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.observe.observation import MemberList, Observation
from conclave.cluster.observe.rates import RESTART_S
from conclave.wording import listed

METRICS_WAIT_S: Final = 6.0
"""For so long, the metrics of the last voter may still show that it has not restarted."""


class Position(msgspec.Struct, frozen=True, kw_only=True):
    """None of these numbers decreases within one history."""

    revision: int = 0
    commit: int = 0
    term: int = 0
    spare_entries: int | None = None
    """The index minus the revision, since an entry adds at most one revision. A restore begins a
    new log, and no later write hides that in this number. None = unknown."""


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """What a quorum of the cluster has confirmed so far."""

    reached: Position = Position()
    voters: dict[int, str] = {}
    """Their names, by their IDs."""
    leader: int = 0
    term: int = 0
    """The last leader of these voters, and its term."""
    started_at: dict[int, float] = {}
    """By voter, the start of a process that has run with the others, on that voter's clock."""
    change: str | None = None
    """A sentence about the first change that was seen."""
    absent: frozenset[int] = frozenset()
    """The members that were down when the others went back, and have served no read since."""


def setback(reached: Position, seen: Observation) -> str | None:
    """How a member is below a position. A member may lag, unless it has served a linearizable read
    between that position and its observation."""
    if 0 < seen.revision < reached.revision:
        return f"the revision went back from {reached.revision} to {seen.revision}"
    revisions = _revisions(reached, seen)
    if seen.commit < reached.commit:
        return f"the Raft log went back from index {reached.commit} to {seen.commit}{revisions}"
    # After a snapshot from the leader, the status has an old term until the next entry.
    if seen.term < reached.term and seen.applied == seen.commit:
        return f"the Raft term went back from {reached.term} to {seen.term}{revisions}"
    spare = reached.spare_entries
    if seen.revision and spare is not None and seen.commit - seen.revision < spare:
        return f"the Raft log is too short to continue the earlier one{revisions}"
    return None


def _revisions(reached: Position, seen: Observation | None) -> str:
    if seen is None or not (seen.revision and reached.revision):
        return ""
    return f" (the revision was {reached.revision}, and is {seen.revision})"


def removal(
    record: Record, members: MemberList, leader: int, started_at: float | None
) -> Literal["orderly", "forced", "unknown"]:
    """How the recorded voters that a list omits have left.

    `--force-new-cluster` writes the same entries as a removal. But it keeps only one member, and
    takes a restart of that member, and so an election. Source: etcd server/storage/util.go
    (CreateConfigChangeEnts).

    Args:
        leader: the leader of the list's term; 0 = unknown.
        started_at: the start of the present process of the last voter; None = unknown.
    """
    kept = record.voters.keys() & {each.id for each in members.members}
    if len(kept) > 1 or len(kept) == len(record.voters):
        return "orderly"
    if (leader, members.term) == (record.leader, record.term):
        return "orderly"
    before = next((record.started_at.get(each) for each in kept), None)
    if before is None:
        return "forced"
    if started_at is None:
        return "unknown"
    return "orderly" if abs(started_at - before) <= RESTART_S else "forced"


class Request(NamedTuple):
    """A linearizable read of the member list."""

    sent_s: float
    connected_s: float
    """When its connection was opened."""
    reached: Position
    """`Record.reached` when it was sent."""


class Witness(NamedTuple):
    """A voter's last linearizable read in the cluster."""

    request: Request
    ended_s: float
    seen: Observation
    """Its last status before the read."""
    position: Position | None
    """That of the status; None = it is below the record, which a lag may explain."""
    setback: str | None
    """How it is below the record, if no lag explains that."""


class History:
    """Keeps the record of one cluster up to date with its evidence."""

    def __init__(self, record: Record, evidence: Evidence) -> None:
        self._evidence = evidence
        self.begin(record)

    def begin(self, record: Record) -> None:
        """Know only a record, as at the start or after a restore."""
        self.record = record
        self._witnesses: dict[int, Witness] = {}
        self._suspected_s: dict[int, float] = {}
        """By member, since when its lists may be forced ones."""

    def is_in_doubt(self, now_s: float) -> bool:
        """Whether the next polls may show a change."""
        if self.record.change is not None:
            return False
        if witnesses := self._recent_witnesses(now_s).values():
            return all(each.position is None for each in witnesses)
        return any(now_s - each < METRICS_WAIT_S for each in self._suspected_s.values())

    # The members.

    def has_seceded(self, member_id: int) -> bool:
        """Whether a member's last list is a forced one, and the change is known."""
        return self.record.change is not None and member_id in self._suspected_s

    def rejects(
        self, members: MemberList, request: Request, leader: int, *, is_direct: bool
    ) -> bool:
        """Whether a list may be a forced one. It is not followed, so the members that it omits
        remain available to a recovery. It is a change once those members no longer form a cluster.

        Args:
            leader: as for `removal`.
            is_direct: the connection ends with the process of the member that has responded.
        """
        sender, now_s = members.member_id, members.ended_s
        since_s = self._suspected_s.pop(sender, now_s)
        earlier = self._witnesses.get(sender)
        if is_direct and earlier and earlier.request.sent_s >= request.connected_s:
            return False
        found = removal(self.record, members, leader, self._start_of_kept(members, since_s))
        if found == "orderly":
            return False
        self._suspected_s[sender] = since_s
        ids = {each.id for each in members.members}
        omitted = {each: name for each, name in self.record.voters.items() if each not in ids}
        is_certain = found == "forced" or now_s - since_s >= METRICS_WAIT_S
        if is_certain and not self._may_serve(omitted.keys(), now_s):
            self._note_change(self._eviction(sender, sorted(omitted.values())))
        return True

    def _start_of_kept(self, members: MemberList, since_s: float) -> float | None:
        """Earlier metrics may be those of the process before a restart."""
        ids = (each.id for each in members.members if each.id in self.record.voters)
        kept = self._evidence.members.get(next(ids, 0))
        if kept is None or not kept.metrics or kept.metrics[-1].asked_s < since_s:
            return None
        return kept.metrics[-1].started_at

    def _may_serve(self, omitted: Iterable[int], now_s: float) -> bool:
        """Whether these voters have just served a read, or enough of them run for an election."""
        ids = set(omitted)
        if ids & self._recent_witnesses(now_s).keys():
            return True
        members = (each for each in self._evidence.members.values() if each.id in ids)
        return sum(_may_run(each, now_s) for each in members) >= quorum_of(len(self.record.voters))

    def _eviction(self, sender: int, omitted: Sequence[str]) -> str:
        member = self._evidence.members.get(sender)
        name, seen = (member.name, member.observation) if member else (f"{sender:x}", None)
        return (
            f"{name} serves without {listed(omitted)}, and no orderly removal was seen, as after "
            f"--force-new-cluster{_revisions(self.record.reached, seen)}"
        )

    # The position.

    def take_read(self, member: PolledMember, request: Request, now_s: float) -> None:
        """Add a read whose list the evidence has followed."""
        self._note_members(member, request)
        if (seen := member.observation) is None:
            return
        earlier, spare, found = self._witnesses.get(member.id), None, None
        # On another connection, the status may be that of a new process that still replays its log.
        if earlier and request.connected_s <= earlier.ended_s <= seen.asked_s:
            found = setback(earlier.request.reached, seen)
            # etcd reads the index of a status after the revision, so it may have later writes.
            spare = earlier.seen.applied - seen.revision if seen.revision else None
        position = None
        if setback(self.record.reached, seen) is None:
            position = Position(
                revision=seen.revision, commit=seen.commit, term=seen.term, spare_entries=spare
            )
        self._witnesses[member.id] = Witness(request, now_s, seen, position, found)
        self._weigh_witnesses(now_s)

    def _note_members(self, member: PolledMember, request: Request) -> None:
        evidence = self._evidence
        voters = {each.id: each.name for each in evidence.members.values() if not each.learner}
        starts = {each: at for each, at in self.record.started_at.items() if each in voters}
        last = member.metrics[-1] if member.metrics else None
        if last is not None and last.started_at is not None and last.asked_s < request.sent_s:
            starts[member.id] = last.started_at
        self.record = replace(
            self.record,
            voters=voters,
            leader=evidence.leader,
            term=evidence.term,
            started_at=starts,
            absent=self.record.absent - {member.id},
        )

    def _weigh_witnesses(self, now_s: float) -> None:
        """One member with wrong data must neither raise the record nor report a change. So that
        takes a quorum, or else all voters that the supervisor can reach."""
        evidence, witnesses = self._evidence, self._recent_witnesses(now_s)
        others = (e for e in evidence.members.values() if not e.learner and e.id not in witnesses)
        needed = min(evidence.quorum, len(witnesses) + sum(_may_run(e, now_s) for e in others))
        setbacks = {
            evidence.members[member].name: each.setback
            for member, each in witnesses.items()
            if each.setback is not None
        }
        positions = [each.position for each in witnesses.values() if each.position is not None]
        if 0 < needed <= len(setbacks) and self.record.change is None:
            absent = (each.id for each in evidence.members.values() if not each.responds)
            self.record = replace(self.record, absent=frozenset(absent))
            self._note_change(f"at {listed(sorted(setbacks))}, {setbacks[min(setbacks)]}")
        elif 0 < needed <= len(positions) and self.record.change is None:
            reached = _advanced(self.record.reached, positions, needed)
            self.record = replace(self.record, reached=reached)

    def _recent_witnesses(self, now_s: float) -> dict[int, Witness]:
        members = self._evidence.members
        return {
            member: each
            for member, each in self._witnesses.items()
            if member in members and now_s - each.ended_s < RIVAL_S + 4 * members[member].delay_s
        }

    def _note_change(self, text: str) -> None:
        if self.record.change is None:
            self.record = replace(self.record, change=text)


def _may_run(member: PolledMember, now_s: float) -> bool:
    """A member that has not been asked yet counts."""
    return member.responds or now_s - max(member.observed_s, member.changed_s) < RIVAL_S


def _advanced(reached: Position, positions: Sequence[Position], needed: int) -> Position:
    """Raise each number to the highest that `needed` of the positions have."""

    def raised(name: str) -> int | None:
        known = [number for each in positions if (number := getattr(each, name)) is not None]
        numbers = [getattr(reached, name), *sorted(known, reverse=True)[needed - 1 : needed]]
        return max((each for each in numbers if each is not None), default=None)

    return replace(reached, **{name: raised(name) for name in Position.__struct_fields__})
