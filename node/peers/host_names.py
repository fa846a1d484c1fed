"""Resolves the host names of members in the background, such as those of the containers of a
compose project.

A look-up can take seconds, above all for the name of a stopped container. So each name has a thread
that repeats it, and the member reads the last result. ZeroMQ would look names up in the thread that
carries all messages.
"""

from __future__ import annotations

import socket
import time
from pathlib import Path
from threading import Thread

from conclave.transport.guest_network import is_own_address
from conclave.transport.resolver import addresses_of

VALID_S = 2.0
"""Age limit of a result: Docker or Podman may give a stopped container's address to another one."""
NAMES_MAX = 64


class HostNames:
    """The current address of each name that was asked for."""

    def __init__(self, *, on_network: bool = True) -> None:
        """Unless `on_network`, only addresses of this machine count."""
        self.on_network = on_network
        self._found: dict[str, tuple[str, float]] = {}
        """Name → its address, and when that was found."""

    def address(self, name: str) -> str:
        """Return the address at once; "" = it is not known at the moment."""
        if name not in self._found and len(self._found) < NAMES_MAX:
            self._found[name] = "", 0.0
            Thread(target=self._resolve_forever, args=(name,), daemon=True).start()
        address, found_at = self._found.get(name, ("", 0.0))
        return address if time.monotonic() - found_at < VALID_S else ""

    def _resolve_forever(self, name: str) -> None:
        while True:
            self._found[name] = look_up(name, on_network=self.on_network), time.monotonic()
            time.sleep(0.5)


def look_up(name: str, *, on_network: bool = True) -> str:
    """Resolve a host name to the host part of "host:port", IPv4 if possible; "" = unknown.

    Unless `on_network`, only addresses of this machine count.
    """
    for family, address in addresses_of(name):
        if on_network or is_own_address(address):
            return f"[{address}]" if family == socket.AF_INET6 else address
    return ""


def machine_id() -> str:
    """Return a text that is the same in all containers with one kernel, and so with one clock."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
