"""Chooses the error that a trap injects, among those that etcd 3.7 can give this call. Pure.

Source: etcd server/etcdserver: v3_server.go, read/read.go and api/v3rpc/interceptor.go.
"""

from __future__ import annotations

from typing import Any, Final

from conclave.cluster.traffic.call import Call
from conclave.node.api.errors import ETCD_ERRORS, GrpcError
from conclave.transport.grpc import Status

DISCONNECTED: Final = GrpcError(Status.UNAVAILABLE, "error reading from server: EOF")
"""gRPC and the JSON gateway report a lost connection like this. etcd has no error of its own for a
call that a member serves alone."""
LOCAL: Final = (
    *("Watch/", "Election/Observe", "Lease/LeaseLeases", "Health/", "/"),
    *("Maintenance/Status", "Maintenance/Hash", "Maintenance/Snapshot", "Maintenance/Defragment"),
)
"""Prefixes of the methods that never wait for a leader with a time limit."""
WITH_INNER_CLIENT: Final = ("Lock/", "Election/")
"""These services return the errors of a client inside etcd, which have lost their gRPC code."""


def rejection(call: Call, request: Any) -> GrpcError:
    """Return the error for a request that is not applied."""
    return ETCD_ERRORS["NoLeader"] if call.requires_leader else timeout(call, request)


def timeout(call: Call, request: Any) -> GrpcError:
    """Return the error for a request that gets no result. `request` is None if it is undecoded."""
    method, error = call.method.name, ETCD_ERRORS["Timeout"]
    if method.startswith(LOCAL) or (request is not None and _is_serializable(method, request)):
        return DISCONNECTED
    return GrpcError(Status.UNKNOWN, error.text) if method.startswith(WITH_INNER_CLIENT) else error


def _is_serializable(method: str, request: Any) -> bool:
    if method == "KV/Txn":
        return all(each.request_range.serializable for each in (*request.success, *request.failure))
    if method == "Cluster/MemberList":
        return not request.linearizable
    return method.startswith("KV/Range") and bool(request.serializable)
