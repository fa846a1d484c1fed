"""Logs in to a target (an etcd that others run), and holds the lock that allows one drill on it.

The lock is a key with a lease. One transaction takes it if it does not exist, so two drills never
hold it. It ends with its lease if conclave dies.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, TypeVar

from conclave.cluster.client.permission import LOCK_KEY, OWN_KEYS, Permission
from conclave.cluster.model.errors import StartFailed, Unsafe
from conclave.cluster.model.external import ETCDCTL
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from conclave.transport.tls import ClientFiles

LOCK_S: Final = 30
"""The TTL of the lock. If conclave dies, no drill begins while `Remedy` still undoes faults."""
CALL_S: Final = 3.0
NO_ANSWER: Final = (Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED)
T = TypeVar("T")


class TargetAccess:
    """Sends requests to the first voter that answers. All methods block.

    Args:
        login: the etcd user and the password; None = no user.
    """

    def __init__(
        self, endpoints: Sequence[str], tls: ClientFiles | None, login: tuple[str, str] | None
    ) -> None:
        self._endpoints = list(endpoints)
        self._tls = tls
        self._login = login
        self.token = ""
        """The newest token of the user."""

    def log_in(self) -> str:
        """Return a new token; "" = there is no user.

        Raises:
            ClientError: as `ask`.
        """
        if (login := self._login) is not None:
            self.ask(lambda client: client.log_in(*login))
        return self.token

    def ask(self, request: Callable[[EtcdClient], T]) -> T:
        """Call a function with a client of one voter after the other, until one answers.

        Raises:
            ClientError: a voter refused the request, or none answered.
        """
        *others, last = self._endpoints
        for endpoint in others:
            try:
                return self._ask_at(endpoint, request)
            except ClientError as error:
                refused = isinstance(error, CallFailed) and error.status not in NO_ANSWER
                if refused and not str(error).endswith("not supported for learner"):
                    raise
        return self._ask_at(last, request)

    def _ask_at(self, endpoint: str, request: Callable[[EtcdClient], T]) -> T:
        with EtcdClient(
            [endpoint], timeout_s=CALL_S, tls=self._tls, token=self.token, login=self._login
        ) as client:
            answer = request(client)
            self.token = client.token
        self._endpoints = sorted(self._endpoints, key=lambda each: each != endpoint)
        return answer


class DrillLock:
    """The lock that allows one drill at a time on a target. All methods block.

    Args:
        name: tells other drills which one this is.
    """

    def __init__(self, access: TargetAccess, permission: Permission, name: str) -> None:
        self._holder = f"{name} on {socket.gethostname()}".encode()
        self._access = access
        self._permission = permission
        self._lease = 0
        self.rival = ""
        """The other drill that holds the lock; "" = none."""

    def take(self) -> None:
        """Acquire the lock.

        Raises:
            Unsafe: another drill holds it.
            StartFailed: the target refused, or did not answer.
        """
        try:
            self._access.ask(self._take)
        except ClientError as error:
            raise StartFailed(
                f"cannot write {LOCK_KEY.decode()}: {error}",
                hint=f"{ETCDCTL} role grant-permission ROLE --prefix readwrite drill/",
            ) from error
        if self.rival:
            self.release()
            raise Unsafe(another_drill(self.rival), hint="wait for that drill to finish")

    def renew(self) -> None:
        """Renew the lock's lease. If it has expired during a fault, acquire the lock again."""

        def keep(client: EtcdClient) -> None:
            if client.lease_keep_alive(self._lease) <= 0:
                self._lease = 0
            self._take(client)

        with suppress(ClientError):  # without a leader, no lease ends
            self._access.ask(keep)

    def release(self) -> None:
        """Release the lock, and delete the keys that the drill's code has written."""
        with suppress(ClientError):
            if not self.rival:
                self._access.ask(delete_own_keys)
        with suppress(ClientError):  # the lease ends by itself
            self._access.ask(lambda client: client.lease_revoke(self._lease))
        with suppress(ClientError):  # only root may list leases
            self._access.ask(self._revoke_own_leases)

    def _take(self, client: EtcdClient) -> None:
        self._lease = self._lease or client.lease_grant(LOCK_S)
        put = rpc.PutRequest(key=LOCK_KEY, value=self._holder, lease=self._lease)
        answer = client.txn(
            rpc.TxnRequest(
                compare=[rpc.Compare(key=LOCK_KEY, target=rpc.Compare.CREATE, create_revision=0)],
                success=[rpc.RequestOp(request_put=put)],
                failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=LOCK_KEY))],
            )
        )
        for found in () if answer.succeeded else answer.responses[0].response_range.kvs:
            if found.lease != self._lease:
                self.rival = found.value.decode(errors="replace") or "unknown"

    def _revoke_own_leases(self, client: EtcdClient) -> None:
        for lease in filter(self._permission.owns, client.leases()):
            client.lease_revoke(lease)


def delete_own_keys(client: EtcdClient) -> None:
    """Delete the keys that the code of a drill has written."""
    key, range_end = prefix_range(OWN_KEYS)
    client.delete_range(rpc.DeleteRangeRequest(key=key, range_end=range_end))


def another_drill(holder: str) -> str:
    """Return the reason why no drill begins while the lock has this value."""
    return (
        f"another drill is running on this target ({holder}); if it was killed, its lock expires "
        f"in {LOCK_S} s"
    )
