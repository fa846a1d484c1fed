"""Access control: the permissions that each request needs.

    Range, Watch              read
    Put                       write, also on all keys of the attached lease; read with prev_kv
    DeleteRange               write; read with prev_kv
    Txn                       read on compares, and what all operations on both branches need
    revoke or renew a lease   write on its keys
    list a lease's keys       read on its keys

Writes are checked when they are applied, reads when they are executed, both against the state that
answers them. A Range or a read-only Txn also needs a credential of exactly the current auth
revision. Source: etcd server/etcdserver/apply/apply_auth.go, v3_server.go.
"""

from __future__ import annotations

from functools import partial

from conclave.node.machine import lease
from conclave.node.machine.auth import Auth
from conclave.node.machine.envelope import Credential
from conclave.node.machine.errors import Refusal
from conclave.node.machine.interval import interval
from conclave.node.machine.steps import STEP_BYTES, Pace, Steps
from conclave.node.machine.txn import walk
from conclave.node.machine.view import View
from conclave.node.proto import rpc

By = Credential | None
"""The user who has sent a request; None = no user."""


class Access:
    """Checks requests. Each method returns None if the request is allowed, and does so at once if
    authentication is disabled."""

    __slots__ = ("_auth", "_view")

    def __init__(self, auth: Auth, view: View) -> None:
        """`view` is needed to find the keys of a lease."""
        self._auth = auth
        self._view = view

    def range(self, by: By, request: rpc.RangeRequest) -> Refusal | None:
        """Check a Range: read permission on its keys."""
        if not self._auth.enabled:
            return None
        refusal = self._auth.check_read(by, *interval(request.key, request.range_end))
        return refusal or self._auth.check_current(by)

    def put(
        self, by: By, request: rpc.PutRequest, checked_leases: set[int] | None = None
    ) -> Refusal | None:
        """Check a Put: write permission on the key, and on all keys of the lease, because the user
        could otherwise make other keys expire.

        `checked_leases` collects the leases that need no second check. A txn may use one a thousand
        times.
        """
        auth = self._auth
        if not auth.enabled:
            return None
        keys = interval(request.key, b"")
        refusal = auth.check_write(by, *keys)
        if refusal is None and request.lease and request.lease not in (checked_leases or ()):
            refusal = self.write_lease(by, request.lease)
            if checked_leases is not None:
                checked_leases.add(request.lease)
        if refusal is None and request.prev_kv:
            refusal = auth.check_read(by, *keys)
        return refusal

    def delete_range(self, by: By, request: rpc.DeleteRangeRequest) -> Refusal | None:
        """Check a DeleteRange: write permission on its keys."""
        auth = self._auth
        if not auth.enabled:
            return None
        keys = interval(request.key, request.range_end)
        refusal = auth.check_write(by, *keys)
        if refusal is None and request.prev_kv:
            refusal = auth.check_read(by, *keys)
        return refusal

    def txn(self, by: By, request: rpc.TxnRequest) -> Steps[Refusal | None]:
        """Check a Txn: read permission on the compared keys, and all permissions for both
        branches."""
        if not self._auth.enabled:
            return None
        checked_leases: set[int] = set()
        pace = Pace()
        for element in walk(request):
            refusal, leases = None, len(checked_leases)
            if isinstance(element, rpc.PutRequest):
                refusal = self.put(by, element, checked_leases)
            elif isinstance(element, rpc.DeleteRangeRequest):
                refusal = self.delete_range(by, element)
            elif not isinstance(element, rpc.TxnRequest):
                refusal = self._auth.check_read(by, *interval(element.key, element.range_end))
            if refusal is not None:
                return refusal
            if pace.due(STEP_BYTES * (len(checked_leases) - leases)):  # a lease may have many keys
                yield
        return None

    def watch(self, by: By, request: rpc.WatchCreateRequest) -> Refusal | None:
        """Check a Watch: read permission on its keys. An empty key means the first key."""
        keys = interval(request.key or b"\0", request.range_end)
        return self._auth.check_read(by, *keys)

    def write_lease(self, by: By, lease_id: int) -> Refusal | None:
        """Check write permission on all keys of a lease. Root is allowed at any auth revision."""
        return self._lease(by, lease_id, write=True)

    def read_lease(self, by: By, lease_id: int) -> Refusal | None:
        """Check read permission on all keys of a lease."""
        return self._lease(by, lease_id, write=False)

    def _lease(self, by: By, lease_id: int, *, write: bool) -> Refusal | None:
        return self._auth.check_keys(by, partial(lease.keys, self._view, lease_id), write=write)
