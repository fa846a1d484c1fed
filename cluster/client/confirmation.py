"""Confirms a read at a majority of the voters of a real etcd.

A member of a real etcd serves altered data, and the supervisor compares hashes only at a bounded
rate.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import Final, TypeAlias

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.node_choice import endpoints_of, serving_first
from conclave.cluster.model.quorum import quorum_of
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc

Read: TypeAlias = Callable[[EtcdClient, rpc.RangeRequest], rpc.RangeResponse]
Confirmed: TypeAlias = tuple[rpc.RangeResponse, list[str]]
"""The response of a majority, or else the first response; and the warnings."""
UNCONFIRMED: Final = "the keys may be wrong: no majority of the voters has confirmed them"
PROBE_S: Final = 1.0
"""The wait for the member list at an endpoint. An advertised URL may be unreachable from here."""


def read_confirmed(
    status: StatusDocument, client: EtcdClient, read: Read, request: rpc.RangeRequest
) -> Confirmed:
    """Read from a cluster that has a supervisor. A node of conclave is read once.

    Raises:
        ClientError: the first read has failed.
    """
    first = read(client, request)
    if status["engine"] != "etcd":
        return first, []
    others = {
        node["client"]
        for node in status["nodes"]
        if node["state"] == "running" and int(node["id"], 16) != first.header.member_id
    }
    endpoints = [at for at in serving_first(status, endpoints_of(status)) if at in others]
    return _confirm(first, endpoints, status["quorum"]["needed"], client, read, request)


def read_confirmed_at(
    endpoints: Sequence[str], client: EtcdClient, read: Read, request: rpc.RangeRequest
) -> Confirmed:
    """Read from the endpoints of `client`. A serializable read asks for one member's own keys.

    Raises:
        ClientError: the first read has failed.
    """
    first = read(client, request)
    if request.serializable:
        return first, []
    try:
        listing = client.member_list(local=True)
    except ClientError:
        return first, [UNCONFIRMED]
    if len(listing.members) == 1 < len(endpoints):  # as after --force-new-cluster
        lists = [each for _, each in _member_lists(client, endpoints)]
        listing = max([listing, *lists], key=lambda each: len(each.members))
        if len(listing.members) == 1 and len(lists) < len(endpoints):
            return first, [UNCONFIRMED]
    voters = {each.ID: each for each in listing.members if not each.isLearner}
    others = voters.keys() - {first.header.member_id}
    is_secure = endpoints[0].startswith("https://")
    urls = (url for member in sorted(others) for url in voters[member].clientURLs)
    advertised = [url for url in urls if url.startswith("https://") == is_secure]
    found = _member_lists(client, endpoints if endpoints[1:] else (), advertised)
    identified = (
        at
        for at, each in found
        if each.header.cluster_id == listing.header.cluster_id and each.header.member_id in others
    )
    return _confirm(first, identified, quorum_of(len(voters)), client, read, request)


def _member_lists(
    client: EtcdClient, named: Sequence[str], advertised: Sequence[str] = ()
) -> Iterator[tuple[str, rpc.MemberListResponse]]:
    for endpoint in [*named, *advertised]:
        may_log_in = endpoint in named and bool(client.token)  # a password hash takes its time
        timeout_s = client.timeout_s if may_log_in else PROBE_S
        try:
            with client.probe_of(endpoint, timeout_s, gets_password=may_log_in) as probe:
                found = probe.member_list(local=True)
        except ClientError:
            continue
        yield endpoint, found


def _confirm(
    first: rpc.RangeResponse,
    others: Iterable[str],
    quorum: int,
    client: EtcdClient,
    read: Read,
    request: rpc.RangeRequest,
) -> Confirmed:
    """Read at the other voters, until a quorum has the same keys."""
    if quorum == 1:
        return first, []
    earlier = [(client, first)]
    with ExitStack() as stack:
        for endpoint in others:
            with suppress(ClientError):
                member = stack.enter_context(client.only_at(endpoint))
                response = read(member, request)
                if any(response.header.member_id == e.header.member_id for _, e in earlier):
                    continue  # a load balancer
                if 1 + sum(_confirms(*each, response, read, request) for each in earlier) >= quorum:
                    return response, _outvoted([each for _, each in earlier], response)
                earlier.append((member, response))
    return first, [UNCONFIRMED]


def _outvoted(earlier: Iterable[rpc.RangeResponse], right: rpc.RangeResponse) -> list[str]:
    """At another revision, a write may explain other keys."""
    return [
        f"member {each.header.member_id:x} has other keys than the majority, and was ignored"
        for each in earlier
        if each.header.revision == right.header.revision and not _has_same_keys(each, right)
    ]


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
