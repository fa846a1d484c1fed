"""What a drill may do to a target, an etcd that others run.

    command line ── shows it, and asks ──► supervisor ── status ──► clients of the keys
                                           check_fault              check_write

The supervisor of a target gets one `Permission`. It refuses every other fault, and conclave's
clients refuse every other write. A request that this module does not know is refused.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from secrets import randbelow
from typing import Any, Final

import msgspec

from conclave.cluster.model.document import StatusDocument, TargetDocument
from conclave.cluster.model.errors import Unsafe
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc

KEYS: Final = b"drill/.conclave/"
"""The keys of drills. Roles grant `drill/`, where applications may have keys too."""
LOAD_KEYS: Final = KEYS + b"load/"
OWN_KEYS: Final = KEYS + b"own/"
"""The keys that the code of a drill may write. They are deleted at its end."""
LOCK_KEY: Final = KEYS + b"lock"
"""Exists while a drill runs on a target."""
LEASE_BITS: Final = 32
"""The lower bits of a lease ID. The upper ones show which drill has granted it."""
COMPACTION_HINT: Final = "--allow-compaction, if no client needs the history of the keys"


class Permission(msgspec.Struct, frozen=True, kw_only=True):
    """What the user has seen and agreed to. To undo a fault is always allowed."""

    faults: dict[str, tuple[str, ...]] = {}
    """Command, such as `kill` → the members that it may hit."""
    services: tuple[str, ...] = ()
    """Names of the services that may be added."""
    quorum_loss: bool = False
    compaction: bool = False
    lease_mark: int = msgspec.field(default_factory=lambda: 1 + randbelow(1 << 30))
    """The upper bits of the drill's own leases."""

    def check_fault(self, command: str, members: Collection[str]) -> None:
        """Check that a command may hit members.

        Raises:
            Unsafe: it was not in the plan.
        """
        allowed = self.faults.get(command, ())
        if command == "transfer":  # a leader hands over as a part of its restart
            allowed += self.faults.get("restart", ())
        for name in members:
            if name not in allowed:
                raise Unsafe(
                    f"{command} {name} was not in the plan for this target",
                    hint=f'add the step to the drill, in Python as @drill(faults=["{command}"])',
                )

    def check_service(self, name: str) -> None:
        """Check that a service may be added. It gets the endpoints and certificates of the target.

        Raises:
            Unsafe: it was not in the plan.
        """
        if name not in self.services:
            raise Unsafe(
                f"the service {name} was not in the plan for this target",
                hint="add it to the key services of the drill",
            )

    def check_write(self, method: str, request: bytes) -> None:
        """Check a request of etcd's API that changes something.

        Raises:
            Unsafe: it would change what is not the drill's.
        """
        match method:
            case "KV/Put":
                _check_keys(rpc.PutRequest.FromString(request).key)
            case "KV/DeleteRange":
                deletion = rpc.DeleteRangeRequest.FromString(request)
                _check_keys(deletion.key, deletion.range_end)
            case "KV/Txn":
                _check_txn(rpc.TxnRequest.FromString(request))
            case "KV/Compact" if not self.compaction:
                raise Unsafe("the history of a target is not compacted", hint=COMPACTION_HINT)
            case "Lease/LeaseRevoke":
                lease = rpc.LeaseRevokeRequest.FromString(request).ID
                if not self.owns(lease):
                    raise _foreign(f"the lease {lease:x}")
            case "KV/Compact" | "Lease/LeaseGrant" | "Auth/Authenticate":
                pass
            case _:
                raise Unsafe(f"{method} is not allowed on a target")

    def owns(self, lease: int) -> bool:
        """Return whether the drill has granted a lease."""
        return lease >> LEASE_BITS == self.lease_mark


def _check_txn(txn: rpc.TxnRequest) -> None:
    operations: Iterable[rpc.RequestOp] = (*txn.success, *txn.failure)
    for each in operations:
        if each.HasField("request_put"):
            _check_keys(each.request_put.key)
        elif each.HasField("request_delete_range"):
            _check_keys(each.request_delete_range.key, each.request_delete_range.range_end)
        elif each.HasField("request_txn"):
            _check_txn(each.request_txn)


def _check_keys(key: bytes, range_end: bytes = b"") -> None:
    """An empty end stands for one key, and the end 0 for all later keys."""
    first, end = prefix_range(OWN_KEYS)
    if not first <= key < end or (range_end and not first <= range_end <= end):
        shown = repr(key.decode(errors="replace"))
        raise _foreign(f"the range of keys from {shown}" if range_end else f"the key {shown}")


def _foreign(what: str) -> Unsafe:
    return Unsafe(
        f"{what} is not the drill's own, and others use this etcd",
        hint=f"on a target, write only keys below {OWN_KEYS.decode()}",
    )


class ConfinedClient(EtcdClient):
    """A client of a target. Its writes raise `Unsafe` unless they are permitted."""

    def __init__(self, target: TargetDocument, endpoints: Sequence[str], **options: Any) -> None:
        super().__init__(endpoints, **options)
        self._permission = msgspec.convert(target["permission"], Permission)
        self._objection = target["objection"]

    def lease_grant(self, ttl_s: int, lease_id: int = 0) -> int:
        """Grant a lease whose ID shows that it is the drill's own."""
        own = self._permission.lease_mark << LEASE_BITS | randbelow(1 << LEASE_BITS)
        return super().lease_grant(ttl_s, lease_id or own)

    def _write(self, method: str, request: bytes) -> bytes:
        self._permission.check_write(method, request)
        if self._objection and method in ("KV/Put", "KV/Txn"):
            raise Unsafe(self._objection)
        return super()._write(method, request)


def client_for(
    status: StatusDocument | None, endpoints: Sequence[str], **options: Any
) -> EtcdClient:
    """Return a client of some members. The options are those of `EtcdClient`.

    Args:
        status: that of their cluster; None = the user has named the endpoints.
    """
    target = None if status is None else status.get("target")
    if target is None:
        return EtcdClient(endpoints, **options)
    return ConfinedClient(target, endpoints, **options)


def check_owned(status: StatusDocument | None, what: str) -> None:
    """Check that a cluster is conclave's, before something changes keys all over it.

    Raises:
        Unsafe: it is a target.
    """
    if status is not None and "target" in status:
        raise Unsafe(
            f"{what} is not allowed on a target: others use its keys",
            hint=f"on a target, write and delete only keys below {OWN_KEYS.decode()}",
        )
