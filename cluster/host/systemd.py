"""Notifies systemd of the state of a service with Type=notify. Source: sd_notify(3)."""

from __future__ import annotations

import os
import socket
import time
from contextlib import suppress

NOTIFY_SOCKET = "NOTIFY_SOCKET"
SEND_S = 5.0
EXTENSION_S = 60
"""Longer than `conclave up` waits without progress, so that its own error comes first."""
REPEAT_S = 1.0


def notify(address: str, message: str) -> None:
    """Send a message such as READY=1 to a path, or to an abstract `@name`; "" = to none.

    Errors are ignored: the program still works, and systemd reports a missing message.
    """
    if not address:
        return
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.settimeout(SEND_S)
        manager.connect("\0" + address[1:] if address.startswith("@") else address)
        manager.send(message.encode())


class StartTimeout:
    """The unit's TimeoutStartSec=. Only the main process can extend it (NotifyAccess=main)."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._due = 0.0

    def extend(self, _: object = None) -> None:
        """Ask for EXTENSION_S from now. This is a listener for `conclave.progress`."""
        if (now := time.monotonic()) >= self._due:
            self._due = now + REPEAT_S
            notify(self._address, f"EXTEND_TIMEOUT_USEC={EXTENSION_S * 1_000_000}")

    def end(self) -> None:
        """Ignore later progress, which would extend the unit's other timeouts."""
        self._address = ""


def child_environment() -> dict[str, str]:
    """Our environment without the socket, on which an etcd would report its own readiness."""
    return {name: value for name, value in os.environ.items() if name != NOTIFY_SOCKET}
