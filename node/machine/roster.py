"""The member list (roster): the names and URLs of the members, and the IDs of removed members.

A new member is added with its peer URLs only. After its start, it publishes its name and client
URLs, and so do founding members. The ID of a removed member is never used again, because a member
that returned with an empty disk would have forgotten its votes.

Source: etcd server/etcdserver/api/membership (cluster.go: ValidateConfigurationChange).
"""

from __future__ import annotations

from collections.abc import Collection

from conclave.node.machine.answer import Operation
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import (
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    PeerUrlExists,
    Refusal,
    TooManyLearners,
)
from conclave.node.machine.record import MEMBER, REMOVED, table_end
from conclave.node.machine.view import View
from conclave.node.metrics.status import MemberRecord
from conclave.node.proto import rpc

LEARNERS_MAX = 1
"""The default of etcd's --max-learners."""
_ID_BYTES = 8


class Roster:
    """The members' records, kept in memory too."""

    __slots__ = ("_members", "_removed")

    def __init__(self, view: View) -> None:
        """Load the records from `view`."""
        self._members: dict[int, MemberRecord] = {}
        for _, stored in view.scan(MEMBER, table_end(MEMBER)):
            self._cache_member(rpc.Member.FromString(stored))
        self._removed = {
            int.from_bytes(key[len(REMOVED) :], "big")
            for key, _ in view.scan(REMOVED, table_end(REMOVED))
        }

    def members(self) -> list[MemberRecord]:
        """All members, sorted by ID."""
        return [self._members[member] for member in sorted(self._members)]

    def check(
        self,
        kind: int,
        member: rpc.Member,
        voters: Collection[int],
        learners: Collection[int],
    ) -> Refusal | None:
        """Return why a membership change must not be applied, or None. `kind` is ADD, REMOVE or
        PROMOTE."""
        if kind == RequestKind.MEMBER_ADD:
            return self._check_new(member, voters, learners)
        if member.ID not in voters and member.ID not in learners:
            return MemberNotFound()
        if kind == RequestKind.MEMBER_PROMOTE and member.ID not in learners:
            return MemberNotLearner()
        return None

    def has_removed(self, member_id: int) -> bool:
        """Whether the member was removed."""
        return member_id in self._removed

    def add(self, member: rpc.Member) -> list[Operation]:
        """Add a member. It has no name before its first start."""
        return self._write(rpc.Member(ID=member.ID, peerURLs=member.peerURLs))

    def remove(self, member_id: int) -> list[Operation]:
        """Remove a member. Its ID is never used again."""
        self._members.pop(member_id, None)
        self._removed.add(member_id)
        key = member_id.to_bytes(_ID_BYTES, "big")
        return [(MEMBER + key, None), (REMOVED + key, b"")]

    def readmit(self, member_id: int) -> list[Operation]:
        """Forget the removal of a member whose data becomes that of a new cluster."""
        self._removed.discard(member_id)
        return [(REMOVED + member_id.to_bytes(_ID_BYTES, "big"), None)]

    def publish(self, member: rpc.Member) -> list[Operation]:
        """Store the name and URLs that a member has published. Peer URLs that an operator has set
        are kept. Messages of removed members are ignored."""
        if member.ID in self._removed:
            return []
        entered = self._members.get(member.ID)
        urls = () if entered is None or entered.in_directory else entered.peer_urls
        return self._write(
            rpc.Member(
                ID=member.ID,
                name=member.name,
                peerURLs=urls or member.peerURLs,
                clientURLs=member.clientURLs,
            )
        )

    def update(self, member: rpc.Member) -> list[Operation] | Refusal:
        """Change the peer URLs of a member."""
        entered = self._members.get(member.ID)
        if entered is None:
            return MemberNotFound()
        if self._urls_taken(member):
            return PeerUrlExists()
        return self._write(
            rpc.Member(
                ID=member.ID,
                name=entered.name,
                peerURLs=member.peerURLs,
                clientURLs=entered.client_urls,
            )
        )

    def _check_new(
        self, member: rpc.Member, voters: Collection[int], learners: Collection[int]
    ) -> Refusal | None:
        if member.ID in self._removed:
            return MemberNotFound()
        if member.ID in voters or member.ID in learners:
            return MemberExists()
        if self._urls_taken(member):
            return PeerUrlExists()
        if member.isLearner and len(learners) >= LEARNERS_MAX:
            return TooManyLearners()
        return None

    def _urls_taken(self, member: rpc.Member) -> bool:
        urls = {*member.peerURLs}
        others = [entered for entered in self._members.values() if entered.id != member.ID]
        return any(urls & {*entered.peer_urls} for entered in others)

    def _write(self, member: rpc.Member) -> list[Operation]:
        self._cache_member(member)
        return [(MEMBER + member.ID.to_bytes(_ID_BYTES, "big"), member.SerializeToString())]

    def _cache_member(self, member: rpc.Member) -> None:
        self._members[member.ID] = MemberRecord(
            member.ID, member.name, tuple(member.peerURLs), tuple(member.clientURLs)
        )
