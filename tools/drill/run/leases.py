"""Reads the leases of the user's services, which are all but those of a drill's load."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Event, Thread
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import CALL_S, connect
from conclave.cluster.client.permission import KEYS
from conclave.cluster.model.errors import ClusterError
from conclave.node.client.etcd_client import ClientError
from conclave.node.proto import rpc
from conclave.tools.drill.errors import NotSteady

LEASES_MAX: Final = 100
"""Leases that are examined."""
POLL_S: Final = 0.25
"""A lease shows a TTL of 0 during its last second, so several polls see that."""


def user_leases(
    client: ClusterClient, timeout_s: float = CALL_S
) -> list[rpc.LeaseTimeToLiveResponse]:
    """Return the leases with their keys.

    Raises:
        NotSteady: the cluster does not respond.
    """
    try:
        with connect(client.status(), client.token(), timeout_s) as etcd:
            leases = [
                etcd.lease_time_to_live(each, keys=True) for each in etcd.leases()[:LEASES_MAX]
            ]
    except ClientError as error:
        raise NotSteady(f"the cluster does not respond: {error}", hint="conclave status") from error
    return [each for each in leases if not any(key.startswith(KEYS) for key in each.keys)]


def lock_is_free(client: ClusterClient) -> bool:
    """Return whether no key of the user has a lease."""
    return not any(lease.keys for lease in user_leases(client))


@contextmanager
def watching_leases(client: ClusterClient) -> Iterator[Event]:
    """Yield an event that is set when a lease with keys runs out while the block lasts. A lease
    that its holder revokes in time does not count."""
    ran_out, done = Event(), Event()

    def watch() -> None:
        while not (done.wait(POLL_S) or ran_out.is_set()):
            with suppress(ClusterError):  # the cluster is under a fault
                if any(each.keys and each.TTL <= 0 for each in user_leases(client, 2 * POLL_S)):
                    ran_out.set()

    Thread(target=watch, daemon=True).start()
    try:
        yield ran_out
    finally:
        done.set()
