"""Notifies systemd of the state of a service with Type=notify. Source: sd_notify(3)."""

from __future__ import annotations

import os
import socket
from contextlib import suppress

NOTIFY_SOCKET = "NOTIFY_SOCKET"
SEND_S = 5.0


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


def child_environment() -> dict[str, str]:
    """Our environment without the socket, on which an etcd would report its own readiness."""
    return {name: value for name, value in os.environ.items() if name != NOTIFY_SOCKET}
