"""System calls that a cluster needs, and limits that it raises.

Containers, systemd's filters, gVisor and WSL refuse some system calls. A cluster cannot run without
the calls in `NEEDED`, so a start checks them first. The other functions do nothing if their call is
refused.

This module imports little, because the supervisor loads it before it forks the zygote, the process
from which all nodes are forked.
"""

from __future__ import annotations

import os
import resource
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final

from conclave import syscalls

NAME_BYTES_MAX: Final = 15
OPEN_FILES: Final = 1024
"""The usual limit, used if the real one cannot be read."""
LOOPBACK_FIX: Final = "run `ip link set lo up` as root, or enable networking in the sandbox"


def _signal_self() -> int:
    """Signal 0 is not delivered. It only checks whether a signal could be."""
    own = syscalls.pidfd_open(os.getpid())
    try:
        syscalls.pidfd_send_signal(own, 0)
    except OSError:
        os.close(own)
        raise
    return own


NEEDED: Final[Mapping[str, Callable[[], int]]] = {
    "pidfd_open": lambda: syscalls.pidfd_open(os.getpid()),
    "pidfd_send_signal": _signal_self,
    "memfd_create": lambda: syscalls.memfd_create("conclave-test"),
    "eventfd": lambda: syscalls.eventfd(0),
}
"""Each function opens and returns a descriptor."""
OF_MEMBER: Final = ("memfd_create", "eventfd")
"""Calls that a member without a supervisor needs."""


def needed_calls() -> list[tuple[str, bool]]:
    """Try each call in `NEEDED` and return whether it works."""
    return [(name, _can_open(call)) for name, call in NEEDED.items()]


def refusal(names: Iterable[str] = tuple(NEEDED)) -> str:
    """Return an error message if this system refuses some of these calls; "" = it refuses none."""
    refused = [name for name, present in needed_calls() if name in names and not present]
    return f"required system calls are not available: {', '.join(refused)}" if refused else ""


def loopback_refusal() -> str:
    """Return an error message if the loopback interface cannot be used; "" = it can.

    Sandboxes without a network have one that is down. `bind` works there, and `connect` fails.
    """
    import socket  # the fork server needs none before its first fork

    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect(("127.0.0.1", 1))  # finds a route, and sends nothing
    except OSError as error:
        return f"the loopback interface (lo) is unavailable: {error.strerror}"
    return ""


def open_files_max() -> int:
    """Return the number of descriptors that this process may open."""
    try:
        return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    except OSError:
        return OPEN_FILES


_given: list[int] = []
"""The soft limit of open descriptors before each call of `raise_open_files`."""


def given_open_files() -> int:
    """Return the limit of open descriptors as it was before `raise_open_files`."""
    return _given[0] if _given else open_files_max()


def raise_open_files() -> None:
    """Raise the limit of open descriptors as far as the system allows."""
    with suppress(OSError, ValueError):
        soft, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        _given.append(soft)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def name_process(name: str) -> None:
    """Show `name` in process lists, if /proc is writable."""
    with suppress(OSError), open("/proc/self/comm", "w") as comm:
        comm.write(name[:NAME_BYTES_MAX])


def _can_open(call: Callable[[], int]) -> bool:
    try:
        os.close(call())
    except OSError:
        return False
    return True
