"""Compares the members of a real etcd before one of them gives a snapshot, or keys to restore."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from conclave.cluster.engine.external.description import endpoint_of
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import command
from conclave.cluster.model.node_choice import objections
from conclave.cluster.observe.agreement import ALONE, NO_MAJORITY, Comparison
from conclave.cluster.observe.comparison import TIMEOUT_S, Candidate, compare
from conclave.cluster.observe.login import Login
from conclave.cluster.observe.tls import Tls
from conclave.cluster.operations.access import Access
from conclave.cluster.settings.tls import files_of
from conclave.node.client.connection import Address
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.tls import ClientFiles


class Trusted(NamedTuple):
    endpoints: list[str]
    """Those that may give data. The verified ones come first, and else the order stays."""
    avoided: list[str]
    """A sentence for each member that may not."""
    doubts: dict[str, str]
    """By endpoint, why its data may be wrong; "" = it is that of the majority."""
    dispute: str
    """A sentence if those that may give data differ from each other; else ""."""
    suspects: list[str]
    """The members that this comparison has found in conflict."""


def trusted(access: Access, endpoints: Sequence[str], token: str, undone: str) -> Trusted:
    """Sort out the endpoints of members that differ, or that a CORRUPT alarm names.

    Raises:
        Conflict: none remains. Its message begins with `undone`.
    """
    status = access.status
    if status is None:
        candidates, names = _discover(endpoints, lambda at: _brief(access, at, token))
    else:
        candidates = _candidates(status)
        names = {each.endpoint: each.name for each in candidates}
    found = Comparison(obstacle="no member list was received")
    if len(candidates) == 1 and status is None and not names.keys() >= {*endpoints}:
        found = Comparison(obstacle=NO_MAJORITY)  # it may be under --force-new-cluster
    elif candidates:
        files = access.tls or (files_of(status) if status else None) or ClientFiles()
        tls = Tls(files) if any(e.endpoint.startswith("https:") for e in candidates) else None
        user, password = access.login or access.cluster_login or ("", "")
        found = asyncio.run(compare(candidates, tls, Login(user, password, tls, token)))
    known = objections(status) if status else {}
    avoided = {
        name: text
        for name, *_ in candidates
        if (text := found.objection(name) or ("" if name in found.verified else known.get(name)))
    }
    if status and capabilities_of(status).follows_members and len(candidates) > 1:
        alone = _alone(candidates, lambda at: _brief(access, at, token))
        avoided = {name: f"{name} {ALONE}" for name in alone} | avoided
    usable = [at for at in endpoints if names.get(at) not in avoided]
    if any(names.get(at) in found.verified for at in usable):
        usable = [at for at in usable if at in names]  # any other may lead to an avoided member
    if endpoints and not usable:
        raise Conflict(
            f"{undone}: {'; '.join(avoided.values())}",
            hint=command("health") if status else "add the endpoints of the other members",
        )
    doubts = {at: found.doubt(names.get(at, at)) for at in usable}
    return Trusted(
        sorted(usable, key=lambda at: bool(doubts[at])),
        list(avoided.values()),
        doubts,
        found.dispute if found.is_open(avoided) else "",
        sorted({*found.differing, *found.disputed}),
    )


def _candidates(status: StatusDocument) -> list[Candidate]:
    learners = {each["name"] for each in status["health"]["members"] if not each["voter"]}
    return [
        Candidate(
            node["name"],
            int(node["id"], 16),
            node["client"] if node["state"] == "running" and node.get("reachable", True) else "",
            node["name"] not in learners,
        )
        for node in status["nodes"]
    ] + [
        Candidate(e["id"], int(e["id"], 16), "", not e["learner"])
        for e in status["external_members"]
    ]


def _alone(candidates: list[Candidate], connect: Callable[[str], EtcdClient]) -> Iterator[str]:
    """A member that has started empty may have founded a cluster with the same IDs. It confirms its
    own reads, and at its first revisions it has the hashes of any other."""
    for each in candidates:
        if each.endpoint:
            with suppress(ClientError), connect(each.endpoint) as client:
                if len(client.members(local=True)) == 1:
                    yield each.name


def _brief(access: Access, endpoint: str, token: str) -> EtcdClient:
    return replace(access, timeout_s=min(access.timeout_s, TIMEOUT_S)).open([endpoint], token)


def _discover(
    endpoints: Sequence[str], connect: Callable[[str], EtcdClient]
) -> tuple[list[Candidate], dict[str, str]]:
    """The members, and the name of the one at each endpoint. The list is the longest of the cluster
    that has most endpoints, because a member under --force-new-cluster lists only itself."""
    headers: dict[str, rpc.ResponseHeader] = {}
    lists: dict[str, list[rpc.Member]] = {}
    for endpoint in endpoints:
        with suppress(ClientError), connect(endpoint) as client:
            headers[endpoint] = client.status().header
            lists[endpoint] = client.members(local=True)
    if not lists:
        return [], {}
    counts = Counter(each.cluster_id for each in headers.values())
    source = max(lists, key=lambda at: (counts[headers[at].cluster_id], len(lists[at])))
    scheme = "https://" if Address.parse(source).secure else "http://"
    given = {header.member_id: at for at, header in headers.items()}
    candidates = []
    for member in lists[source]:
        urls = [url for url in member.clientURLs if url.startswith(scheme)]
        is_unique = [each.name for each in lists[source]].count(member.name) == 1
        name = member.name if member.name and is_unique else f"{member.ID:x}"
        endpoint = given.get(member.ID) or next(filter(endpoint_of, urls), "")
        candidates.append(Candidate(name, member.ID, endpoint, not member.isLearner))
    names = {each.id: each.name for each in candidates}
    return candidates, {at: names[e.member_id] for at, e in headers.items() if e.member_id in names}
