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

HOSTS: Final = Path("/etc/hosts")
LOOPBACK: Final = ("127.0.0.1", "::1")


def is_here(host: str) -> bool:
    """Whether an address or a name belongs to this machine."""
    return bool(addresses_here(host))


def addresses_here(host: str, hosts: Path = HOSTS) -> list[str]:
    """The addresses of this machine that an address or a name stands for; [] = it is elsewhere."""
    if is_address(host):
        return [host] if _is_own(host) else []
    name = host.lower().removesuffix(".")
    found = [address for address in _listed(name, hosts) if _is_own(address)]
    if name == socket.gethostname().lower():
        found += [*LOOPBACK, *own_addresses()]
    elif name == "localhost" or name.endswith(".localhost"):  # RFC 6761
        found += LOOPBACK
    return list(dict.fromkeys(found))


def _is_own(text: str) -> bool:
    """A trial `bind` would not tell: with `ip_nonlocal_bind`, it succeeds for every address."""
    address = ip_address(text)
    return address.is_loopback or address.is_unspecified or str(address) in own_addresses()


def _listed(name: str, hosts: Path) -> Iterator[str]:
    """The addresses of a name in a file with the format of hosts(5)."""
    with suppress(OSError):
        for line in hosts.read_text(errors="replace").lower().splitlines():
            words = line.partition("#")[0].split()
            if name in words[1:] and is_address(words[0]):
                yield words[0]
