"""The addresses at which clients reach the nodes: the settings `listen` and `advertise`.

*Guests* are the containers on this machine. Clients *elsewhere* are guests and other machines.

    listen         the nodes listen at                    clients elsewhere connect to
    ""             loopback                               nothing: all clients are on this machine
    containers     all addresses, for guests only         see `address_for_guests`
    192.168.1.5    loopback, 192.168.1.5                  192.168.1.5
    0.0.0.0        all addresses                          the address of this machine's main route

`advertise` replaces the last column. Members announce these addresses, so that clients find them in
the list of members. conclave's own tools use loopback.

Docker and podman create and delete network bridges at any time. So for `containers`, the nodes
listen everywhere and refuse other machines. A real etcd cannot refuse them, and listens at the
bridges that exist.

Imports are inside of functions, because most clusters only listen at loopback.
"""

from __future__ import annotations

import re
import socket
from dataclasses import dataclass

from conclave.cluster.model.errors import BadRequest
from conclave.transport.tcp_socket import ANY_ADDRESS

CONTAINERS = "containers"
ENGINE_NAMES = ("host.docker.internal", "host.containers.internal")
"""Names that containers have for this machine."""
FOR_GUESTS = ANY_ADDRESS[0]
ELSEWHERE = "192.0.2.1"
"""An address for examples (RFC 5737). The route to it is the main one. Nothing is sent there."""
HOST = re.compile(r"(?=.{1,253}$)[a-zA-Z0-9_]([a-zA-Z0-9_-]*[a-zA-Z0-9_])?(\.[a-zA-Z0-9_-]+)*\.?")
PORT_MAX = 65_535


@dataclass(frozen=True, slots=True)
class Reach:
    """The addresses of a cluster's client ports."""

    addresses: tuple[str, ...] = ()
    """Where all nodes listen; () = at loopback."""
    host: str = ""
    """Where clients elsewhere connect; "" = there are none."""
    first_port: int = 0
    """The port of n1 at `host`, followed by those of the others; 0 = the nodes' own ports."""
    names: tuple[str, ...] = ()
    """Names and addresses for certificates, besides loopback."""
    guests_only: bool = False
    """At `FOR_GUESTS`, other machines are refused."""
    follows_bridges: bool = False
    """`host` was chosen automatically at the start. Another address replaces it if it is gone."""
    certified: bool = False
    """Clients check that the address is one of `names`."""

    def present_host(self) -> str:
        """Where clients elsewhere connect now; "" = no address is left."""
        if not self.follows_bridges:
            return self.host
        own = own_addresses()
        if self.host in own:
            return self.host
        if not self.guests_only:
            return next((each for each in self.addresses[1:] if each in own), "")
        usable = {
            each: name for each, name in own.items() if each in self.names or not self.certified
        }
        return address_for_guests(usable)

    def endpoint(self, number: int, port: int) -> str:
        """host:port of a node for clients elsewhere; "" = there are none.

        Args:
            number: 3 for n3.
            port: the node's port on this machine.
        """
        host = self.present_host()
        outer_port = self.first_port + number - 1 if self.first_port else port
        return host_and_port(host, outer_port) if host else ""


LOCAL = Reach()


def host_and_port(host: str, port: int) -> str:
    """Both as in a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def present_addresses(addresses: tuple[str, ...]) -> tuple[str, ...]:
    """The given addresses that this machine has now."""
    return addresses and tuple(
        each for each in addresses if each in (*ANY_ADDRESS, *own_addresses())
    )


def read_listen(text: str) -> tuple[str, ...]:
    """The comma-separated addresses of the setting `listen`.

    Raises:
        BadRequest: one is neither an IP address nor `containers`.
    """
    found = tuple(filter(None, map(str.strip, text.split(","))))
    for item in found:
        if item != CONTAINERS and not is_address(item):
            raise BadRequest(
                f"--listen {item}: not an IP address",
                hint="use an address of this machine, 0.0.0.0 for all, or containers",
            )
    return found


def read_advertise(text: str) -> tuple[str, int]:
    """Host and port of the setting `advertise`; port 0 = none is named.

    Raises:
        BadRequest: it has another form.
    """
    host, colon, port = text.rpartition(":")
    if not colon or is_address(text):
        host, port = text, ""
    host = host.removeprefix("[").removesuffix("]")
    good_port = not colon or not port or (port.isdecimal() and 0 < int(port) <= PORT_MAX)
    if text and not (good_port and (is_address(host) or HOST.fullmatch(host))):
        raise BadRequest(
            f"--advertise {text}: must be HOST or HOST:PORT",
            hint="use the name or address that clients connect to, such as 192.168.1.5",
        )
    return host, int(port or 0)


def is_address(text: str) -> bool:
    """Whether this is an IP address."""
    from ipaddress import ip_address

    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def is_known(host: str) -> bool:
    """Whether a name can be resolved. The names that containers have for this machine count,
    although this machine itself cannot resolve them."""
    if host in ENGINE_NAMES:
        return True
    try:
        return bool(socket.getaddrinfo(host, None))
    except OSError:
        return False


def find_reach(listen: str, advertise: str, loopback: str, *, guards: bool = True) -> Reach:
    """Look up the addresses for these settings.

    Args:
        guards: the members can refuse other machines.

    Raises:
        BadRequest: this machine does not have an address, or no bridge that is needed.
    """
    host, first_port = read_advertise(advertise)
    wanted = read_listen(listen)
    if not wanted:
        return Reach((), host, first_port, (host,) if host else ())
    own = own_addresses()
    found = [item for item in wanted if item != CONTAINERS]
    everywhere = next((address for address in found if address in ANY_ADDRESS), "")
    missing = [each for each in found if each not in (*ANY_ADDRESS, *own)]
    if missing:
        raise BadRequest(
            f"--listen {missing[0]}: this machine does not have this address",
            hint=f"use one of {', '.join(own)}, or 0.0.0.0 for all",
        )
    guests = CONTAINERS in wanted and not everywhere
    if guests and not guards and not bridges(own):
        raise BadRequest(
            "--listen containers: no container bridge network found, and --engine etcd requires "
            "one",
            hint="start a container first, so that docker or podman creates one",
        )
    if guests:
        found += [FOR_GUESTS] if guards else bridges(own)
    chosen = main_address() if everywhere else found[0]
    chosen = address_for_guests(own) if guests and chosen == FOR_GUESTS else chosen
    everything = everywhere or FOR_GUESTS in found
    names = (*([host] if host else []), *(own if everything else found), *ENGINE_NAMES)
    return Reach(
        (everywhere,) if everywhere else tuple(dict.fromkeys((loopback, *found))),
        host or chosen,
        first_port,
        tuple(dict.fromkeys(names)),
        guests_only=guests and guards,
        follows_bridges=wanted == (CONTAINERS,) and not host,
    )


def address_for_guests(own: dict[str, str]) -> str:
    """Return the address in `own` that is least likely to disappear. Containers reach them all.

    docker keeps its first bridge. podman deletes each bridge with its last container.
    """
    at_bridges = bridges(own)
    lasting = [address for address in at_bridges if own[address] == "docker0"]
    main = [address for address in [main_address()] if own.get(address, "lo") != "lo"]
    return next(iter([*lasting, *main, *at_bridges]), ENGINE_NAMES[1])


def own_addresses() -> dict[str, str]:
    """The addresses of this machine, and the interface of each."""
    import psutil

    internet = (socket.AF_INET, socket.AF_INET6)
    return {
        address.address: interface
        for interface, addresses in psutil.net_if_addrs().items()
        for address in addresses
        if address.family in internet and "%" not in address.address
    }


def bridges(own: dict[str, str]) -> list[str]:
    """The IPv4 addresses of this machine in the networks of its containers."""
    from conclave.transport.guest_network import guest_bridges

    guests = guest_bridges()
    return [address for address, name in own.items() if name in guests and ":" not in address]


def main_address() -> str:
    """The address from which this machine reaches others; loopback if there is no route."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((ELSEWHERE, 9))  # sends nothing
        except OSError:
            return "127.0.0.1"
        return str(probe.getsockname()[0])
