"""Serves LeaseKeepAlive and LeaseTimeToLive on any member. Only the leader tracks the time of
leases (its *clock*, `node.lease.expiry`), so a follower passes these requests on.

    ask() ──► waiting ──send_waiting()──► this member leads: confirm that, then ask the clock
                 ▲                        another one leads: send LeaseAsk, receive LeaseReply
                 └── no answer for RETRY_SECONDS, or refused ◄──┘

- **Leader check.** A deposed leader must not renew leases, so a quorum confirms the leader first.
  A renewal does not wait for the apply queue.
- **Read barrier.** Other requests wait for that queue, like a linearizable read: LeaseTimeToLive,
  and the renewal of a lease that is unknown or being revoked. Its grant or revocation may be in
  the queue. A new leader's clock knows no lease until it has applied the entries of earlier terms.
- **Retries.** Renewing twice is harmless, so lost requests are repeated until the request timeout.
  Requests for an expired lease are repeated too until its revocation is applied: the revocation may
  be lost with this leader, and the next leader would extend the lease.
- **Request numbers** are never reused, not even after a restart (the first one is random), so that
  a late reply cannot answer a newer request.

Source: etcd server/etcdserver/v3_server.go (LeaseRenew with FastLeaseKeepAlive),
server/lease/leasehttp.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from functools import partial

from conclave.node.lease.expiry import LeaseExpiry
from conclave.node.machine.errors import NoLeader, Refusal, Timeout, TooManyRequests
from conclave.node.peers.messages import Call, LeaseAsk, LeaseReply
from conclave.node.requests.reads import Reads

RETRY_SECONDS = 0.5

OnAnswer = Callable[[tuple[int, int] | Refusal], None]
Reply = Callable[[list[LeaseReply]], object]


@dataclass(slots=True)
class PendingRequest:
    """A request of a client of this member. `sent_at` 0 = not sent yet."""

    lease_id: int
    renew: bool
    done: OnAnswer
    deadline: float
    sent_at: float = 0.0


class LeaseRequests:
    """The unanswered lease requests of this member."""

    def __init__(
        self,
        clock: LeaseExpiry,
        reads: Reads,
        being_revoked: Callable[[], Container[int] | None],
        send: Callable[[int, list[Call]], object],
        now: Callable[[], float],
        timeout_seconds: float,
        pending_max: int,
        first_number: int,
    ) -> None:
        """`being_revoked` is `Revocations.unapplied`. `send` sends messages to a member. Request
        numbers count up from `first_number`."""
        self._clock = clock
        self._reads = reads
        self._being_revoked = being_revoked
        self._send = send
        self._now = now
        self._timeout_seconds = timeout_seconds
        self._pending_max = pending_max
        self._number = first_number
        self._leader = 0
        self._requests: dict[int, PendingRequest] = {}
        self._unsent: list[int] = []

    @property
    def pending(self) -> int:
        """Requests without an answer."""
        return len(self._requests)

    def ask(self, lease_id: int, renew: bool, done: OnAnswer) -> None:
        """Renew a lease, or query its time. `done` gets (remaining seconds, granted TTL); after a
        renewal, both are the TTL. (0 or -1, 0) = the lease does not exist."""
        if len(self._requests) >= self._pending_max:
            done(TooManyRequests())
            return
        self._number += 1
        deadline = self._now() + self._timeout_seconds
        self._requests[self._number] = PendingRequest(lease_id, renew, done, deadline)
        self._unsent.append(self._number)

    def send_waiting(self, leader: int, member_id: int) -> None:
        """Send the waiting requests to the leader. Called once per turn."""
        self._leader = leader
        if not self._unsent or not leader:
            return
        numbers, self._unsent = self._unsent, []
        # A late reply may have answered a request that `expire` has queued again.
        requests = [(n, self._requests[n]) for n in numbers if n in self._requests]
        if not requests:
            return
        now = self._now()
        for _, request in requests:
            request.sent_at = now
        asks = [LeaseAsk(number, request.lease_id, request.renew) for number, request in requests]
        if leader == member_id:
            self._answer_as_leader(asks, self._finish)
        else:
            self._send(leader, list(asks))

    def take(self, sender: int, calls: Sequence[Call]) -> None:
        """Handle messages of another member: its requests, and replies to ours."""
        if asks := [call for call in calls if isinstance(call, LeaseAsk)]:
            self._answer_as_leader(asks, lambda replies: self._send(sender, list(replies)))
        self._finish(call for call in calls if isinstance(call, LeaseReply))

    def expire(self, now: float) -> None:
        """Refuse requests that have timed out, and repeat those without an answer."""
        waiting = set(self._unsent)
        for number, request in list(self._requests.items()):
            if request.deadline <= now:
                del self._requests[number]
                request.done(Timeout() if self._leader else NoLeader())
            elif number not in waiting and now - request.sent_at >= RETRY_SECONDS:
                self._unsent.append(number)
        self._unsent = [number for number in self._unsent if number in self._requests]

    def _answer_as_leader(self, asks: list[LeaseAsk], reply: Reply) -> None:
        renewals: list[LeaseAsk] = []
        others: list[LeaseAsk] = []
        for ask in asks:
            (renewals if ask.renew and self._clock.knows(ask.lease_id) else others).append(ask)
        if renewals:
            self._reads.check_leader(partial(self._renew, renewals, reply))
        if others:
            self._answer_after_barrier(others, reply)

    def _renew(self, asks: list[LeaseAsk], reply: Reply) -> None:
        """Renew leases after a leader check. A lease that is being revoked is renewed too, because
        the state machine may refuse its revocation. Only the reply waits."""
        being_revoked = self._being_revoked()
        replies, uncertain = [], []
        for ask in asks:
            known, renewed = self._clock.knows(ask.lease_id), self._reply_to(ask)
            if not known or being_revoked is None or ask.lease_id in being_revoked:
                uncertain.append(ask)
            else:
                replies.append(renewed)
        if replies:
            reply(replies)
        if uncertain:
            self._answer_after_barrier(uncertain, reply)

    def _answer_after_barrier(self, asks: list[LeaseAsk], reply: Reply) -> None:
        def fresh(refusal: Refusal | None) -> None:
            if refusal is None and self._clock.leading:
                reply([self._reply_to(ask) for ask in asks])
            else:
                reply([_refused(ask) for ask in asks])

        self._reads.add(fresh, self._now())

    def _reply_to(self, ask: LeaseAsk) -> LeaseReply:
        now = self._now()
        if not ask.renew:
            return LeaseReply(ask.number, *self._clock.remaining(ask.lease_id, now), False)
        ttl = self._clock.renew(ask.lease_id, now)
        return _refused(ask) if ttl is None else LeaseReply(ask.number, ttl, ttl, False)

    def _finish(self, replies: Iterable[LeaseReply]) -> None:
        for reply in replies:
            if reply.refused:
                continue  # `expire` repeats the request
            request = self._requests.pop(reply.number, None)
            if request is not None:
                request.done((reply.remaining, reply.granted))


def _refused(ask: LeaseAsk) -> LeaseReply:
    return LeaseReply(ask.number, 0, 0, True)
