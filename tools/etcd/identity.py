"""Computes and checks the IDs of a cluster and its members, for `conclave-etcd`.

All members of a new cluster get the same list of peer URLs, and compute equal IDs from it. As in
etcd, a member's ID is a hash of its peer URLs and the cluster's token, and the cluster's ID a hash
of the member IDs (`node.options.founding_id`).

A member that joins a running cluster asks another member (`node.peers.addresses.Introduction`), and
finds its own ID by its peer URLs.

Source: etcd server/etcdserver/api/membership/cluster.go (ValidateClusterAndAssignIDs),
server/config/config.go (VerifyBootstrap).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from conclave.node.config import IN_POD_VARIABLE
from conclave.node.flags.errors import Refused
from conclave.node.flags.url import Url, texts
from conclave.node.options.founding_id import cluster_id, member_id
from conclave.node.peers.addresses import Introduction, address_of, is_supervised
from conclave.node.peers.host_names import look_up
from conclave.transport.mesh.route import is_port

Members = Mapping[str, tuple[Url, ...]]
"""Name → peer URLs."""


@dataclass(frozen=True, slots=True, order=True)
class InitialMember:
    """One member of the initial cluster."""

    id: int
    name: str
    peer_urls: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ClusterIdentity:
    """A cluster, and the ID of this member."""

    cluster_id: int
    member_id: int
    members: tuple[InitialMember, ...]
    origin: int = 0
    """Tells apart the conversions and restores that have these IDs (`NodeConfig.origin`)."""


def new_cluster(
    members: Members, token: str, name: str, advertised: Sequence[Url], on_network: bool = False
) -> ClusterIdentity:
    """Compute the IDs of a new cluster.

    Raises:
        Refused: the flags contradict each other, or are not supported.
    """
    check_members(members, name)
    _check_advertised(members[name], advertised, name)
    initial = tuple(
        sorted(
            (InitialMember(member_id(texts(urls), token), each, texts(urls)))
            for each, urls in members.items()
        )
    )
    if len(initial) > 1:
        check_reachable(initial, on_network)
    own = member_id(texts(members[name]), token)
    return ClusterIdentity(cluster_id([member.id for member in initial]), own, initial)


def joined_cluster(
    members: Members, name: str, introduction: Introduction, on_network: bool = False
) -> ClusterIdentity:
    """Find this member in a running cluster.

    Raises:
        Refused: the member was not added, or the flags contradict the cluster.
    """
    wanted = {urls_key(texts(urls)): each for each, urls in members.items()}
    known = {urls_key(member.peer_urls): member for member in introduction.members}
    if wanted.keys() != known.keys():
        raise Refused(
            f"error validating peerURLs: the cluster has {_listed(known)}, "
            f"--initial-cluster has {_listed(wanted)}",
            "etcdctl member add NAME --peer-urls=URL, then start with the settings it prints",
        )
    initial = tuple(
        sorted(
            InitialMember(member.id, member.name or wanted[key], member.peer_urls)
            for key, member in known.items()
        )
    )
    check_reachable(initial, on_network)
    own = known[urls_key(texts(members[name]))]
    if own.name and own.name != name:
        raise Refused(
            f"member {own.id:x} has already been bootstrapped",
            "its data directory is missing: run etcdctl member remove, then add it again",
        )
    return ClusterIdentity(introduction.cluster_id, own.id, initial, introduction.origin)


def check_new(identity: ClusterIdentity, introduction: Introduction) -> None:
    """Refuse to start an earlier member with an empty data directory. It has forgotten its votes
    and its log, which Raft does not allow.

    Raises:
        Refused: a running member of this cluster knows that this one has started before.
    """
    if introduction.cluster_id != identity.cluster_id:
        return
    if any(member.id == identity.member_id and member.name for member in introduction.members):
        raise Refused(
            f"member {identity.member_id:x} has already been bootstrapped",
            "its data directory is missing: run etcdctl member remove, then add it again",
        )


def check_reachable(initial: Sequence[InitialMember], on_network: bool) -> None:
    """Check that all members can be reached: on this machine or, if `on_network`, at any host.

    Raises:
        Refused: a member has another address.
    """
    find = str if on_network else partial(look_up, on_network=False)
    supervised = any(is_supervised(member.peer_urls) for member in initial)
    for member in initial:
        unreachable = f"member {member.name} at {','.join(member.peer_urls)} is unreachable"
        if not address_of(member.peer_urls, find):
            raise Refused(
                f"{unreachable}: all members must run on one machine, because they share its clock",
                "use addresses of this machine in all peer URLs; if the members are in network "
                f"namespaces of this machine, set {IN_POD_VARIABLE}=1 for each of them",
            )
        known = is_supervised(member.peer_urls) or is_port(address_of(member.peer_urls))
        if supervised and not known:
            raise Refused(
                f"{unreachable}: the nodes of `conclave up` dial only loopback, without TLS",
                "use a peer URL such as http://127.0.0.1:2380",
            )


def urls_key(urls: Sequence[str]) -> tuple[str, ...]:
    """Return peer URLs in a form that can be compared: localhost equals 127.0.0.1."""
    return tuple(sorted(url.replace("//localhost:", "//127.0.0.1:") for url in urls))


def check_members(members: Members, name: str) -> None:
    """Check the list of the initial members.

    Raises:
        Refused: it does not have this member, or it has a URL twice.
    """
    if name not in members:
        raise Refused(
            f'couldn\'t find local name "{name}" in the initial cluster configuration',
            "--initial-cluster must include this member: NAME=PEER-URL",
        )
    every = [url.text for urls in members.values() for url in urls]
    if len(set(every)) != len(every):
        listed = _listed(map(texts, members.values()))
        raise Refused(f"initial cluster {listed} has duplicate url")


def _check_advertised(listed: Sequence[Url], advertised: Sequence[Url], name: str) -> None:
    if urls_key(texts(listed)) == urls_key(texts(advertised)):
        return
    own, wanted = set(texts(advertised)), set(texts(listed))
    if wanted - own:
        missing = ",".join(f"{name}={url}" for url in sorted(wanted - own))
        flag = ",".join(sorted(own))
        raise Refused(
            f"--initial-cluster has {missing} but missing from --initial-advertise-peer-urls={flag}"
        )
    extra = ",".join(sorted(own - wanted))
    listing = ",".join(f"{name}={url}" for url in sorted(own))
    raise Refused(
        f"--initial-advertise-peer-urls has {extra} but missing from --initial-cluster={listing}"
    )


def _listed(lists: Iterable[Sequence[str]]) -> str:
    """Return the peer URLs of several members as text."""
    return "; ".join(",".join(urls) for urls in sorted(map(tuple, lists)))
