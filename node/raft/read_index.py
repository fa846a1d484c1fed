"""Linearizable reads without writing to the log (ReadIndex).

The leader notes its commit index and confirms with a round of heartbeats that it still leads. Then
it answers with the index, and the reader waits until that index is applied. Lease-based reads are
not offered, because they need clocks that can be trusted while processes are paused.

Source: Raft thesis §6.4; Raft paper §8.
"""

from __future__ import annotations

from collections.abc import Sequence

from conclave.node.raft import replication
from conclave.node.raft.message import ReadIndex, ReadIndexReply
from conclave.node.raft.quorum import majority
from conclave.node.raft.raft import Raft
from conclave.node.raft.read_round import ReadRequest
from conclave.node.raft.ready import NoteKind, ReadState, Role


def request(raft: Raft, context: int) -> bool:
    """Start a read for this member. Returns False if no leader is known or too many reads wait."""
    if raft.role is Role.LEADER:
        return raft.reads.request(raft.id, context)
    if not raft.leader:
        return False
    raft.send(ReadIndex(raft.id, raft.leader, raft.term, context))
    return True


def handle_request(raft: Raft, message: ReadIndex) -> None:
    """Start a read for a follower, which retries if no answer arrives.

    With up to three voters, leader and follower are a quorum, and the request itself confirms the
    leader. The follower was still in this term when it sent the request, after the read had begun.
    So no quorum had elected a later leader by then, and no heartbeat round is needed. Other reads
    are not confirmed, because they may have begun after the request was sent.
    """
    if raft.committed_in_term() and raft.tracker.quorum.formed_by(raft.id, message.sender):
        _answer(raft, [ReadRequest(message.sender, message.context)], _newest_commit(raft))
        return
    if not raft.reads.request(message.sender, message.context):
        raft.note(NoteKind.READS_DROPPED, "too many pending reads", message.sender)


def round_due(raft: Raft) -> bool:
    """Whether reads wait and a round may start. Before the first commit of its term, the leader's
    commit index may be lower than that of an acknowledged write."""
    return bool(raft.reads.waiting) and raft.committed_in_term()


def flush(raft: Raft) -> None:
    """Start one round for all reads that arrived since the last turn."""
    if round_due(raft):
        asked = _first_recipients(raft)
        counter = raft.reads.open(_newest_commit(raft))
        replication.send_heartbeats(raft, asked)
        acknowledge(raft, raft.id, counter)


def repeat(raft: Raft) -> None:
    """After a tick: ask all voters, if a round is not confirmed yet."""
    if raft.reads.unconfirmed:
        replication.send_heartbeats(raft, raft.tracker.quorum.members())


def _first_recipients(raft: Raft) -> Sequence[int]:
    """Return the voters that get the first heartbeats of a round.

    With `RaftConfig.deferred_appends`, these are only as many as a quorum needs. Those that
    answered the latest round are chosen. If one of them hangs, `repeat` asks the others, and the
    read takes one tick longer.
    """
    quorum, rounds = raft.tracker.quorum, raft.reads
    if not raft.config.deferred_appends or quorum.outgoing or rounds.unconfirmed:
        return quorum.members()
    others = [member for member in quorum.voters if member != raft.id]
    others.sort(key=rounds.latest_answer, reverse=True)
    return others[: majority(len(quorum.voters)) - (raft.id in quorum)]


def acknowledge(raft: Raft, member: int, counter: int) -> None:
    """`member` has answered a heartbeat of round `counter`."""
    if 0 < counter <= raft.reads.counter:
        raft.reads.acknowledge(member, counter)
        for confirmed in raft.reads.release(raft.tracker.quorum):
            _answer(raft, confirmed.requests, confirmed.index)


def _newest_commit(raft: Raft) -> int:
    """Return the highest index that any member may have committed. A follower can be ahead of the
    leader, see `node.raft.early_commit`."""
    return max(raft.log.commit, raft.announced)


def _answer(raft: Raft, requests: Sequence[ReadRequest], index: int) -> None:
    """Let these reads run once `index` is applied."""
    for asked in requests:
        if asked.member == raft.id:
            raft.read_states.append(ReadState(asked.context, index))
        else:
            raft.send(ReadIndexReply(raft.id, asked.member, raft.term, asked.context, index))
            replication.await_commit(raft, asked.member, index)
