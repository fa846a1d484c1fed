"""Reads the leases of the user's services, which are all but those of a drill's load."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from threading import Event, Thread
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import CALL_S, connect
from conclave.cluster.client.permission import KEYS
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command
from conclave.node.client.etcd_client import ClientError
from conclave.node.proto import rpc
from conclave.tools.drill.errors import NotSteady
from conclave.tools.drill.run.services import rows_of
from conclave.tools.scenario.measure.rollback import Rollback
from conclave.tools.scenario.plan.service import ServicePlan

LEASES_MAX: Final = 100
"""Leases that are examined."""
POLL_S: Final = 0.25
"""A lease shows a TTL of 0 during its last second, so several polls see that."""
EXPIRY_S_MAX: Final = 120
"""The longest wait for the leases that a rollback has brought back."""
TAKEOVER_S: Final = 4.0
"""Time after a lease's TTL for its revocation, and for a check to see the next holder."""


def user_leases(
    client: ClusterClient, timeout_s: float = CALL_S
) -> list[rpc.LeaseTimeToLiveResponse]:
    """Return the leases with their keys.

    Raises:
        NotSteady: the cluster does not respond.
    """
    try:
        with connect(client.status(), client.token()["token"], timeout_s) as etcd:
            leases = [
                etcd.lease_time_to_live(each, keys=True) for each in etcd.leases()[:LEASES_MAX]
            ]
    except ClientError as error:
        raise NotSteady(
            f"the cluster is not responding: {error}", hint=command("status")
        ) from error
    return [each for each in leases if not any(key.startswith(KEYS) for key in each.keys)]


def lock_is_free(client: ClusterClient) -> bool:
    """Return whether no key of the user has a lease."""
    return not any(lease.keys for lease in user_leases(client))


@contextmanager
def watching_leases(client: ClusterClient) -> Iterator[list[float]]:
    """Yield a list that receives the moments at which a lease with keys is about to expire, on the
    supervisor's clock. A lease that its holder revokes or renews in time does not count."""
    moments_ms, done = list[float](), Event()

    def watch() -> None:
        before = set[int]()
        while not done.wait(POLL_S):
            with suppress(ClusterError):  # the cluster is under a fault
                leases = user_leases(client, 2 * POLL_S)
                ending = {each.ID for each in leases if each.keys and each.TTL == 0}
                if ending & before:
                    moments_ms.append(client.ping()["uptime_ms"])
                before = ending

    Thread(target=watch, daemon=True).start()
    try:
        yield moments_ms
    finally:
        done.set()


def await_restored_leases(
    client: ClusterClient,
    services: Mapping[str, ServicePlan],
    rollbacks: Sequence[Rollback],
    say: Callable[[str], None],
) -> None:
    """Wait until the leases of the last rollback can have expired, if a service has a leader.

    A rollback brings back the lock of an earlier leader. The current one may not notice that, and
    a second replica takes the lock only when its lease expires.
    """
    if not rollbacks:
        return
    with suppress(ClusterError):  # the other checks report a cluster that does not respond
        rows = rows_of(services, client.status()).values()
        if not any("leads" in row.get("promises", ()) for row in rows):
            return
        if not (ttl_s := max((each.grantedTTL for each in user_leases(client)), default=0)):
            return
        if ttl_s > EXPIRY_S_MAX:
            say(f"note: the expiry of a restored lease of {ttl_s} s is not tested; add a 'sleep'")
        end_s = rollbacks[-1].ended_ns / 1e9 + min(ttl_s, EXPIRY_S_MAX) + TAKEOVER_S
        if (left_s := end_s - time.monotonic()) > 0:
            say(f"waiting {left_s:.0f} s for the restored leases to expire")
            time.sleep(left_s)
