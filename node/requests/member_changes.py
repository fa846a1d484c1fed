"""Adds, removes and promotes members. Any member takes the request, the leader decides on it.

    ask() ──► waiting ──send_waiting()──► this member leads: check, propose
                 ▲                        another one leads: send ChangeAsk, receive ChangeReply
                 │                                    │
                 └── busy: at the next `expire` ── the leader's verdict ── refused ──► answered
                                                      │ accepted
                                                      ▼
                                      the entry is applied ──complete()──► answered

- **Checks.** Only the leader knows which members are active and how far a learner has caught up, so
  it checks every change. Conditions that depend on the log alone are checked again when the entry
  is applied, because another change may have come first.
- **Retries.** A leader that does not reply may have proposed the change, so the request is not
  repeated in the same term, and leaders of other terms ignore it. Once an entry of a newer term is
  applied, a change of an older term is either applied or lost for good. A lost change is requested
  again and cannot happen twice.
- **Snapshots.** If a snapshot has replaced that part of the log, the outcome is unknown, and the
  client gets an error that says so. A repeated change might be refused although the first one
  succeeded.
- **Active voters** are those that the leader has heard from within an election timeout. etcd
  requires a connection of five seconds, which only delays clients of a new cluster.
- **Removed members** are disconnected by their peers, often before they receive the commit. The
  peers therefore send a `RemovalNotice` first. It sets `removed`, as does applying the own removal.

Source: etcd server/etcdserver/server.go (AddMember, mayRemoveMember, PromoteMember),
server/etcdserver/api/membership/cluster.go (IsReadyToAddVotingMember and the like).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from google.protobuf.message import DecodeError

from conclave.node.machine import errors
from conclave.node.machine.answer import Answer, OnOutcome
from conclave.node.machine.envelope import RequestKind, pack
from conclave.node.machine.errors import LeaderFailed, Refusal, Timeout, TooManyRequests
from conclave.node.machine.machine import Machine
from conclave.node.peers.messages import Call, ChangeAsk, ChangeReply, RemovalNotice
from conclave.node.proto import rpc_pb2
from conclave.node.raft.core import Core
from conclave.node.raft.message import ConfChange, ConfChangeKind, ConfState
from conclave.node.raft.proposal import READY_PERCENT
from conclave.node.raft.quorum import majority
from conclave.node.raft.ready import Proposed

PENDING_MAX = 64
"""Open requests of this member. Changes are made one at a time."""
KINDS = (RequestKind.MEMBER_ADD, RequestKind.MEMBER_REMOVE, RequestKind.MEMBER_PROMOTE)
ACCEPTED = ""
"""The leader has proposed the change. The answer follows when it is applied."""
BUSY = "busy"
"""The receiver does not lead in that term, or cannot propose now. The request is repeated."""
VERDICTS: dict[str, Refusal] = {
    type(refusal).__name__: refusal
    for refusal in (
        errors.MemberNotFound(),
        errors.MemberExists(),
        errors.PeerUrlExists(),
        errors.TooManyLearners(),
        errors.MemberNotLearner(),
        errors.LearnerNotReady(),
        errors.NotEnoughStarted(),
        errors.Unhealthy(),
    )
}
"""Refusals by the names with which the leader sends them."""


@dataclass(slots=True)
class PendingChange:
    """A change that a client of this member waits for."""

    kind: RequestKind
    member: rpc_pb2.Member
    done: OnOutcome
    deadline: float
    term: int = 0
    """The term in which it was sent to the leader; 0 = not sent."""
    maybe_in_snapshot: bool = False
    """An installed snapshot may contain the change."""


class MemberChanges:
    """The unanswered changes of this member, and the leader's decisions on changes."""

    def __init__(
        self,
        member_id: int,
        core: Core,
        machine: Callable[[], Machine],
        conf: Callable[[], ConfState],
        send: Callable[[int, list[Call]], object],
        first_number: int,
        timeout_seconds: float,
    ) -> None:
        """`machine` and `conf` return the applied state, `send` sends messages to a member. Request
        numbers count up from `first_number`, which is random for each process."""
        self._member_id = member_id
        self._core = core
        self._machine = machine
        self._conf = conf
        self._send = send
        self._number = first_number
        self._timeout_seconds = timeout_seconds
        self._asked: dict[int, PendingChange] = {}
        self._waiting: list[int] = []
        self._busy: list[int] = []
        self.removed = False
        """This member has been removed from the cluster."""

    def ask(self, kind: RequestKind, member: rpc_pb2.Member, done: OnOutcome, now: float) -> None:
        """Request a change of `member`; `kind` is one of KINDS."""
        if len(self._asked) >= PENDING_MAX:
            done(TooManyRequests())
            return
        self._number += 1
        self._asked[self._number] = PendingChange(kind, member, done, now + self._timeout_seconds)
        self._waiting.append(self._number)

    def send_waiting(self, leader: int, term: int) -> None:
        """Send the waiting requests to the leader of `term`. Called once per turn."""
        if not self._waiting or not leader:
            return
        numbers, self._waiting = self._waiting, []
        for number in numbers:
            asked = self._asked.get(number)
            if asked is None:
                continue
            asked.term = term
            ask = ChangeAsk(number, term, asked.kind, asked.member.SerializeToString())
            if leader == self._member_id:
                self._take_reply(
                    ChangeReply(number, term, self._propose_if_allowed(self._member_id, ask))
                )
            else:
                self._send(leader, [ask])

    def take(self, sender: int, calls: Sequence[Call]) -> None:
        """Handle messages of another member: its requests, and replies to ours."""
        for call in calls:
            if isinstance(call, ChangeAsk):
                self._answer(sender, call)
            elif isinstance(call, ChangeReply):
                self._take_reply(call)
            elif isinstance(call, RemovalNotice):
                self.leave()

    def complete(self, origin: int, number: int, outcome: Answer | Refusal) -> None:
        """A change was applied: answer its client, if it is one of this member."""
        if origin == self._member_id:
            asked = self._asked.pop(number, None)
            if asked is not None:
                asked.done(outcome)

    def term_applied(self, term: int) -> None:
        """The first entry of a new term is about to be applied. Older changes that are not applied
        by now are lost and are requested again."""
        for number, asked in list(self._asked.items()):
            if not 0 < asked.term < term:
                continue
            if asked.maybe_in_snapshot:
                del self._asked[number]
                asked.done(LeaderFailed())
            else:
                asked.term = 0
                self._waiting.append(number)

    def snapshot_installed(self, term: int) -> None:
        """A snapshot up to an entry of `term` was installed. It may contain changes of that term or
        older ones. Changes of the same term may still be applied or refused, so they stay open."""
        for number, asked in list(self._asked.items()):
            if 0 < asked.term <= term:
                asked.maybe_in_snapshot = True
                if asked.term < term:
                    del self._asked[number]
                    asked.done(LeaderFailed())

    def leave(self) -> None:
        """This member has been removed. Answer the clients that asked for that, before it stops."""
        self.removed = True
        for number, asked in list(self._asked.items()):
            if (asked.kind, asked.member.ID) == (RequestKind.MEMBER_REMOVE, self._member_id):
                del self._asked[number]
                asked.done(Answer(0, b""))

    def expire(self, now: float) -> None:
        """Refuse requests that have timed out, and repeat those that met a busy leader."""
        for number, asked in list(self._asked.items()):
            if asked.deadline <= now:
                del self._asked[number]
                asked.done(Timeout())
        self._waiting += self._busy
        self._busy = []

    def _take_reply(self, reply: ChangeReply) -> None:
        asked = self._asked.get(reply.number)
        if asked is None or asked.term != reply.term:
            return
        if reply.verdict == BUSY:
            asked.term, asked.maybe_in_snapshot = 0, False
            self._busy.append(reply.number)
        elif reply.verdict in VERDICTS:
            del self._asked[reply.number]
            asked.done(VERDICTS[reply.verdict])

    # -- as the leader -------------------------------------------------------------------------

    def _answer(self, sender: int, call: ChangeAsk) -> None:
        """Decide on another member's change. Malformed requests are ignored, because they must not
        enter the log."""
        with suppress(DecodeError):
            if call.kind in KINDS:
                verdict = self._propose_if_allowed(sender, call)
                self._send(sender, [ChangeReply(call.number, call.term, verdict)])

    def _propose_if_allowed(self, origin: int, ask: ChangeAsk) -> str:
        """Propose a change if it is allowed. Returns the verdict.

        Raises:
            DecodeError: the request is malformed.
        """
        member = rpc_pb2.Member.FromString(ask.request)
        if not self._core.leads or self._core.term != ask.term:
            return BUSY
        refusal = self._refusal(ask.kind, member)
        if refusal is not None:
            return type(refusal).__name__
        context = pack(ask.kind, origin, ask.number, ask.request)
        change = ConfChange(_conf_kind(ask.kind, member), member.ID, context)
        match self._core.propose_conf_change(change, forward=False):
            case Proposed.ACCEPTED:
                return ACCEPTED
            case Proposed.REFUSED:
                return errors.Unhealthy.__name__
            case _:
                return BUSY

    def _refusal(self, kind: int, member: rpc_pb2.Member) -> Refusal | None:
        conf = self._conf()
        refusal = self._machine().check_members(kind, member, conf.voters, conf.learners)
        if refusal is not None:
            return refusal
        if kind == RequestKind.MEMBER_PROMOTE and not self._caught_up(member.ID):
            return errors.LearnerNotReady()
        return None if self._enough_started(kind, member, conf) else errors.NotEnoughStarted()

    def _caught_up(self, learner: int) -> bool:
        status = self._core.status()
        progress = status.progress.get(learner)
        match = progress.match if progress is not None else 0
        return match * 100 >= status.last_index * READY_PERCENT

    def _enough_started(self, kind: int, member: rpc_pb2.Member, conf: ConfState) -> bool:
        """Whether a majority of the resulting voters has ever started. A member that never started
        has no name. A single member may always add a second one."""
        named = {record.id for record in self._machine().members() if record.name}
        voters = {*conf.voters}
        started = len(named & (voters - {member.ID}))
        if kind == RequestKind.MEMBER_REMOVE:
            left = voters - {member.ID}
            return member.ID in conf.learners or (bool(left) and started >= majority(len(left)))
        if member.isLearner:
            return True
        if kind == RequestKind.MEMBER_PROMOTE:
            return started + 1 >= majority(len(voters) + 1)
        return started >= majority(len(voters) + 1) or started == len(voters) == 1


def _conf_kind(kind: int, member: rpc_pb2.Member) -> ConfChangeKind:
    if kind == RequestKind.MEMBER_REMOVE:
        return ConfChangeKind.REMOVE
    learner = kind == RequestKind.MEMBER_ADD and member.isLearner
    return ConfChangeKind.ADD_LEARNER if learner else ConfChangeKind.ADD_VOTER
