"""Lets a process of conclave connect from an address of its own.

The kernel does not say which process has owned a closed connection. By this address, a drill tells
the short connections of conclave from those of the user's programs.
"""

from __future__ import annotations

from typing import Final

OWN_SOURCE: Final = "127.2.0.1"
"""The proxy uses 127.1.0.0/16 for services."""
LOOPBACK: Final = "127.0.0.1"

_sources: dict[str, tuple[str, int]] = {}


def use_own_source() -> None:
    """From now on, connect to the members on loopback from `OWN_SOURCE`.

    Only for members that conclave runs. The port of another may be published by a container, and
    podman forwards such connections only from 127.0.0.1.
    """
    _sources[LOOPBACK] = OWN_SOURCE, 0


def end_own_source() -> None:
    """Let the kernel choose again. A user's program may go on to other clusters."""
    _sources.clear()


def source_for(host: str) -> tuple[str, int] | None:
    """Return the address from which to connect to a host; None = the kernel chooses."""
    return _sources.get(host)
