"""Decides whether a host that a Kubernetes object names is this machine.

DNS is never asked. A query would show a production name to its name server, and the answer may
change before the connection is made.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from conclave.cluster.settings.reach import is_address, own_addresses
from conclave.transport.guest_network import is_own_address

HOSTS: Final = Path("/etc/hosts")
LOOPBACK: Final = ("127.0.0.1", "::1")


def is_here(host: str) -> bool:
    """Whether an address or a name belongs to this machine."""
    return bool(addresses_here(host))


def addresses_here(host: str, hosts: Path = HOSTS) -> list[str]:
    """The addresses of this machine that an address or a name stands for; [] = it is elsewhere."""
    if is_address(host):
        return [host] if _leads_here(host) else []
    name = host.lower().removesuffix(".")
    found = [address for address in _listed(name, hosts) if _leads_here(address)]
    if name == socket.gethostname().lower():
        found += [*LOOPBACK, *own_addresses()]
    elif name == "localhost" or name.endswith(".localhost"):  # RFC 6761
        found += LOOPBACK
    return list(dict.fromkeys(found))


def _leads_here(address: str) -> bool:
    """A connection to 0.0.0.0 or :: also reaches this machine."""
    return is_own_address(address) or ip_address(address).is_unspecified


def _listed(name: str, hosts: Path) -> Iterator[str]:
    """The addresses of a name in a file with the format of hosts(5)."""
    with suppress(OSError):
        for line in hosts.read_text(errors="replace").lower().splitlines():
            words = line.partition("#")[0].split()
            if name in words[1:] and is_address(words[0]):
                yield words[0]
