"""Confirms a read at a majority of a connected cluster's voters.

The supervisor compares hashes only at a bounded rate, and a member of a real etcd serves altered
data meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Final, TypeAlias

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.node_choice import endpoints_of, serving_first
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc

Read: TypeAlias = Callable[[EtcdClient, rpc.RangeRequest], rpc.RangeResponse]
UNCONFIRMED: Final = "the keys may be wrong: no majority of the voters has confirmed them"


def read_confirmed(
    status: StatusDocument, client: EtcdClient, read: Read, request: rpc.RangeRequest
) -> tuple[rpc.RangeResponse, list[str]]:
    """Return the response of a majority, or else the first response with a warning. Any other
    cluster than a connected one is read once.

    Raises:
        ClientError: the first read has failed.
    """
    first = read(client, request)
    quorum = status["quorum"]["needed"]
    if "connection" not in status or quorum == 1:
        return first, []
    running = {node["client"]: node for node in status["nodes"] if node["state"] == "running"}
    endpoints = [at for at in serving_first(status, endpoints_of(status)) if at in running]
    earlier = [(client, first)]
    with ExitStack() as stack:
        for endpoint in endpoints:
            if int(running[endpoint]["id"], 16) == first.header.member_id:
                continue
            with suppress(ClientError):
                member = stack.enter_context(client.only_at(endpoint))
                response = read(member, request)
                if any(response.header.member_id == e.header.member_id for _, e in earlier):
                    continue  # a load balancer
                if 1 + sum(_confirms(*each, response, read, request) for each in earlier) >= quorum:
                    return response, []
                earlier.append((member, response))
    return first, [UNCONFIRMED]


def _confirms(
    member: EtcdClient,
    own: rpc.RangeResponse,
    later: rpc.RangeResponse,
    read: Read,
    request: rpc.RangeRequest,
) -> bool:
    """Whether a member has the keys of a later response. A client may have written in between."""
    if _has_same_keys(own, later):
        return True
    is_stale = later.header.revision < own.header.revision and not request.serializable
    if request.revision or is_stale or later.header.revision == own.header.revision:
        return False
    again = rpc.RangeRequest()
    again.CopyFrom(request)
    # A linearizable read waits until the member has that revision.
    again.revision, again.serializable = later.header.revision, False
    try:
        return _has_same_keys(read(member, again), later)
    except ClientError:
        return False


def _has_same_keys(a: rpc.RangeResponse, b: rpc.RangeResponse) -> bool:
    return a.count == b.count and a.kvs == b.kvs
