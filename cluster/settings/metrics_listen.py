"""The setting `metrics_listen`: where Prometheus can scrape the supervisor."""

from __future__ import annotations

import socket
from typing import Final

from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.settings.reach import HOST, PORT_MAX, is_address

LOOPBACK: Final = "127.0.0.1"


def read_metrics_listen(text: str) -> tuple[str, int]:
    """The host and the port in `[HOST:]PORT`; port 0 = the supervisor does not listen.

    Raises:
        BadRequest: it has another form.
    """
    host, _, port = (text or "0").rpartition(":")
    host = host.removeprefix("[").removesuffix("]") or LOOPBACK
    is_port = port.isascii() and port.isdecimal() and len(port) <= 5 and int(port) <= PORT_MAX
    if not (is_port and (is_address(host) or HOST.fullmatch(host))):
        raise BadRequest(
            f"--metrics-listen {text}: must be PORT or HOST:PORT",
            hint="use 2378 for this machine, 0.0.0.0:2378 for all machines, or 0 for none",
        )
    return host, int(port)


def listen(text: str) -> socket.socket:
    """Open the port of the setting. A name is resolved, which may block.

    Raises:
        Conflict: the address cannot be used.
    """
    host, port = read_metrics_listen(text)
    try:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        return socket.create_server((host, port), family=family)
    except (OSError, UnicodeError) as error:
        reason = str(getattr(error, "strerror", "") or error).partition(" (while")[0]
        raise Conflict(
            f"cannot serve the metrics at {host}:{port}: {reason}",
            hint="choose another --metrics-listen",
        ) from error


def check_new_metrics_port(wanted: str, stored: str) -> None:
    """Try a port that the user has just chosen. A cluster starts without a remembered one, and a
    running supervisor holds it. Raises as `listen`."""
    if read_metrics_listen(wanted)[1] not in (0, read_metrics_listen(stored)[1]):
        listen(wanted).close()
