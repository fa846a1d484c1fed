"""Keeps this member connected to the other members of the Raft configuration.

The *mesh* is the transport between members. A *call* is a message that is not part of Raft
(`node.peers.messages`). Three cases need more than the configuration:

- **Removed members** get a `RemovalNotice` and stay connected for a second, so that the notice is
  sent before the socket closes. A member that was down gets it when it reconnects. Its own
  messages are ignored: after `--force-new-cluster`, it may lead the other removed members.
- **Joining members** have no configuration before their first snapshot. Until then they accept
  messages from all members that they were started with.
- **Returning members** may not know the current leader, because members changed while they were
  down. After a time without a leader, a member asks its peers who leads and connects to that member
  *provisionally*, until the configuration confirms it. If there is no leader, it connects to all
  possible ones, since one of them may need its vote. The members that it was started with are asked
  too, because all others may have been removed.

Source: etcd server/etcdserver/api/rafthttp (addRemoteFromRequest), for the same reason.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from conclave.node.peers.addresses import AddressBook
from conclave.node.peers.messages import Call, LeaderAsk, LeaderReply, LinkMeter, RemovalNotice
from conclave.node.raft.message import NO_MEMBER, ConfState
from conclave.transport.mesh.mesh import MeshPort

REMOVAL_NOTICE_SECONDS = 1.0
"""A removed member stays connected for this time."""


class Connections:
    """The peers of one member."""

    def __init__(
        self,
        member_id: int,
        initial: Iterable[int],
        mesh: MeshPort,
        links: LinkMeter,
        addresses: AddressBook,
        call: Callable[[int, list[Call]], object],
        removed: Callable[[int], bool],
        clock: Callable[[], float],
        leader_timeout_s: float,
    ) -> None:
        """Start without peers.

        Args:
            initial: the members that this one was started with.
            call: sends calls to one member.
            removed: whether a member was removed from the cluster.
            leader_timeout_s: time without a leader before the peers are asked for one.
        """
        self._member_id = member_id
        self._initial = frozenset(initial)
        self._mesh = mesh
        self._links = links
        self._addresses = addresses
        self._call = call
        self._removed = removed
        self._clock = clock
        self._leader_timeout_s = leader_timeout_s
        self._leader_seen_at = clock()
        """When a leader was known, or the peers were last asked for one."""
        self._provisional: set[int] = set()
        self._disconnect_at: dict[int, float] = {}
        """Removed members that are still connected."""
        self.ignored: set[int] = set()
        """Removed members that have reconnected. The loop drops their frames."""

    def set_configuration(self, conf: ConfState) -> None:
        """Connect to the members of `conf` and disconnect all others at once."""
        self._disconnect_at.clear()
        wanted = self._connect(conf)
        self._provisional.clear()
        for peer in set(self._mesh.peers()) - wanted:
            self._disconnect(peer)

    def apply_change(self, conf: ConfState) -> None:
        """Apply a membership change. Removed members are notified before they are disconnected."""
        wanted = self._connect(conf)
        self._provisional -= wanted
        kept = wanted | self._disconnect_at.keys() | self._provisional
        for peer in sorted(set(self._mesh.peers()) - kept):
            self._call(peer, [RemovalNotice()])
            self._disconnect_at[peer] = self._clock() + REMOVAL_NOTICE_SECONDS

    def tick(self, now: float, leader: int, up_to_date: bool) -> None:
        """Disconnect removed peers after a grace period, follow address changes, and look for a
        leader if none is known.

        `up_to_date`: this member has applied an entry of the leader's term, and with it all entries
        that were committed before.
        """
        self._mesh.refresh()
        for peer in filter(self._removed, self._mesh.take_unknown_peers()):
            self._mesh.add_peer(peer)
            self.ignored.add(peer)
            self._disconnect_at[peer] = now + REMOVAL_NOTICE_SECONDS
        for peer, until in list(self._disconnect_at.items()):
            self._call(peer, [RemovalNotice()])
            if until <= now:
                del self._disconnect_at[peer]
                self._disconnect(peer)
        if leader:
            self._leader_seen_at = now
            if up_to_date:
                self._addresses.forget_announced()
            for peer in sorted(self._provisional - {leader}):
                self._provisional.discard(peer)
                self._disconnect(peer)
        elif now - self._leader_seen_at >= self._leader_timeout_s:
            self._leader_seen_at = now
            self._ask_for_leader()

    def take(self, sender: int, calls: Sequence[Call], leader: int) -> None:
        """Handle calls from another member. `leader` is the leader known here, 0 = none."""
        for call in calls:
            if isinstance(call, LeaderAsk):
                able = [leader] if leader else [m for m in self._mesh.peers() if m != sender]
                for member in able:
                    self._call(sender, [LeaderReply(member, self._addresses.address(member))])
            elif isinstance(call, LeaderReply) and not leader:
                self._connect_to_unknown_leader(call.leader, call.address)

    def _ask_for_leader(self) -> None:
        for peer in sorted(self._initial - {self._member_id, *self._mesh.peers()}):
            if not self._removed(peer):
                self._connect_provisionally(peer)
        for peer in self._mesh.peers():
            self._call(peer, [LeaderAsk()])

    def _connect_to_unknown_leader(self, leader: int, address: str) -> None:
        """Connect to a leader that is not in the configuration known here."""
        known = (NO_MEMBER, self._member_id, *self._mesh.peers())
        if leader not in known and not self._removed(leader):
            self._addresses.set_leader_address(leader, address)
            self._connect_provisionally(leader)

    def _connect_provisionally(self, peer: int) -> None:
        self._provisional.add(peer)
        self._mesh.add_peer(peer)

    def _connect(self, conf: ConfState) -> set[int]:
        """Connect to the other members of `conf` and return them."""
        members = {*conf.voters, *conf.learners} or self._initial
        wanted = set(members) - {self._member_id}
        for peer in sorted(wanted):
            self._mesh.add_peer(peer)
        return wanted

    def _disconnect(self, peer: int) -> None:
        self._mesh.remove_peer(peer)
        self._links.drop_link(peer)
