"""Tracks each write request of this member's clients from its arrival until its entry is applied.
Each request has a deadline and gets exactly one answer.

    add ──► waiting ──take()──► proposed in a term ──complete()──► answered
               ▲                        │
               ├── put_back() ◄─────────┤  no leader at the moment: wait, as in etcd
               ├── dropped() ◄──────────┤  the leader has no room: repeat shortly
               └── term_applied() ◄─────┘  the leader was replaced and lost the request: repeat

**Retries.** A request enters the log as an entry of the term in which it was proposed, or never: a
leader appends in its own term, and accepts forwarded requests of its own term only. When an entry
of a newer term is about to be applied, older requests are therefore either applied or lost. Lost
ones are proposed again. No request enters the log twice, and its client waits for one election
instead of a timeout. See docs/adr/0008.

**Unknown outcomes.** If a snapshot replaces that part of the log, the outcome is unknown, and the
client gets an error that says so.

**Abandoned requests** (timed out or cancelled) are not repeated. Proposals of the member itself
have no waiting client and are not kept.

**Request IDs** are unique across members and restarts: they consist of the member's ID (*origin*)
and a *sequence* that starts at a random number for each process. The *envelope* is the entry's
data: this ID and the request (`node.machine.envelope`).

Source: etcd server/etcdserver/v3_server.go (processInternalRaftRequestOnce), pkg/wait.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Protocol

from msgspec import Struct

from conclave.failpoint import armed, failpoint
from conclave.node.machine.answer import Answer, OnOutcome
from conclave.node.machine.envelope import MEMBER, Credential, RequestKind, pack
from conclave.node.machine.errors import (
    LeaderFailed,
    Refusal,
    RequestTooLarge,
    Timeout,
    TooManyRequests,
)

SHORT_FIELDS = frozenset(
    {
        RequestKind.PUT,
        RequestKind.DELETE_RANGE,
        RequestKind.TXN,
        RequestKind.COMPACT,
        RequestKind.LEASE_GRANT,
        RequestKind.LEASE_REVOKE,
        RequestKind.ALARM,
    }
)
"""Requests whose field number in etcd's envelope is below 16, so that its tag takes one byte."""
REQUEST_ID_BYTES = 10
"""Size of etcd's request IDs (some are one byte shorter)."""


class WaitingCall(Protocol):
    """The call that waits for an answer."""

    @property
    def over(self) -> bool:
        """Whether it has stopped waiting."""

    @property
    def credential(self) -> Credential | None:
        """The authenticated user; None = no user."""


class Proposal(Struct):
    """An unanswered request. (A Struct, because every put creates one.)"""

    sequence: int
    envelope: bytes
    done: OnOutcome
    caller: WaitingCall | None
    term: int = 0
    """The term in which it was proposed; 0 = it waits."""
    forward: int = 0
    """Number of the message that forwarded it to the leader; 0 = none."""
    maybe_in_snapshot: bool = False
    """An installed snapshot may contain it."""


class Proposals:
    """The unanswered requests of this member's clients."""

    def __init__(
        self,
        origin: int,
        first_sequence: int,
        *,
        pending_max: int,
        pending_bytes_max: int,
        request_bytes_max: int,
        timeout_seconds: float,
        repeat_lost: bool = True,
    ) -> None:
        """Keep the requests of one member.

        Args:
            first_sequence: sequence numbers count up from here.
            repeat_lost: propose again what a dead leader has lost. Otherwise, as in etcd, such a
                request waits until it times out.
        """
        self._origin = origin
        self._sequence = first_sequence
        self._pending_max = pending_max
        self._pending_bytes_max = pending_bytes_max
        self._request_bytes_max = request_bytes_max
        self._timeout_seconds = timeout_seconds
        self._repeat_lost = repeat_lost
        # By sequence, which is the order of arrival.
        self._pending: dict[int, Proposal] = {}
        self._pending_bytes = 0
        self._waiting: list[Proposal] = []
        # Requests that the leader had no room for. Until they are proposed again, nothing else is:
        # it would be refused too, or overtake them.
        self._dropped: list[Proposal] = []
        # (deadline, sequence) in order of arrival; all requests have the same timeout.
        self._deadlines: deque[tuple[float, int]] = deque()
        self._applying = 0
        """Sequence of the request that is being applied in several steps, see `begun`."""
        self.failed = 0
        """Requests whose clients were not told the outcome, for metrics."""
        self.repeated = 0
        """Requests proposed again after a change of leader."""

    @property
    def pending(self) -> int:
        """Requests without an answer."""
        return len(self._pending)

    def add(
        self,
        kind: RequestKind,
        request: bytes,
        done: OnOutcome,
        now: float,
        caller: WaitingCall | None = None,
    ) -> None:
        """Queue a request, or refuse it if it is too large or too many are pending.

        `caller` None = the member's own request, which waits until the timeout.
        """
        if armed:
            failpoint("client.before-propose")
        credential = MEMBER if caller is None else caller.credential
        if (
            len(request) > self._request_bytes_max // 2  # shortcut for nearly all requests
            and enveloped_bytes(kind, len(request), credential) > self._request_bytes_max
        ):
            done(RequestTooLarge())
            return
        if (
            len(self._pending) >= self._pending_max
            or self._pending_bytes + len(request) > self._pending_bytes_max
        ):
            done(TooManyRequests())
            return
        self._sequence += 1
        sequence = self._sequence
        envelope = pack(kind, self._origin, sequence, request, credential)
        proposal = Proposal(sequence, envelope, done, caller)
        self._pending[sequence] = proposal
        self._pending_bytes += len(envelope)
        self._waiting.append(proposal)
        self._deadlines.append((now + self._timeout_seconds, sequence))

    def own_request(self, kind: RequestKind, request: bytes) -> bytes:
        """An envelope for a request of the member itself, without an answer."""
        self._sequence += 1
        return pack(kind, self._origin, self._sequence, request, MEMBER)

    def take(self, bytes_max: int) -> list[Proposal]:
        """Remove and return the waiting requests that fit into a message of `bytes_max`, in order
        of arrival, and at least one if there is any."""
        waiting = self._waiting
        count = taken = 0
        for proposal in waiting:
            size = len(proposal.envelope)
            if count and taken + size > bytes_max:
                break
            taken += size
            count += 1
        self._waiting = waiting[count:]
        return waiting[:count]

    def proposed(self, proposals: list[Proposal], term: int, forward: int = 0) -> None:
        """Raft has accepted the requests in `term`, for its log or for the leader.

        `forward`: number of the message to the leader.
        """
        for proposal in proposals:
            proposal.term = term
            proposal.forward = forward

    def put_back(self, proposals: list[Proposal]) -> None:
        """Raft did not accept the requests, because there is no leader or leadership is being
        transferred. They wait for the next leader."""
        self._waiting[:0] = proposals

    def dropped(self, forwards: Collection[int]) -> None:
        """The leader did not accept these messages: it is transferring leadership, has too many
        uncommitted entries, or never received them. Their requests are proposed again after the
        next `expire`, or by the next leader."""
        for proposal in self._pending.values():
            if proposal.term and proposal.forward in forwards:
                proposal.term = proposal.forward = 0
                self._dropped.append(proposal)

    def waiting(self) -> bool:
        """Whether there are requests to propose now."""
        return bool(self._waiting) and not self._dropped

    def term_applied(self, term: int) -> None:
        """An entry of `term` is about to be applied. Requests of older terms without an answer are
        lost and are proposed again, before newer ones.

        Not earlier: until then, a new leader may still have them in its log.
        """
        lost = self._pending.values() if self._repeat_lost else ()
        again = [each for each in lost if 0 < each.term < term]
        repeat = []
        for proposal in again:
            if proposal.maybe_in_snapshot or _is_abandoned(proposal):
                self._give_up(proposal, LeaderFailed())
            else:
                proposal.term = 0
                repeat.append(proposal)
        self.repeated += len(repeat)
        self._waiting = [*repeat, *self._dropped, *self._waiting]
        self._dropped = []

    def snapshot_installed(self, term: int) -> None:
        """A snapshot up to an entry of `term` was installed. It may contain requests of that term
        or older ones, without showing whose they were.

        Entries of the same term may still follow, so those requests stay open.
        """
        self._applying = 0
        for proposal in [each for each in self._pending.values() if 0 < each.term <= term]:
            proposal.maybe_in_snapshot = True
            if proposal.term < term:
                self._give_up(proposal, LeaderFailed())

    def begun(self, origin: int, sequence: int) -> None:
        """A long request is being applied. Its answer is certain, so it does not time out."""
        if origin == self._origin:
            self._applying = sequence

    def complete(self, origin: int, sequence: int, outcome: Answer | Refusal) -> None:
        """An entry was applied: answer its client, if it is one of this member."""
        if origin == self._origin:
            proposal = self._pop(sequence)
            if proposal is not None:
                proposal.done(outcome)

    def expire(self, now: float) -> None:
        """Refuse requests that have timed out. Their outcome is unknown, which etcd reports as a
        timeout.

        Called ten times a second. Requests that the leader had no room for are proposed again
        afterwards. Waiting requests that have timed out or were cancelled are not.
        """
        while self._deadlines and self._deadlines[0][0] <= now:
            _, sequence = self._deadlines.popleft()
            proposal = self._pending.get(sequence)
            if proposal is not None and sequence == self._applying:
                self._deadlines.append((now + self._timeout_seconds, sequence))
            elif proposal is not None:
                self._give_up(proposal, Timeout())
        self._waiting = self._dropped + self._waiting
        self._dropped = []
        for proposal in self._waiting:
            if _is_abandoned(proposal):
                self._give_up(proposal, Timeout())
        self._waiting = [each for each in self._waiting if each.sequence in self._pending]

    def _give_up(self, proposal: Proposal, refusal: Refusal) -> None:
        """Refuse a request whose outcome is unknown, or whose client has left."""
        if self._pop(proposal.sequence) is not None:
            self.failed += 1
            proposal.done(refusal)

    def _pop(self, sequence: int) -> Proposal | None:
        proposal = self._pending.pop(sequence, None)
        if proposal is not None:
            self._pending_bytes -= len(proposal.envelope)
        return proposal


def _is_abandoned(proposal: Proposal) -> bool:
    """Whether the client has stopped waiting."""
    return proposal.caller is not None and proposal.caller.over


def enveloped_bytes(kind: RequestKind, request_bytes: int, credential: Credential | None) -> int:
    """Size of etcd's log entry for a request (InternalRaftRequest), which --max-request-bytes
    limits."""
    # Each 1 or 2 below is the size of a protobuf tag.
    header = 1 + REQUEST_ID_BYTES
    if credential is not None and credential is not MEMBER:
        name_bytes = len(credential.name.encode())
        header += 1 + _varint_bytes(name_bytes) + name_bytes
        header += 1 + _varint_bytes(credential.revision)
    tag_bytes = 1 if kind in SHORT_FIELDS else 2
    return (
        (2 + _varint_bytes(header) + header)
        + (tag_bytes + _varint_bytes(request_bytes))
        + request_bytes
    )


def _varint_bytes(number: int) -> int:
    return max(1, -(-number.bit_length() // 7))
