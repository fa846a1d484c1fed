"""etcdserverpb.Lease: grants, renews and lists leases.

Grants and revocations go through the log. The remaining time comes from the leader's clock. A lease
ID that the server chooses is generated here, before the request enters the log, so that all members
apply the same ID.
Source: etcd server/etcdserver/api/v3rpc/lease.go.
"""

from __future__ import annotations

import random
from collections import deque
from dataclasses import dataclass
from functools import partial

from conclave.node.api.call import Call, Stream, StreamCall
from conclave.node.api.identity import authenticate_or_fail
from conclave.node.api.member import Member
from conclave.node.api.reading import answer_in_steps, when_scans_may_run
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.machine.errors import Refusal, Timeout, TooManyRequests
from conclave.node.proto import rpc

LEASE_ID_BITS = 63
"""Lease IDs are positive int64 numbers."""
RENEWALS_MAX = 1_000
"""Renewals in flight on one stream. As many more may wait before the client
is slowed down."""
FULL_RETRY_SECONDS = 0.02
"""Pause of a stream when the member has no room for its renewals."""
ORDER_SECONDS = 0.25
"""Time for which a response waits for the earlier ones of its stream."""


class Lease:
    """LeaseGrant, LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive, LeaseLeases."""

    def __init__(self, member: Member, rng: random.Random) -> None:
        """`rng` generates lease IDs."""
        self._member = member
        self._rng = rng

    def grant(self, call: Call, message: bytes) -> None:
        """Grant a lease. The state machine checks TTL and ID."""
        request = rpc.LeaseGrantRequest.FromString(message)
        if not request.ID:
            request.ID = self._rng.getrandbits(LEASE_ID_BITS) or 1
            message = request.SerializeToString()
        self._member.propose(RequestKind.LEASE_GRANT, message, call.done, call)

    def time_to_live(self, call: Call, message: bytes) -> None:
        """Answer the remaining time of a lease, and its keys if requested. A missing lease has TTL
        -1."""
        request = rpc.LeaseTimeToLiveRequest.FromString(message)

        def answer(times: tuple[int, int] | Refusal) -> None:
            if not isinstance(times, tuple):
                call.refuse(times)
                return
            remaining, granted = times
            machine = self._member.machine
            if request.keys:
                refusal = machine.access.read_lease(call.credential, request.ID)
                if refusal is not None:
                    call.refuse(refusal)
                    return
            response = rpc.LeaseTimeToLiveResponse(ID=request.ID, TTL=remaining, grantedTTL=granted)
            if request.keys and granted:
                first = response.SerializeToString()
                answer_in_steps(call, machine.begin_lease_keys(request.ID, first))
            else:
                call.respond(response)

        def answer_with_keys(times: tuple[int, int] | Refusal) -> None:
            scan = partial(when_scans_may_run, call, partial(answer, times))
            call.connection.when_writable(call, scan)

        self._member.time_to_live(request.ID, answer_with_keys if request.keys else answer)

    def leases(self, call: Call, message: bytes) -> None:
        """List the IDs of all leases."""
        rpc.LeaseLeasesRequest.FromString(message)
        call.connection.when_writable(call, partial(self._list_leases, call))

    def _list_leases(self, call: Call) -> None:
        machine = self._member.machine
        refusal = machine.auth.check_user(call.credential)
        if refusal is None:
            answer_in_steps(call, machine.begin_leases(call.credential))
        else:
            call.refuse(refusal)


@dataclass(slots=True)
class _Renewal:
    lease_id: int
    response: bytes = b""
    """Empty until the leader has replied."""
    holds_up_others: bool = False


class KeepAlive(Stream):
    """A stream of renewals. It ends when the client has half-closed it and all requests are
    answered.

    Responses keep the order of the requests, as in etcd. But one renewal can wait long for the
    apply queue, and Go's client renews all its leases on one stream. So later responses overtake it
    after `ORDER_SECONDS`, unless the client has half-closed the stream.
    """

    def __init__(self, member: Member, call: StreamCall) -> None:
        self._member = member
        self._call = call
        self._open: deque[_Renewal] = deque()
        """The renewals whose response is not sent, in the order of the requests."""
        self._waiting: deque[_Renewal] = deque()
        """Those of them that have not begun."""
        self._replies = 0
        """Number of the leader's replies so far."""
        self._held = 0
        """Number of responses that wait for an earlier one."""
        self._in_flight = 0
        self._starting_blocked = False
        """No further renewal may begin: `_start_renewals` is running, or is scheduled."""
        self._member_full = False
        self._half_closed = False

    @property
    def congested(self) -> bool:
        return len(self._waiting) > RENEWALS_MAX

    def received(self, message: bytes) -> None:
        """Renew a lease at the leader. TTL 0 means that the lease does not exist."""
        renewal = _Renewal(rpc.LeaseKeepAliveRequest.FromString(message).ID)
        self._open.append(renewal)
        self._waiting.append(renewal)
        self._start_renewals()

    def half_closed(self) -> None:
        """Answer the open requests, then end."""
        self._half_closed = True
        self._start_renewals()

    def closed(self) -> None:
        self._open.clear()
        self._waiting.clear()

    def _start_renewals(self) -> None:
        """Start waiting renewals, up to `RENEWALS_MAX` in flight."""
        if self._starting_blocked:
            return
        self._starting_blocked = True
        while self._waiting and self._in_flight < RENEWALS_MAX and not self._member_full:
            self._renew(self._waiting.popleft())
        if self._member_full and not self._call.over:
            self._call.connection.later(FULL_RETRY_SECONDS, self._retry)
            return
        self._starting_blocked = False
        if self._half_closed and not self._in_flight:
            self._call.finish()

    def _retry(self) -> None:
        self._starting_blocked = self._member_full = False
        self._start_renewals()

    def _respond(self, renewal: _Renewal, response: bytes) -> None:
        renewal.response = response
        self._replies += 1
        self._held += 1
        while self._open and self._open[0].response:
            self._held -= 1
            self._call.send(self._open.popleft().response)
        if self._held and self._open and not self._open[0].holds_up_others:
            self._open[0].holds_up_others = True
            self._call.connection.later(ORDER_SECONDS, partial(self._overtake, self._open[0]))

    def _overtake(self, slow: _Renewal) -> None:
        """Send the responses that still wait for a slow renewal."""
        slow.holds_up_others = False
        if not (slow.response or self._half_closed):
            responses = [renewal.response for renewal in self._open if renewal.response]
            self._open = deque(renewal for renewal in self._open if not renewal.response)
            self._held = 0
            for response in responses:
                self._call.send(response)

    def _renew(self, renewal: _Renewal) -> None:
        lease_id, replies_before = renewal.lease_id, self._replies
        # Taken before the renewal, as in etcd: watching from an older revision misses nothing.
        revision = self._member.machine.revision
        self._in_flight += 1

        def renewed(ttl: int | Refusal) -> None:
            self._in_flight -= 1
            if isinstance(ttl, int):
                response = rpc.LeaseKeepAliveResponse(ID=lease_id, TTL=ttl)
                self._respond(renewal, self._member.header(revision) + response.SerializeToString())
            elif isinstance(ttl, TooManyRequests):
                self._waiting.appendleft(renewal)
                self._member_full = True
            elif (
                isinstance(ttl, Timeout) and self._replies > replies_before and not self._call.over
            ):
                self._waiting.append(renewal)  # the stream works, and other leases depend on it
            else:
                self._call.refuse(ttl)
            self._start_renewals()

        def on_authenticated(credential: Credential | None) -> None:
            machine = self._member.machine
            refusal = machine.auth.check_user(credential) or machine.access.write_lease(
                credential, lease_id
            )
            if refusal is None:
                self._member.keep_alive(lease_id, renewed)
            else:
                self._call.refuse(refusal)

        if self._member.machine.auth.enabled:
            authenticate_or_fail(self._call, on_authenticated)
        else:
            self._member.keep_alive(lease_id, renewed)
