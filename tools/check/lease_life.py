"""Computes how long each lease certainly lives, by the clocks of its clients.

A renewal sent at s with a time of t seconds took effect at s or later. So the lease lives at least
until s + t, unless it is revoked. Only acknowledged renewals count. A new leader may extend a
lease, but never shorten it. If clocks ran fast because of a fault, t is shorter.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from math import prod
from typing import Final

from msgspec import Struct

from conclave.tools.check.history import (
    ClockRate,
    History,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseResponse,
    LeaseRevoke,
    Operation,
)

SECOND_NS: Final = 1_000_000_000


class Clocks:
    """The clocks of all members during a run, which a drill may make run fast.

    For example, a clock that runs at rate 1.1 for 1 s counts 1.1 s. A lease that spans this second
    may end 0.1 s early. A lease ends by the clock of the leader. Any member may lead, so the
    fastest clock counts.
    """

    def __init__(self, rates: Sequence[ClockRate]) -> None:
        """`rates` are the injected ones. At all other times, clocks run at 1.0."""
        self._rates = rates
        self._edges = sorted({edge for each in rates for edge in (each.since_ns, each.until_ns)})

    def after(self, start_ns: int, duration_ns: int) -> int:
        """Return the earliest time at which a member may have counted `duration_ns`."""
        left_ns = float(duration_ns)
        edges = [start_ns, *(edge for edge in self._edges if edge > start_ns)]
        for began_ns, ended_ns in pairwise(edges):
            counted_ns = (ended_ns - began_ns) * self._fastest(began_ns)
            if counted_ns >= left_ns:
                return began_ns + int(left_ns / self._fastest(began_ns))
            left_ns -= counted_ns
        return edges[-1] + int(left_ns)

    def _fastest(self, at_ns: int) -> float:
        """Return the highest rate of any member. Several faults of one member multiply."""
        now = [each for each in self._rates if each.since_ns <= at_ns < each.until_ns]
        members = {each.member for each in now}
        return max([1.0, *(prod(e.rate for e in now if e.member == member) for member in members)])


class LeaseLife(Struct):
    """All that a history says about one lease.

    The lease must live until `promised_ns`, because of the grant or keep-alive `renewal`.
    `doubtful` has grants and renewals with an unknown outcome. `revokes` has all revokes that may
    have taken effect.
    """

    lease: int
    clocks: Clocks
    promised_ns: int = 0
    renewal: Operation | None = None
    grants: list[Operation] = []
    renewals: list[Operation] = []
    doubtful: list[Operation] = []
    revokes: list[Operation] = []

    def revoked_by(self, at_ns: int) -> bool:
        """Return whether a revoke may have taken effect by `at_ns`."""
        return any(revoke.start_ns <= at_ns for revoke in self.revokes)

    def promised_ns_of(self, grant: Operation) -> int:
        """Return until when a lease lives because of this grant alone."""
        return self.clocks.after(grant.start_ns, _ttl_ns(grant))

    def doubtful_grants(self) -> bool:
        """Return whether a grant of this ID may have taken effect without an answer."""
        return any(isinstance(each.request, LeaseGrant) for each in self.doubtful)

    def latest_end_ns(self) -> int | None:
        """Return when the lease has ended at the latest, unless it is renewed again; None = not
        known.

        An answered renewal took effect before its answer. An unanswered one may take effect at any
        time.
        """
        answered = [*self.grants, *self.renewals]
        if self.doubtful or not self.grants:
            return None
        return max((each.end_ns or 0) + _ttl_ns(each) for each in answered)


def lease_lives(history: History) -> dict[int, LeaseLife]:
    """Collect all leases that were granted, renewed or revoked."""
    lives: dict[int, LeaseLife] = {}
    clocks = Clocks(history.clock_rates)
    for operation in history.operations:
        lease = _lease_of(operation)
        if lease and operation.outcome != "failed":
            _record_operation(lives.setdefault(lease, LeaseLife(lease, clocks)), operation)
    return lives


def _lease_of(operation: Operation) -> int:
    request, response = operation.request, operation.response
    if isinstance(request, LeaseGrant) and isinstance(response, LeaseResponse):
        return response.lease  # the server may have chosen the ID
    if isinstance(request, LeaseGrant | LeaseKeepAlive | LeaseRevoke):
        return request.lease
    return 0


def _ttl_ns(operation: Operation) -> int:
    """Return the granted time."""
    response = operation.response
    return response.ttl * SECOND_NS if isinstance(response, LeaseResponse) else 0


def _record_operation(life: LeaseLife, operation: Operation) -> None:
    if isinstance(operation.request, LeaseRevoke):
        life.revokes.append(operation)
        return
    if operation.response is None:
        life.doubtful.append(operation)
        return
    if not isinstance(operation.response, LeaseResponse) or operation.response.ttl <= 0:
        return
    (life.grants if isinstance(operation.request, LeaseGrant) else life.renewals).append(operation)
    promised = life.promised_ns_of(operation)
    if promised > life.promised_ns:
        life.promised_ns, life.renewal = promised, operation
