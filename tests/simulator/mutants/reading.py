"""Planted bugs in linearizable reads."""

from __future__ import annotations

from collections import deque

import pytest

from conclave.node.raft import leader, read_index, replication
from conclave.node.raft import raft as raft_module
from conclave.node.raft.message import HeartbeatReply
from conclave.node.raft.progress import Progress
from conclave.node.raft.quorum import Quorum
from conclave.node.raft.raft import Raft
from conclave.node.raft.read_round import ReadRounds, Round
from conclave.node.requests.reads import Reads
from tests.simulator.mutants.mutant import mutant


@mutant(12, "a read index without a quorum", family="revolt")
def read_without_quorum(patch: pytest.MonkeyPatch) -> None:
    """A leader answers reads without confirming that it still leads. A deposed leader returns old
    data.

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """

    def release(self: ReadRounds, quorum: Quorum) -> list[Round]:
        released = list(self._open)
        self._open.clear()
        self.pending -= sum(len(done.requests) for done in released)
        return released

    patch.setattr(ReadRounds, "release", release)


@mutant(44, "a read misses what a follower has committed before the leader")
def blind_to_early_commits(patch: pytest.MonkeyPatch) -> None:
    """A client reads an old value after a follower has acknowledged a newer one.

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """
    patch.setattr(read_index, "_newest_commit", lambda raft: raft.log.commit)


@mutant(45, "a confirmed read outlives its leader")
def confirmed_read_kept(patch: pytest.MonkeyPatch) -> None:
    """Readers keep a read index with entries that the next leader does not have. Their round stays
    first in the queue after they have timed out, and blocks all later ones until enough is written.

    Caught by: 12, a member at rest answers no read.
    """
    leader_changed, expire = Reads.leader_changed, Reads.expire

    def keep_confirmed(self: Reads) -> None:
        confirmed, self._confirmed = self._confirmed, deque()
        leader_changed(self)
        self._confirmed = confirmed

    def keep_empty_rounds(self: Reads, now: float) -> None:
        confirmed = self._confirmed.copy()
        expire(self, now)
        self._confirmed = confirmed

    patch.setattr(Reads, "leader_changed", keep_confirmed)
    patch.setattr(Reads, "expire", keep_empty_rounds)


@mutant(46, "a repeated question discards the answer to the one before")
def late_answer_discarded(patch: pytest.MonkeyPatch) -> None:
    """Only the answer to the newest round counts. Over a slow link it never arrives in time.

    Caught by: 12, a member at rest answers no read.
    """
    confirmed = Reads.confirmed

    def confirm_newest(self: Reads, context: int, index: int) -> None:
        if context == self._context:
            confirmed(self, context, index)

    patch.setattr(Reads, "confirmed", confirm_newest)


@mutant(13, "a read index before the own term commits")
def read_before_commit(patch: pytest.MonkeyPatch) -> None:
    """A new leader uses its commit index before an entry of its own term is committed. The leader
    before may have committed and acknowledged more (etcd #7331).

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """

    def round_due(raft: Raft) -> bool:
        return bool(raft.reads.waiting)

    patch.setattr(read_index, "round_due", round_due)


@mutant(14, "a repeated question uses its context again")
def context_reused(patch: pytest.MonkeyPatch) -> None:
    """A repeated read index request keeps its context. The late answer to the first request then
    releases reads that began in between (etcd #20418).

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """

    start_round = Reads.start

    def start(self: Reads, now: float) -> int:
        self._context -= bool(self._asking)
        return start_round(self, now)

    patch.setattr(Reads, "start", start)


@mutant(15, "confirmations of a read outlive the term", family="revolt")
def confirmations_kept(patch: pytest.MonkeyPatch) -> None:
    """A member that leads again restarts its rounds at one, but keeps the confirmations of its
    earlier term. Its first rounds are confirmed without any reply.

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """
    reset = Raft._reset

    def forgetful_reset(self: Raft, term: int) -> None:
        acked = self.reads._acked
        reset(self, term)
        self.reads._acked = acked

    patch.setattr(Raft, "_reset", forgetful_reset)


class LeaseRounds(ReadRounds):
    """Read rounds that need no heartbeats while a quorum has replied within the lease."""

    LEASE_TIMEOUTS = 1.0
    """Length of the lease in election timeouts."""
    ENDS_WITH_TRANSFER = True

    def __init__(self, pending_max: int) -> None:
        super().__init__(pending_max)
        self.now = 0
        """Ticks of this leader."""
        self.heard: dict[int, int] = {}
        """Tick of each member's last reply."""

    def has_lease(self, raft: Raft) -> bool:
        """Whether a quorum has replied within the lease."""
        if raft.transferee and self.ENDS_WITH_TRANSFER:
            return False
        since = self.now - self.LEASE_TIMEOUTS * raft.config.election_ticks
        self.heard[raft.id] = self.now
        quorum, newest = raft.tracker.quorum, -(10**9)
        heard = {member: self.heard.get(member, newest) for member in quorum.members()}
        return quorum.agreed(heard) >= since


class LongLeaseRounds(LeaseRounds):
    """A lease twice as long as voters support their leader."""

    LEASE_TIMEOUTS = 2.0


class TransferredLeaseRounds(LeaseRounds):
    """A lease that is short enough for the worst clocks, but continues during a transfer."""

    LEASE_TIMEOUTS = 0.5
    ENDS_WITH_TRANSFER = False


def _plant_lease(patch: pytest.MonkeyPatch, rounds: type[LeaseRounds]) -> None:
    flush, tick = read_index.flush, leader.tick
    handle_heartbeat_reply = replication.handle_heartbeat_reply

    def lease_flush(raft: Raft) -> None:
        reads = raft.reads
        if isinstance(reads, rounds) and read_index.round_due(raft) and reads.has_lease(raft):
            waiting, reads.waiting = reads.waiting, []
            reads.pending -= len(waiting)
            read_index._answer(raft, waiting, raft.log.commit)
        else:
            flush(raft)

    def counting_tick(raft: Raft, count: int = 1) -> None:
        if isinstance(raft.reads, rounds):
            raft.reads.now += count
        tick(raft, count)

    def noting_reply(raft: Raft, message: HeartbeatReply, progress: Progress) -> None:
        if isinstance(raft.reads, rounds):
            raft.reads.heard[message.sender] = raft.reads.now
        handle_heartbeat_reply(raft, message, progress)

    patch.setattr(raft_module, "ReadRounds", rounds)
    patch.setattr(read_index, "flush", lease_flush)
    patch.setattr(leader, "tick", counting_tick)
    patch.setattr(replication, "handle_heartbeat_reply", noting_reply)


@mutant(16, "reads on a lease of two timeouts", family="revolt")
def lease_too_long(patch: pytest.MonkeyPatch) -> None:
    """The leader answers reads on its own for two election timeouts after a quorum has replied.
    Voters support it for one only, and may have elected another leader.

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """
    _plant_lease(patch, LongLeaseRounds)


@mutant(17, "the lease is kept during a transfer", family="revolt")
def lease_kept_in_transfer(patch: pytest.MonkeyPatch) -> None:
    """The leader keeps a lease that is otherwise short enough while it transfers leadership. The
    target campaigns at once, and voters accept that.

    Caught by: 8, a read below what was acknowledged before it began; 9, the clients' history.
    """
    _plant_lease(patch, TransferredLeaseRounds)
