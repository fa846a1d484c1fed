"""Resolves host names as Go does."""

from __future__ import annotations

import socket
from contextlib import suppress


def addresses_of(name: str) -> list[tuple[socket.AddressFamily, str]]:
    """Return the addresses of a host, IPv4 first; empty = it is unknown. Blocks.

    Go finds a name with a trailing dot in /etc/hosts, and the C library does not.
    """
    for each in dict.fromkeys((name, name.removesuffix("."))):
        with suppress(OSError, ValueError):
            found = socket.getaddrinfo(each, None, type=socket.SOCK_STREAM)
            return sorted((family, str(address[0])) for family, *_, address in found)
    return []
