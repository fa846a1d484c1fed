"""Leases in the state machine: grant, checkpoint, list, revoke. This module does not know the time.

A lease ends when its revocation is applied, so all members see the end at the same entry. The
leader's clock (`node.lease.expiry`) proposes the revocation. It also stores the remaining time of
long leases now and then (a checkpoint), for the next leader's clock.

Source: etcd server/lease/lessor.go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple

from conclave.failpoint import armed, failpoint
from conclave.node.machine.answer import Operation
from conclave.node.machine.body import Body, Part
from conclave.node.machine.change import Change
from conclave.node.machine.errors import LeaseExists, LeaseNotFound, LeaseTtlTooLarge, Refusal
from conclave.node.machine.record import CURRENT, LEASE, LEASE_KEY, number, table_end, unpack_number
from conclave.node.machine.steps import STEP_KEYS, Steps
from conclave.node.machine.view import View
from conclave.node.machine.wire import field, varint
from conclave.node.proto import rpc

TTL_SECONDS_MAX = 9_000_000_000
TTL_SECONDS_MIN = 2
"""etcd increases shorter TTLs to this value with its default election timeout of one second. It is
a constant, because it must not differ between members."""


class Lease(NamedTuple):
    """A granted lease."""

    id: int
    ttl: int
    """Granted time in seconds."""
    remaining: int = 0
    """Remaining seconds at the last checkpoint, or 0 if there was none since the last renewal."""


def find(view: View, lease_id: int) -> Lease | None:
    """The lease with this ID, or None."""
    stored = view.get(LEASE + number(lease_id))
    return None if stored is None else _lease(lease_id, stored)


def leases(view: View) -> Iterator[Lease]:
    """All leases, sorted by ID. Negative IDs come last."""
    records = view.scan(LEASE, table_end(LEASE))
    return (_lease(unpack_number(key[1:]), stored) for key, stored in records)


def keys(view: View, lease_id: int, first: bytes = b"") -> Iterator[bytes]:
    """The keys attached to a lease, sorted, from `first` on."""
    lo = LEASE_KEY + number(lease_id)
    # The next number after the lease's ID ends the interval.
    hi = (int.from_bytes(lo, "big") + 1).to_bytes(len(lo), "big")
    return (key[len(lo) :] for key, _ in view.scan(lo + first, hi))


def read_keys(view: View, lease_id: int, first: bytes) -> Steps[list[Part]]:
    """Read the keys of a lease into a LeaseTimeToLiveResponse, after its `first` fields."""
    body, names = Body(), keys(view, lease_id)
    body.add([first])
    while page := list(islice(names, STEP_KEYS)):
        body.add([field(5, name) for name in page])
        yield
    return body.end()


def read_ids(
    view: View, check: Callable[[int], Refusal | None] | None
) -> Steps[list[Part] | Refusal]:
    """Read a LeaseLeasesResponse, unless `check` refuses one of the leases. None = no check."""
    body, found = Body(), leases(view)
    while page := list(islice(found, STEP_KEYS)):
        if check is not None:
            for lease in page:
                if (refusal := check(lease.id)) is not None:
                    return refusal
                yield  # the lease may have many keys
        body.add([field(2, b"\x08" + varint(lease.id)) for lease in page])
        yield
    return body.end()


def grant(change: Change, request: rpc.LeaseGrantRequest) -> Lease | Refusal:
    """Create a lease with the ID that the proposing member has chosen.

    Refuses with LeaseNotFound (ID 0), LeaseTtlTooLarge, LeaseExists.
    """
    if armed:
        failpoint("lease.before-grant")
    if not request.ID:
        return LeaseNotFound(0)
    if request.TTL > TTL_SECONDS_MAX:
        return LeaseTtlTooLarge(request.TTL)
    if find(change, request.ID) is not None:
        return LeaseExists(request.ID)
    lease = Lease(request.ID, max(request.TTL, TTL_SECONDS_MIN))
    change.effects[LEASE + number(lease.id)] = encoded(lease)
    return lease


def checkpoint(view: View, request: rpc.LeaseCheckpointRequest) -> list[Operation]:
    """Store the remaining times of leases. Leases that have ended are skipped."""
    effects: list[Operation] = []
    for note in request.checkpoints:
        lease = find(view, note.ID)
        if lease is not None:
            noted = lease._replace(remaining=max(0, note.remaining_TTL))
            effects.append((LEASE + number(noted.id), encoded(noted)))
    return effects


def encoded(lease: Lease) -> bytes:
    """Encode the record of a lease."""
    ttl = number(lease.ttl)
    return ttl + number(lease.remaining) if lease.remaining else ttl


def ttl_of(stored: bytes) -> tuple[int, int]:
    """Decode the granted and the remaining seconds of a record. Remaining is 0 without a
    checkpoint."""
    return unpack_number(stored[:8]), unpack_number(stored[8:]) if len(stored) > 8 else 0


def revoke(change: Change, lease_id: int) -> Steps[Refusal | None]:
    """End a lease and delete its keys, in order and in one revision. Refuses with LeaseNotFound."""
    if armed:
        failpoint("lease.before-revoke")
    if find(change, lease_id) is None:
        return LeaseNotFound(lease_id)
    before = change.before()
    names = keys(before, lease_id)
    while page := list(islice(names, STEP_KEYS)):
        for key in page:
            record = before.get(CURRENT + key)
            if record is not None:
                change.delete(key, record)
        yield
    change.effects[LEASE + number(lease_id)] = None
    return None


def _lease(lease_id: int, stored: bytes) -> Lease:
    return Lease(lease_id, *ttl_of(stored))
