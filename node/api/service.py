"""The table of all gRPC services: which handler serves which path.

All services of etcd's client port are listed, even those without handlers, because clients treat
"unknown service" and "unknown method" differently.
"""

from __future__ import annotations

import random
from functools import partial

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from conclave.node.api.auth import Auth
from conclave.node.api.call import (
    Call,
    Kind,
    Method,
    Right,
    StreamCall,
    StreamHandler,
    UnaryHandler,
)
from conclave.node.api.cluster import Cluster
from conclave.node.api.election import Election, Observer
from conclave.node.api.errors import GrpcError, malformed_method, unknown_method, unknown_service
from conclave.node.api.health import Health
from conclave.node.api.kv import Kv
from conclave.node.api.lease import KeepAlive, Lease
from conclave.node.api.lock import Lock
from conclave.node.api.lock_waiters import LockWaiters
from conclave.node.api.maintenance import Maintenance, SnapshotStream
from conclave.node.api.member import Member
from conclave.node.api.range_stream import HeldPages, RangeStream
from conclave.node.api.reflection import ReflectionStream
from conclave.node.api.request_checks import RequestChecks
from conclave.node.api.timed_call import TimedCall, TimedStreamCall
from conclave.node.api.watch import WatchStream
from conclave.node.machine.envelope import RequestKind
from conclave.node.proto.pool import POOL

KV = "etcdserverpb.KV"
WATCH = "etcdserverpb.Watch"
LEASE = "etcdserverpb.Lease"
CLUSTER = "etcdserverpb.Cluster"
MAINTENANCE = "etcdserverpb.Maintenance"
AUTH = "etcdserverpb.Auth"
LOCK = "v3lockpb.Lock"
ELECTION = "v3electionpb.Election"
HEALTH = "grpc.health.v1.Health"
REFLECTION = "grpc.reflection.v1.ServerReflection"
REFLECTION_ALPHA = "grpc.reflection.v1alpha.ServerReflection"

STATELESS = frozenset({HEALTH, REFLECTION, REFLECTION_ALPHA})
"""Services of gRPC itself, which show no stored data."""
SERVICES = STATELESS | {KV, WATCH, LEASE, CLUSTER, MAINTENANCE, AUTH, LOCK, ELECTION}
SERVED_IF_CORRUPT = STATELESS | {CLUSTER, MAINTENANCE, AUTH}
"""Services that a member with a corrupt state still answers, except for streams."""


class Services:
    """The handlers of one member, by path."""

    def __init__(self, member: Member, rng: random.Random) -> None:
        """`rng` generates IDs that the server chooses."""
        timed = member.limits.metrics == "extensive"
        self.new_call: type[Call] = TimedCall if timed else Call
        self.new_stream: type[StreamCall] = TimedStreamCall if timed else StreamCall
        self.unary: dict[str, tuple[Method, UnaryHandler]] = {}
        self.streams: dict[str, tuple[Method, StreamHandler]] = {}
        self._member = member
        self.checks = RequestChecks(member.limits.pending_bytes_max)
        self._kv = Kv(member, self.checks)
        self._health = Health(member)
        lease = Lease(member, rng)
        maintenance = Maintenance(member)
        self._add_unary(KV, "Range", self._kv.range, learner=True)  # if serializable
        range_stream = partial(RangeStream, member, HeldPages())
        self._add_stream(KV, "RangeStream", Kind.SERVER_STREAM, range_stream)
        self._add_unary(KV, "Put", self._kv.put)
        self._add_unary(KV, "DeleteRange", self._kv.delete_range)
        self._add_unary(KV, "Txn", self._kv.txn)
        self._add_unary(KV, "Compact", self._kv.compact, Right.ROOT)
        self._add_stream(WATCH, "Watch", Kind.BIDI_STREAM, partial(WatchStream, member))
        self._add_unary(LEASE, "LeaseGrant", lease.grant, Right.USER)
        self._add_proposed(LEASE, "LeaseRevoke", RequestKind.LEASE_REVOKE, Right.USER)
        self._add_stream(LEASE, "LeaseKeepAlive", Kind.BIDI_STREAM, partial(KeepAlive, member))
        self._add_unary(LEASE, "LeaseTimeToLive", lease.time_to_live, Right.USER)
        self._add_unary(LEASE, "LeaseLeases", lease.leases)
        cluster = Cluster(member, rng, self.checks)
        self._add_unary(CLUSTER, "MemberList", cluster.member_list, Right.USER)
        self._add_unary(CLUSTER, "MemberAdd", cluster.member_add, Right.ROOT)
        self._add_unary(CLUSTER, "MemberRemove", cluster.member_remove, Right.ROOT)
        self._add_unary(CLUSTER, "MemberUpdate", cluster.member_update, Right.ROOT)
        self._add_unary(CLUSTER, "MemberPromote", cluster.member_promote, Right.ROOT)
        self._add_unary(MAINTENANCE, "Status", maintenance.status, Right.USER, learner=True)
        self._add_unary(MAINTENANCE, "Alarm", maintenance.alarm, Right.USER)
        self._add_unary(MAINTENANCE, "Defragment", maintenance.defragment, Right.ROOT)
        self._add_unary(MAINTENANCE, "Downgrade", maintenance.downgrade, Right.ROOT)
        self._add_unary(MAINTENANCE, "Hash", maintenance.hash, Right.ROOT)
        self._add_unary(MAINTENANCE, "HashKV", maintenance.hash_kv, Right.ROOT)
        self._add_unary(MAINTENANCE, "MoveLeader", maintenance.move_leader, Right.ROOT)
        self._add_stream(
            MAINTENANCE,
            "Snapshot",
            Kind.SERVER_STREAM,
            partial(SnapshotStream, member),
            learner=True,
        )
        self._waiters = LockWaiters(member, rng)
        locks, elections = Lock(self._waiters), Election(self._waiters)
        self._add_unary(LOCK, "Lock", locks.lock)
        self._add_unary(LOCK, "Unlock", locks.unlock)
        self._add_unary(ELECTION, "Campaign", elections.campaign)
        self._add_unary(ELECTION, "Proclaim", elections.proclaim)
        self._add_unary(ELECTION, "Leader", elections.leader)
        self._add_unary(ELECTION, "Resign", elections.resign)
        self._add_stream(ELECTION, "Observe", Kind.SERVER_STREAM, partial(Observer, member))
        self._add_auth(Auth(member, rng))
        self._add_unary(HEALTH, "Check", self._health.check, Right.NONE)
        self._add_stream(HEALTH, "Watch", Kind.SERVER_STREAM, self._health.watch)
        for name in (REFLECTION, REFLECTION_ALPHA):
            self._add_stream(
                name,
                "ServerReflectionInfo",
                Kind.BIDI_STREAM,
                partial(ReflectionStream, SERVICES),
                learner=True,
            )
        self.unary_paths = frozenset(self.unary)

    def methods(self) -> list[Method]:
        """All methods with their counters."""
        return [method for method, _ in (*self.unary.values(), *self.streams.values())]

    def unserved(self, path: str) -> GrpcError:
        """The error for a path without a handler."""
        service, slash, method = path.removeprefix("/").rpartition("/")
        if not slash:
            return malformed_method(path)
        if service not in SERVICES:
            return unknown_service(service)
        return unknown_method(service, method)

    def poll(self) -> None:
        """Update what changes without a request. Called ten times a second."""
        self._kv.poll()
        self._waiters.poll()
        self._health.poll()

    def stop(self) -> None:
        """Tell health checks and the callers that wait for a lock that the server is stopping."""
        self._waiters.stop()
        self._health.stop()

    def _add_auth(self, auth: Auth) -> None:
        self._add_unary(AUTH, "UserAdd", auth.user_add)
        self._add_unary(AUTH, "UserGet", auth.user_get)
        self._add_unary(AUTH, "UserList", auth.user_list)
        self._add_proposed(AUTH, "UserDelete", RequestKind.USER_DELETE)
        self._add_unary(AUTH, "UserChangePassword", auth.user_change_password)
        self._add_proposed(AUTH, "UserGrantRole", RequestKind.USER_GRANT_ROLE)
        self._add_proposed(AUTH, "UserRevokeRole", RequestKind.USER_REVOKE_ROLE)
        self._add_proposed(AUTH, "RoleAdd", RequestKind.ROLE_ADD)
        self._add_unary(AUTH, "RoleGet", auth.role_get)
        self._add_unary(AUTH, "RoleList", auth.role_list)
        self._add_proposed(AUTH, "RoleDelete", RequestKind.ROLE_DELETE)
        self._add_proposed(AUTH, "RoleGrantPermission", RequestKind.ROLE_GRANT_PERMISSION)
        self._add_proposed(AUTH, "RoleRevokePermission", RequestKind.ROLE_REVOKE_PERMISSION)
        self._add_proposed(AUTH, "AuthEnable", RequestKind.AUTH_ENABLE)
        self._add_proposed(AUTH, "AuthDisable", RequestKind.AUTH_DISABLE)
        self._add_unary(AUTH, "AuthStatus", auth.status)
        self._add_unary(AUTH, "Authenticate", auth.authenticate, Right.NONE)

    def _add_proposed(
        self, service: str, name: str, kind: RequestKind, right: Right = Right.OPTIONAL
    ) -> None:
        """Add a method whose requests go into the log as received."""
        request_type, _ = messages_of(service, name)

        def handle(call: Call, message: bytes) -> None:
            request_type.FromString(message)  # raises if it is malformed
            self._member.propose(kind, message, call.done, call)

        self._add_unary(service, name, handle, right)

    def _add_unary(
        self,
        service: str,
        name: str,
        handler: UnaryHandler,
        right: Right = Right.OPTIONAL,
        *,
        learner: bool = False,
    ) -> None:
        allowed = service in SERVED_IF_CORRUPT
        method = Method(
            service,
            name,
            Kind.UNARY,
            right,
            learner=learner,
            allowed_if_corrupt=allowed,
        )
        self.unary[method.path] = (method, handler)

    def _add_stream(
        self,
        service: str,
        name: str,
        kind: Kind,
        handler: StreamHandler,
        *,
        learner: bool = False,
    ) -> None:
        method = Method(
            service,
            name,
            kind,
            learner=learner,
            allowed_if_corrupt=service in STATELESS,
        )
        self.streams[method.path] = (method, handler)


def messages_of(service: str, name: str) -> tuple[type[Message], type[Message]]:
    """The message classes of a method's request and response."""
    method = POOL.FindMethodByName(f"{service}.{name}")
    return GetMessageClass(method.input_type), GetMessageClass(method.output_type)
