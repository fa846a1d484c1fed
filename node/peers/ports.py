"""The sockets at which a member without a supervisor listens for its peers."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address

from conclave.transport.mesh.tunnel.process import Tunnel
from conclave.transport.mesh.zeromq import Bound


@dataclass(frozen=True, slots=True)
class PeerPorts:
    """Bound sockets. They refuse connections until the member can respond."""

    plain: Sequence[socket.socket]
    secure: Sequence[socket.socket]
    tunnel: Tunnel
    """Also dials peers with TLS, whether or not this member has a secure socket."""

    def open(self, *, only_this_host: bool) -> list[Bound]:
        """Hand the secure sockets to the tunnel, and return the listeners for the mesh.

        Raises:
            OSError: the tunnel cannot be started.
        """
        return [
            *(Bound(each, _own_sources(each) if only_this_host else ()) for each in self.plain),
            *(
                Bound(self.tunnel.serve(each, only_this_host=only_this_host))
                for each in self.secure
            ),
        ]


def _own_sources(bound: socket.socket) -> tuple[str, ...]:
    """Return the addresses from which this machine connects to a socket; () = no other can."""
    if bound.family == socket.AF_UNIX or ip_address(host := bound.getsockname()[0]).is_loopback:
        return ()
    with suppress(OSError), socket.socket(bound.family, socket.SOCK_DGRAM) as probe:
        probe.connect((host, 1))  # finds the route, and sends nothing
        return host, probe.getsockname()[0]
    return (host,)
