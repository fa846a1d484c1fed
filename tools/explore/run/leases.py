"""Waits for the leases of a replica that is dead or paused, or whose keep-alive has failed.

A lease of a living process is never revoked: a correct client trusts its own clock until the lease
is due. A lease of a dead process with more than `SHORT_TTL_S` left is revoked to save time. A run
with the long wait revokes only above `TTL_MAX_S`. The search repeats a failure without any
revocation before it counts.

A lease is *data* if it was never kept alive and its TTL is above `TTL_MAX_S`, or if the clean run
needs its keys. Data is neither revoked nor awaited.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import CALL_S, cluster_errors, connect
from conclave.cluster.model.trace import KEEP_ALIVE, Record
from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.model.result import LongLeases
from conclave.tools.explore.model.waits import (
    ADOPT_S,
    LATE_EXPIRY_S,
    POLL_S,
    SHORT_TTL_S,
    TTL_MAX_S,
)
from conclave.tools.explore.run.timeline import TimeLimits

LEASES_MAX: Final = 200
Lease = rpc.LeaseTimeToLiveResponse


class Leases:
    """The leases in the trace of one run. Each method may raise `ClusterError`.

    Args:
        data_keys: a lease that has only these keys is data.
        revokes: False = a lease that is too long to wait for stays.
    """

    def __init__(
        self,
        client: ClusterClient,
        trace: RunTrace,
        limits: TimeLimits,
        *,
        data_keys: Collection[bytes],
        revokes: bool,
    ) -> None:
        self.long = LongLeases()
        self._data_keys = frozenset(data_keys)
        self._revokes = revokes
        self._client = client
        self._trace = trace
        self._limits = limits

    def held_by(self, replica: str) -> list[Lease]:
        """Return the living leases that a replica was granted or has renewed, with their keys."""
        own = (each for each in self._trace.records() if each.service == replica and each.ttl_s)
        return self._living(list(_ids(own))[-LEASES_MAX:])

    def left_by(self, replica: str, *, all_are_sessions: bool) -> list[Lease]:
        """Return the leases that stand for a process which has just died, and hold keys."""
        renewed = _ids(each for each in self._trace.records() if each.verb == KEEP_ALIVE)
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
        limit_s = TTL_MAX_S if self._limits.long_wait else SHORT_TTL_S
        long = [each for each in leases if limit_s < each.TTL]
        if not self._revokes:
            self.long.kept_keys.update(key for each in long for key in each.keys)
        elif long:
            self._limits.sleep(ADOPT_S)
            used = _ids(each for each in self._trace.records() if each.time_ms > died_ms)
            self._revoke([each for each in long if each.ID not in used])
        awaited = [each for each in leases if each not in long]
        self.long.notes += (
            f"the run waited for {_title(each)} to expire"
            for each in awaited
            if each.TTL > SHORT_TTL_S
        )
        self.await_expiry(awaited)

    def await_expiry(self, leases: Collection[Lease]) -> None:
        """Wait until these leases have expired, or have outlived their TTL by a renewal."""
        began_s = time.monotonic()
        due_s = {each.ID: began_s + each.grantedTTL + LATE_EXPIRY_S for each in leases}
        while self._living([number for number, at_s in due_s.items() if at_s > time.monotonic()]):
            self._limits.sleep(POLL_S)

    def await_renewal(self, replica: str, since_ms: float) -> None:
        """Wait for the leases whose last keep-alive has failed since a moment, until each is
        renewed, has expired, or has no keys. A lease above `TTL_MAX_S` is not awaited."""
        began_s, failed = time.monotonic(), self._unrenewed(replica, since_ms)
        while any(
            each.keys
            and each.grantedTTL <= TTL_MAX_S
            and time.monotonic() < began_s + each.grantedTTL + LATE_EXPIRY_S
            for each in self._living(failed)
        ):
            self._limits.sleep(POLL_S)
            failed &= self._unrenewed(replica, since_ms)

    def _unrenewed(self, replica: str, since_ms: float) -> set[int]:
        last = {each.lease: each for each in self._trace.records() if each.verb == KEEP_ALIVE}
        own = (it for it in last.values() if it.service == replica and it.ended_ms >= since_ms)
        return set(_ids(each for each in own if each.outcome != "ok"))

    def _living(self, numbers: Collection[int]) -> list[Lease]:
        if not numbers:
            return []
        client = self._client
        with cluster_errors("leases"), connect(client.status(), client.token(), CALL_S) as etcd:
            found = [etcd.lease_time_to_live(each, keys=True) for each in numbers]
        # An expired lease has a negative TTL, but keeps its granted TTL until its keys are deleted.
        return [each for each in found if each.grantedTTL]

    def _revoke(self, leases: Iterable[Lease]) -> None:
        client = self._client
        with cluster_errors("revoke"), connect(client.status(), client.token(), CALL_S) as etcd:
            for lease in leases:
                with suppress(CallFailed):  # it has just expired
                    etcd.lease_revoke(lease.ID)
                    self.long.revoked.append(f"conclave revoked {_title(lease)}")


def _title(lease: Lease) -> str:
    key = min(lease.keys).decode(errors="backslashreplace")
    return f"the lease of {key} (TTL {lease.grantedTTL} s)"


def _ids(records: Iterable[Record]) -> dict[int, None]:
    """The leases that records name, oldest first."""
    return dict.fromkeys(int(each.lease, 16) for each in records if each.lease)
