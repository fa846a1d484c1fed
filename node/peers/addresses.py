"""Addresses of the other members.

Nodes of one supervisor find each other by sockets in a directory, which their peer URLs name.
Members that are started one by one listen at their peer URLs. They start with the addresses of the
other members and later follow the *roster*, the replicated member list. A member that was down may
not find the current leader in its roster. It then learns the leader's address from a peer
(`node.peers.connections`).

A member that joins knows only the addresses of some members. It asks one of them for all members
(`Introduction`) before it has an ID, as in etcd.

Source: etcd server/etcdserver/cluster_util.go (GetClusterFromRemotePeers).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from urllib.parse import quote, unquote, urlsplit

import msgspec

from conclave.node.config import MemberSpec
from conclave.node.metrics.status import MemberRecord
from conclave.node.peers.host_names import HostNames, machine_id
from conclave.transport.guest_network import is_own_address
from conclave.transport.mesh.route import (
    TLS,
    UNIX,
    is_port,
    loopback_address,
    socket_address,
    split_tls,
)

SOCKET_SCHEME = "unix"
SUPERVISED_PATH = re.compile(r"/.*/[0-9a-f]{16}", re.DOTALL)
"""The path in the peer URL of a supervised node. Any other path is a single socket."""
WILDCARDS = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104
ANNOUNCED_MAX = 64
"""Bounds the announced addresses: any process on this host can claim to be a member."""


class Introduced(msgspec.Struct, frozen=True, kw_only=True):
    """One member in an `Introduction`; an empty name = it has never been started."""

    id: int
    name: str
    peer_urls: tuple[str, ...]


class Introduction(msgspec.Struct, frozen=True, kw_only=True):
    """The members of a cluster, sent as JSON to any program that asks."""

    cluster_id: int
    members: tuple[Introduced, ...]
    machine: str = ""
    """The machine of the member that answers; "" = it is reached over loopback only."""
    origin: int
    """As `NodeConfig.origin`."""


class AddressBook:
    """Addresses by member ID, in the form of `transport.mesh.route`.

    Sources, best first: announced by the member itself, the roster, the configuration of the start,
    a peer's answer about the leader.
    """

    def __init__(
        self,
        cluster_id: int,
        configured: Iterable[MemberSpec],
        hosts: HostNames | None = None,
        origin: int = 0,
    ) -> None:
        """`configured` are the members that this one was started with. Without `hosts`, all members
        are on loopback."""
        self._find = hosts.address if hosts else None
        self._on_network = hosts is not None and hosts.on_network
        self._cluster_id, self._origin = cluster_id, origin
        self._configured = {spec.id: spec for spec in configured}
        self._supervised = hosts is None or any(
            is_supervised(spec.peer_urls) for spec in self._configured.values()
        )
        """Supervised nodes have the URL unix://NAME until they start. It names no socket."""
        self._leader_address: dict[int, str] = {}
        self._announced: dict[int, str] = {}
        self.members: Callable[[], Iterable[MemberRecord]] = tuple
        """Returns the roster; set when the member exists."""

    def address(self, member: int) -> str:
        """Return where a member listens for its peers; "" = unknown."""
        return self._announced.get(member) or self.advertised(member)

    def advertised(self, member: int) -> str:
        """Return the address without the member's own announcement; "" = unknown."""
        for record in self.members():
            address = address_of(record.peer_urls, self._find) if record.id == member else ""
            if address and not (self._supervised and address.startswith(UNIX)):
                return address
        spec = self._configured.get(member)
        configured = address_of(spec.peer_urls, self._find) if spec else ""
        return configured or self._leader_address.get(member, "")

    def set_announced(self, member: int, address: str) -> None:
        """Remember the address that a member announced when it connected.

        Overrides the roster until it is up to date, because a member that was down may hold old
        addresses.
        """
        if _is_local(address) and len(self._announced) < ANNOUNCED_MAX:
            self._announced[member] = address

    def forget_announced(self) -> None:
        """Use the roster again: it is up to date."""
        self._announced.clear()

    def set_leader_address(self, leader: int, address: str) -> None:
        """Remember the leader's address as given by a peer, for use if nothing better is known."""
        if _is_local(address) or (self._on_network and _host_of(address)):
            self._leader_address = {leader: address}

    def introduction(self) -> bytes:
        """Return the `Introduction` of this cluster as JSON."""
        members = tuple(self._introduced(record) for record in self.members())
        machine = machine_id() if self._find else ""
        return msgspec.json.encode(
            Introduction(
                cluster_id=self._cluster_id, members=members, machine=machine, origin=self._origin
            )
        )

    def _introduced(self, record: MemberRecord) -> Introduced:
        """A member publishes its client URLs when it starts. Before that, its name may change."""
        name = record.name if record.client_urls else ""
        return Introduced(id=record.id, name=name, peer_urls=record.peer_urls)


def _is_local(address: str) -> bool:
    """Whether an address is a socket path or a port of this machine."""
    beneath = split_tls(address)[1]
    return beneath.startswith(("/", UNIX)) or is_own_address(_host_of(address))


def _host_of(address: str) -> str:
    """Return the host of an address with a valid port, with or without TLS; else ""."""
    beneath = split_tls(address)[1]
    host, _, port = beneath.rpartition(":")
    valid = is_port(beneath) and port.isdecimal() and 0 < int(port) < 1 << 16
    return host.strip("[]") if valid else ""


def is_supervised(urls: Iterable[str]) -> bool:
    """Return whether peer URLs are those of a node of `conclave up`."""
    return address_of(urls).startswith("/")


def socket_url(directory: str, member: int) -> str:
    """Return the peer URL of a member whose sockets are in `directory`."""
    return f"{SOCKET_SCHEME}://{quote(socket_address(directory, member))}"


def address_of(urls: Iterable[str], find: Callable[[str], str] | None = None) -> str:
    """Return the address of the first peer URL that names a loopback port or a socket; else "".

    Args:
        find: returns the address of any other host, or "". With it, such hosts count too.
    """
    return next(filter(None, (_address_of_url(url, find) for url in urls)), "")


def _address_of_url(url: str, find: Callable[[str], str] | None) -> str:
    try:
        parts = urlsplit(url)
        scheme, host = parts.scheme, parts.hostname or ""
        port = parts.port or 0 if scheme in ("http", "https") else 0
    except ValueError:
        return ""
    path = parts.netloc + parts.path
    if scheme == SOCKET_SCHEME and SUPERVISED_PATH.fullmatch(path):
        return unquote(path)
    if scheme in ("unix", "unixs"):
        address = f"{UNIX}{path}" if path else ""
    else:
        address = loopback_address(WILDCARDS.get(host, host), port)
        if not address and find and host and port and (found := find(host)):
            address = f"{found}:{port}"
    return f"{TLS}{host}@{address}" if address and scheme in ("https", "unixs") else address
