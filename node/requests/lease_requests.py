"""Serves LeaseKeepAlive and LeaseTimeToLive on any member. Only the leader tracks the time of
leases (its *clock*, `node.lease.expiry`), so a follower passes these requests on.

    ask() ──► waiting ──send_waiting()──► this member leads: read barrier, then the clock
                 ▲                        another one leads: send LeaseAsk, receive LeaseReply
                 └── no answer for RETRY_SECONDS, or refused ◄──┘

- **Read barrier.** A deposed leader must not renew leases, so every request passes a linearizable
  read first. All requests of a turn share one.
- **Retries.** Renewing twice is harmless, so lost requests are repeated until the request timeout.
  Requests for an expired lease are repeated too until its revocation is applied: the revocation may
  be lost with this leader, and the next leader would extend the lease.
- **Request numbers** are never reused, not even after a restart (the first one is random), so that
  a late reply cannot answer a newer request.

Source: etcd server/etcdserver/v3_server.go (LeaseRenew), server/lease/leasehttp.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from conclave.node.lease.expiry import LeaseExpiry
from conclave.node.machine.errors import NoLeader, Refusal, Timeout, TooManyRequests
from conclave.node.peers.messages import Call, LeaseAsk, LeaseReply
from conclave.node.requests.reads import OnFresh

RETRY_SECONDS = 0.5

OnAnswer = Callable[[tuple[int, int] | Refusal], None]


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
        barrier: Callable[[OnFresh], None],
        send: Callable[[int, list[Call]], object],
        now: Callable[[], float],
        timeout_seconds: float,
        pending_max: int,
        first_number: int,
    ) -> None:
        """`barrier` is a linearizable read, `send` sends messages to a member. Request numbers
        count up from `first_number`."""
        self._clock = clock
        self._barrier = barrier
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
        if leader == member_id:
            self._answer_as_leader([(n, r.lease_id, r.renew) for n, r in requests], self._finish)
        else:
            self._send(leader, [LeaseAsk(n, r.lease_id, r.renew) for n, r in requests])

    def take(self, sender: int, calls: Sequence[Call]) -> None:
        """Handle messages of another member: its requests, and replies to ours."""
        asks = [(c.number, c.lease_id, c.renew) for c in calls if isinstance(c, LeaseAsk)]
        if asks:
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

    def _answer_as_leader(
        self,
        asks: list[tuple[int, int, bool]],
        reply: Callable[[Iterable[LeaseReply]], object],
    ) -> None:
        """Answer from the clock after a read barrier has confirmed that this member leads."""

        def fresh(refusal: Refusal | None) -> None:
            refused = refusal is not None or not self._clock.leading
            reply([self._reply_to(*ask, refused=refused) for ask in asks])

        self._barrier(fresh)

    def _reply_to(self, number: int, lease_id: int, renew: bool, *, refused: bool) -> LeaseReply:
        if refused:
            return LeaseReply(number, 0, 0, True)
        now = self._now()
        if renew:
            ttl = self._clock.renew(lease_id, now)
            if ttl is None:
                return LeaseReply(number, 0, 0, True)
            return LeaseReply(number, ttl, ttl, False)
        remaining, granted = self._clock.remaining(lease_id, now)
        return LeaseReply(number, remaining, granted, False)

    def _finish(self, replies: Iterable[LeaseReply]) -> None:
        for reply in replies:
            if reply.refused:
                continue  # `expire` repeats the request
            request = self._requests.pop(reply.number, None)
            if request is not None:
                request.done((reply.remaining, reply.granted))
