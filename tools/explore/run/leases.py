"""Waits for the leases of a replica that is dead or paused, or whose keep-alive has failed.

A lease of a living process is never revoked: a correct client trusts its own clock until the lease
is due. A lease of a dead process with more than `SHORT_TTL_S` left is revoked to save time. A run
with the long wait revokes only above `TTL_MAX_S`. The search repeats a failure without any
revocation before it counts.

A lease is *data* if it was never kept alive and its TTL is above `TTL_MAX_S`, or if the clean run
needs its keys. Data is neither revoked nor awaited.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from conclave.cluster.model.trace import KEEP_ALIVE, Record
from conclave.tools.explore.backend.cluster import Lease
from conclave.tools.explore.model.result import LongLeases
from conclave.tools.explore.model.waits import ADOPT_S, LATE_EXPIRY_S, SHORT_TTL_S, TTL_MAX_S
from conclave.tools.explore.run.kinds import RunKind, Wait
from conclave.tools.explore.run.services import Services

LEASES_MAX: Final = 200


class Leases:
    """The leases in the trace of one run."""

    def __init__(self, kind: RunKind, services: Services) -> None:
        self.long = LongLeases()
        self._data_keys = frozenset(kind.clean.leases.kept_keys)
        """A lease that has only these keys is data."""
        self._revokes = kind.revokes
        self._cluster = services.cluster
        self._timeline = services.timeline
        self._awaited_ttl_s = TTL_MAX_S if services.limits.wait is Wait.LONG else SHORT_TTL_S

    def held_by(self, replica: str) -> list[Lease]:
        """Return the living leases that a replica was granted or has renewed, with their keys."""
        own = (each for each in self._cluster.records() if each.service == replica and each.ttl_s)
        return self._cluster.living_leases(list(_ids(own))[-LEASES_MAX:])

    def left_by(self, replica: str, *, all_are_sessions: bool) -> list[Lease]:
        """Return the leases that stand for a process which has just died, and hold keys."""
        renewed = _ids(each for each in self._cluster.records() if each.verb == KEEP_ALIVE)
        limit_s = TTL_MAX_S if all_are_sessions else SHORT_TTL_S
        found = list[Lease]()
        for lease in (each for each in self.held_by(replica) if each.keys):
            is_session = lease.ID in renewed or lease.grantedTTL <= limit_s
            if is_session and not self._data_keys.issuperset(lease.keys):
                found.append(lease)
            elif all_are_sessions:
                self.long.notes.append(f"{_title(lease)} counts as data, and has not expired")
        return found

    def outlast(self, leases: Collection[Lease], died_ms: float) -> None:
        """Wait until the leases of a dead process have expired, unless another one uses them."""
        long = [each for each in leases if self._awaited_ttl_s < each.TTL]
        if not self._revokes:
            self.long.kept_keys.update(key for each in long for key in each.keys)
        elif long:
            self._timeline.sleep(ADOPT_S)
            used = _ids(each for each in self._cluster.records() if each.time_ms > died_ms)
            for lease in long:
                if lease.ID not in used and self._cluster.revoke(lease):
                    self.long.revoked.append(f"conclave revoked {_title(lease)}")
        awaited = [each for each in leases if each not in long]
        for lease in awaited:
            if lease.TTL > SHORT_TTL_S:
                self.long.notes.append(f"the run waited for {_title(lease)} to expire")
        self.await_expiry(awaited)

    def await_expiry(self, leases: Collection[Lease]) -> None:
        """Wait until these leases have expired, or have outlived their TTL by a renewal."""
        began_s = self._timeline.clock.now_s()

        def have_expired() -> bool:
            due = [each.ID for each in leases if not self._is_overdue(each, began_s)]
            return not self._cluster.living_leases(due)

        self._timeline.wait_until(have_expired)

    def await_renewal(self, replica: str, since_ms: float) -> None:
        """Wait for the leases whose last keep-alive has failed since a moment, until each is
        renewed, has expired, or has no keys. A lease above `TTL_MAX_S` is not awaited."""
        began_s, failed = self._timeline.clock.now_s(), self._unrenewed(replica, since_ms)

        def are_decided() -> bool:
            failed.intersection_update(self._unrenewed(replica, since_ms))
            living = self._cluster.living_leases(failed)
            awaited = (each for each in living if each.keys and each.grantedTTL <= TTL_MAX_S)
            return all(self._is_overdue(each, began_s) for each in awaited)

        self._timeline.wait_until(are_decided)

    def _is_overdue(self, lease: Lease, since_s: float) -> bool:
        return self._timeline.clock.now_s() >= since_s + lease.grantedTTL + LATE_EXPIRY_S

    def _unrenewed(self, replica: str, since_ms: float) -> set[int]:
        last = {each.lease: each for each in self._cluster.records() if each.verb == KEEP_ALIVE}
        own = (it for it in last.values() if it.service == replica and it.ended_ms >= since_ms)
        return set(_ids(each for each in own if each.outcome != "ok"))


def _title(lease: Lease) -> str:
    key = min(lease.keys).decode(errors="backslashreplace")
    return f"the lease of {key} (TTL {lease.grantedTTL} s)"


def _ids(records: Iterable[Record]) -> dict[int, None]:
    """The leases that records name, oldest first."""
    return dict.fromkeys(int(each.lease, 16) for each in records if each.lease)
