"""Limits a drill on a *target* to the faults and writes that the user has agreed to.

A target is an etcd that others run, and a drill is a planned series of faults under load. The
command line shows the drill's plan, asks the user, and gives the supervisor one `Permission`:
- The supervisor's commands refuse every other fault (`check_fault`).
- Its proxy, through which programs reach the target, refuses every other write (`check_write`).

A request that this module does not know is refused. conclave's own clients check a write before
they send it, so that their callers get `Unsafe`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from secrets import randbelow
from typing import Any, Final

import msgspec

from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import StatusDocument, TargetDocument, TlsDocument
from conclave.cluster.model.errors import Degraded, Unsafe
from conclave.cluster.model.external import check_may_disturb, only_observed
from conclave.cluster.model.hints import command
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.machine.interval import prefix_end, prefix_range
from conclave.node.proto import election, lock, rpc

KEYS: Final = b"drill/.conclave/"
"""The prefix of the keys of drills. etcd roles grant `drill/`, which applications may use too."""
LOAD_KEYS: Final = KEYS + b"load/"
OWN_KEYS: Final = KEYS + b"own/"
"""The keys that the code of a drill may write. They are deleted at its end."""
LOCK_KEY: Final = KEYS + b"lock"
"""Exists while a drill runs on a target."""
LEASE_BITS: Final = 32
"""The number of random low bits in a lease ID. The upper bits are `Permission.lease_mark`."""
COMPACTION_HINT: Final = "add --allow-compaction if no client needs the key history"
PUTS: Final = ("KV/Put", "KV/Txn", "Lock/Lock", "Election/Campaign", "Election/Proclaim")
"""The methods that may add keys or values."""
READS: Final = {
    "KV": ("Range", "RangeStream"),
    "Watch": ("Watch",),
    "Lease": ("LeaseTimeToLive", "LeaseLeases"),
    "Cluster": ("MemberList",),
    "Maintenance": ("Status", "Hash", "HashKV", "Snapshot"),
    "Auth": ("AuthStatus", "UserGet", "UserList", "RoleGet", "RoleList"),
    "Election": ("Leader", "Observe"),
    "Health": ("Check", "Watch"),
    "ServerReflection": ("ServerReflectionInfo",),
}
"""The methods that change nothing, by service."""


class Permission(msgspec.Struct, frozen=True, kw_only=True):
    """What the user has seen and agreed to. To undo a fault is always allowed."""

    faults: dict[str, tuple[str, ...]] = {}
    """Command, such as `kill` → the members that it may hit."""
    services: tuple[str, ...] = ()
    """Names of the services that may be added."""
    prefixes: tuple[str, ...] = ()
    """Where the user's programs may write, besides OWN_KEYS. No prefix is empty."""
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
                    f"{command} {name} is not in the approved plan for this target",
                    hint=f'add the step to the drill, in Python as @drill(faults=["{command}"])',
                )

    def check_service(self, name: str) -> None:
        """Check that a service may be added.

        Raises:
            Unsafe: it was not in the plan.
        """
        if name not in self.services:
            raise Unsafe(
                f"service {name} is not in the approved plan for this target",
                hint="add it to 'services' in the drill",
            )

    def check_write(self, method: str, request: bytes) -> None:
        """Check a request of etcd's API that changes something.

        Raises:
            Unsafe: it would change what is not the drill's.
        """
        for key, range_end in _written(method, request):
            self.check_keys(key, range_end)
        for lease in filter(None, _leases_in(method, request)):
            self._check_lease(lease)
        match method:
            case "KV/Compact" if not self.compaction:
                raise Unsafe("compaction is not allowed on a target", hint=COMPACTION_HINT)
            case "Lease/LeaseRevoke":
                self._check_lease(rpc.LeaseRevokeRequest.FromString(request).ID)
            case "Lease/LeaseKeepAlive":
                self._check_lease(rpc.LeaseKeepAliveRequest.FromString(request).ID)
            case "KV/DeleteRange" | "Lock/Unlock" | "Election/Resign":
                pass
            case "KV/Compact" | "Lease/LeaseGrant" | "Auth/Authenticate":
                pass
            case _ if method not in PUTS:
                raise Unsafe(f"{method} is not allowed on a target")

    def check_keys(self, key: bytes, range_end: bytes = b"") -> None:
        """Check that a key or a range may be written.

        As in etcd, an empty `range_end` means one key, and a zero byte all later keys. LOCK_KEY and
        LOAD_KEYS are refused whatever `prefixes` holds.

        Raises:
            Unsafe: at least one of the keys may not be written.
        """
        named = (prefix.encode() for prefix in self.prefixes)
        touches_drill = key.startswith(KEYS) or key < KEYS < range_end
        prefixes = [OWN_KEYS] if touches_drill else named
        if not any(_within(prefix, key, range_end) for prefix in prefixes):
            shown = repr(key.decode(errors="replace"))
            what = f"the key range starting at {shown}" if range_end else f"the key {shown}"
            raise Unsafe(
                f"{what} does not belong to the drill, and this etcd is shared",
                hint=f"write under {OWN_KEYS.decode()}, or add --allow-writes PREFIX",
            )

    def draw_lease(self) -> int:
        """Return a new lease ID that shows that the lease is the drill's own."""
        return self.lease_mark << LEASE_BITS | randbelow(1 << LEASE_BITS)

    def owns(self, lease: int) -> bool:
        """Return whether the drill has granted a lease."""
        return lease >> LEASE_BITS == self.lease_mark

    def _check_lease(self, lease: int) -> None:
        if not self.owns(lease):
            raise Unsafe(
                f"lease {lease:x} does not belong to the drill, and this etcd is shared",
                hint="grant a lease in the drill, without an ID",
            )


def is_read(method: str, request: bytes) -> bool:
    """Return whether a request of etcd's API changes nothing."""
    if method == "Maintenance/Alarm":
        return rpc.AlarmRequest.FromString(request).action == rpc.AlarmRequest.GET
    service, _, name = method.partition("/")
    return name in READS.get(service, ())


def _written(method: str, request: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys that a request may write, each with the end of its range.

    The keys of a lock or an election are `NAME/LEASE`. Source: etcd client/v3/concurrency.
    """
    match method:
        case "KV/Put":
            yield rpc.PutRequest.FromString(request).key, b""
        case "KV/DeleteRange":
            deletion = rpc.DeleteRangeRequest.FromString(request)
            yield deletion.key, deletion.range_end
        case "KV/Txn":
            yield from _written_by(rpc.TxnRequest.FromString(request))
        case "Lock/Lock":
            yield prefix_range(lock.LockRequest.FromString(request).name + b"/")
        case "Lock/Unlock":
            yield lock.UnlockRequest.FromString(request).key, b""
        case "Election/Campaign":
            yield prefix_range(election.CampaignRequest.FromString(request).name + b"/")
        case "Election/Proclaim":
            yield election.ProclaimRequest.FromString(request).leader.key, b""
        case "Election/Resign":
            yield election.ResignRequest.FromString(request).leader.key, b""


def _written_by(txn: rpc.TxnRequest) -> Iterator[tuple[bytes, bytes]]:
    for each in _operations(txn):
        if each.HasField("request_put"):
            yield each.request_put.key, b""
        elif each.HasField("request_delete_range"):
            yield each.request_delete_range.key, each.request_delete_range.range_end


def _leases_in(method: str, request: bytes) -> Iterator[int]:
    """Yield the leases that a request grants, or attaches a key to; 0 = none."""
    match method:
        case "Lease/LeaseGrant":
            yield rpc.LeaseGrantRequest.FromString(request).ID
        case "KV/Put":
            yield rpc.PutRequest.FromString(request).lease
        case "KV/Txn":
            operations = _operations(rpc.TxnRequest.FromString(request))
            yield from (each.request_put.lease for each in operations)
        case "Lock/Lock":
            yield lock.LockRequest.FromString(request).lease
        case "Election/Campaign":
            yield election.CampaignRequest.FromString(request).lease
        case "Election/Proclaim":
            yield election.ProclaimRequest.FromString(request).leader.lease
        case "Election/Resign":
            yield election.ResignRequest.FromString(request).leader.lease


def _operations(txn: rpc.TxnRequest) -> Iterator[rpc.RequestOp]:
    """Yield the operations of both branches. A nested transaction yields its own."""
    for each in (*txn.success, *txn.failure):
        if each.HasField("request_txn"):
            yield from _operations(each.request_txn)
        else:
            yield each


def _within(prefix: bytes, key: bytes, range_end: bytes) -> bool:
    return key.startswith(prefix) and (not range_end or prefix <= range_end <= prefix_end(prefix))


class ConfinedClient(EtcdClient):
    """A client of a target. Its writes raise `Unsafe` unless they are permitted."""

    def __init__(self, target: TargetDocument, endpoints: Sequence[str], **options: Any) -> None:
        super().__init__(endpoints, **options)
        self._permission = msgspec.convert(target["permission"], Permission)
        self._objection = target["objection"]
        """Why no keys may be added to the target now; "" = they may."""

    def _check_write(self, method: str, request: bytes) -> None:
        self._permission.check_write(method, request)
        if self._objection and method in PUTS:
            raise Unsafe(self._objection)


class ObservingClient(EtcdClient):
    """A client of a cluster that is connected only for observation. Writes raise `BadRequest`."""

    def __init__(self, cluster: str, endpoints: Sequence[str], **options: Any) -> None:
        super().__init__(endpoints, **options)
        self._cluster = cluster

    def _check_write(self, method: str, request: bytes) -> None:
        if method != "Auth/Authenticate" and not is_read(method, request):
            raise only_observed("a write", self._cluster)


def client_for(
    status: StatusDocument | None, endpoints: Sequence[str], **options: Any
) -> EtcdClient:
    """Return a client of some members. The options are those of `EtcdClient`.

    Args:
        status: that of their cluster; None = the user has named the endpoints.
    """
    if status is not None and not endpoints:
        raise Degraded("no member responds", hint=command("health"))
    if status is not None and not capabilities_of(status).maintains:
        return ObservingClient(status["cluster"], endpoints, **options)
    target = None if status is None else status.get("target")
    if target is None:
        return EtcdClient(endpoints, **options)
    return ConfinedClient(target, endpoints, **options)


def check_owned(status: StatusDocument | None, what: str) -> None:
    """Check that a cluster is conclave's, before something changes keys all over it.

    Raises:
        Unsafe: it is a target.
        BadRequest: it is a connected cluster.
    """
    check_may_disturb(status, what)
    check_unconfined(status, what)


def check_unconfined(status: StatusDocument | None, what: str) -> None:
    """Raise `Unsafe` if only the keys that the user has agreed to may change, as on a target."""
    if status is not None and capabilities_of(status).needs_consent:
        raise Unsafe(
            f"{what} is not allowed on a target: its keys are shared with other clients",
            hint=f"on a target, write and delete only keys under {OWN_KEYS.decode()}",
        )


def without_proxy(status: StatusDocument) -> StatusDocument:
    """Return a status with the addresses and certificates of the members themselves. The load of a
    drill needs them, because it measures the members."""
    target = status.get("target")
    return status if target is None else with_endpoints(status, target["members"], target["tls"])


def with_endpoints(
    status: StatusDocument, endpoints: Mapping[str, str], tls: TlsDocument | None
) -> StatusDocument:
    """Return a status with other endpoints, by the names of the nodes."""
    nodes = [node | {"client": endpoints[node["name"]]} for node in status["nodes"]]
    return status | {"nodes": nodes, "endpoints": [node["client"] for node in nodes], "tls": tls}
