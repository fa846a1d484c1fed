"""Gives the member the HTTP/2 windows of the service.

Link faults lie between the proxy and the member, so these windows limit the bytes per round trip.
Each is raised to what the service still accepts. Bytes that the proxy keeps or drops do not use the
service's windows, so the member gets that room back.
"""

from __future__ import annotations

from typing import Final

from conclave.transport.http2.connection import Http2Connection
from conclave.transport.http2.frame import WINDOW_MAX

CONNECTION: Final = 0
STREAM_WINDOW_MAX: Final = WINDOW_MAX // 2
"""A new initial window adds to the windows of open streams, and the sum must not overflow."""


class Windows:
    """The receive windows of one connection to the member."""

    def __init__(self, service: Http2Connection, member: Http2Connection) -> None:
        self._service = service
        self._member = member
        self._changed: dict[int, tuple[int, int]] = {}
        """The arguments of `note` since the last `update`, by the member's stream ID."""
        self._extra: dict[int, int] = {}
        """Bytes that are granted beyond the service's windows, by the member's stream ID."""

    def note(self, member_id: int, service_id: int, missing_bytes: int) -> None:
        """Include a stream in the next `update`. The proxy needs `missing_bytes` of it before it
        can pass anything on."""
        self._changed[member_id] = service_id, missing_bytes

    def forget(self, member_id: int) -> None:
        """Remove a stream that has ended."""
        self._changed.pop(member_id, None)
        self._extra.pop(member_id, None)

    def update(self) -> None:
        """Grant what the service accepts now. A stream with queued bytes gets nothing."""
        service, member = self._service, self._member
        member.announce_initial_window(min(service.peer_initial_window, STREAM_WINDOW_MAX))
        sizes: dict[int, int] = {}
        for member_id, (service_id, missing_bytes) in self._changed.items():
            self._extra.pop(member_id, None)
            if service.pending_bytes(service_id):
                continue
            if missing_bytes:
                self._extra[member_id] = missing_bytes
            sizes[member_id] = service.peer_window(service_id) + missing_bytes
        self._changed.clear()
        size = service.peer_window(CONNECTION) + sum(self._extra.values())
        # The connection comes first, as with clients. The order decides where etcd splits frames.
        member.grant(CONNECTION, min(size, WINDOW_MAX))
        for member_id, size in sizes.items():
            member.grant(member_id, min(size, STREAM_WINDOW_MAX))
