"""TLS on the client port: limits the time for handshakes, reloads certificates, and counts refused
clients.

- **Handshakes.** A handshake needs a signature: tenths of a millisecond with elliptic curves, some
  milliseconds with a long RSA key. Thousands of clients may reconnect at once and must not delay
  heartbeats. Handshakes therefore share `HANDSHAKE_SECONDS` of each pass of the event loop, and the
  others wait unread. The number of connections bounds the queue. Handshakes that have begun go
  first, so that they finish before their deadline (`node.api.server.SNIFF_SECONDS`).
- **Refused clients** are counted by cause. The log gets at most one line per second, with the
  number of refusals since the last line.

Source: etcd client/pkg/transport/listener_tls.go, server/embed/etcd.go ("rejected connection").
"""

from __future__ import annotations

import asyncio
import ssl
from collections import Counter, deque
from collections.abc import Callable
from typing import Protocol

from conclave.transport.tls.admission import Admission
from conclave.transport.tls.context import BadCertificate, server_context
from conclave.transport.tls.files import ServerFiles
from conclave.transport.tls.stamp import file_stamp

HANDSHAKE_SECONDS = 0.005
LOG_SECONDS = 1.0
RELOAD_CHECK_SECONDS = 1.0
"""Minimum time between two checks of the certificate files, which happen when clients connect."""


class Log(Protocol):
    """Writes a line to the node's log."""

    def __call__(self, event: str, **facts: object) -> None:
        """Write one line."""


def no_log(event: str, **facts: object) -> None:
    """A log that drops everything."""


class ServerCertificates:
    """The certificates of a port. They are read again when the files change, as in etcd.

    Open connections keep their certificates. If the new files are unusable, for example half
    replaced, the old certificates stay in use and the log says so.
    """

    def __init__(self, files: ServerFiles, now: Callable[[], float], log: Log) -> None:
        """Read the files.

        Raises:
            BadCertificate: a file cannot be used.
        """
        self.name_users = files.client_cert_auth
        """Whether the common name of a client's certificate identifies a user."""
        self._files = files
        self._now = now
        self._log = log
        self._checked_at = now()
        self._stamp = self._file_stamps()
        self._context = server_context(files)
        self._admission = Admission(files)

    def refusal(self, tls: ssl.SSLObject) -> str:
        """Why a client is refused after its handshake; "" = it is admitted."""
        return self._admission.refusal(tls)

    def context(self) -> ssl.SSLContext:
        """The TLS context for a new connection."""
        now = self._now()
        if now - self._checked_at >= RELOAD_CHECK_SECONDS:
            self._checked_at = now
            stamp = self._file_stamps()
            if stamp != self._stamp:
                self._stamp = stamp
                self._reload()
        return self._context

    def _reload(self) -> None:
        try:
            self._context, self._admission = server_context(self._files), Admission(self._files)
        except BadCertificate as error:
            self._log("tls.unchanged", reason=repr(str(error)))
        else:
            self._log("tls.renewed", cert=self._files.cert_file)

    def _file_stamps(self) -> list[tuple[int, int, int]]:
        files = self._files
        paths = (files.cert_file, files.key_file, files.trusted_ca_file, files.crl_file)
        return [file_stamp(path) for path in paths]


class RefusedClients:
    """Counts and logs clients that were disconnected before their first request."""

    def __init__(self, log: Log, now: Callable[[], float]) -> None:
        self.causes: Counter[str] = Counter()
        self._log = log
        self._now = now
        self._silent_until = 0.0
        self._unlogged = 0

    def note(self, transport: asyncio.BaseTransport, cause: str, detail: str) -> None:
        """Count a refused client, and log it unless a line was written within the last second."""
        self.causes[cause] += 1
        self._unlogged += 1
        now = self._now()
        if now < self._silent_until:
            return
        self._silent_until = now + LOG_SECONDS
        self._log(
            "client.refused",
            peer=address_of(transport),
            cause=repr(cause),
            detail=repr(detail),
            count=self._unlogged,
        )
        self._unlogged = 0


class HandshakeQueue:
    """Queue of all handshakes of a port. Implements
    `transport.tls.connection.HandshakeScheduler`."""

    def __init__(
        self,
        refusals: RefusedClients,
        now: Callable[[], float],
        soon: Callable[[Callable[[], None]], object],
    ) -> None:
        """`soon` schedules a callback for the next pass of the event loop."""
        self.done = 0
        """Successful handshakes."""
        self._refusals = refusals
        self._now = now
        self._soon = soon
        self._begun: deque[Callable[[], None]] = deque()
        self._new: deque[Callable[[], None]] = deque()
        self._until = 0.0
        """End of the time for handshakes in this pass; 0.0 = none was made in it."""

    @property
    def waiting(self) -> int:
        """Handshakes that wait for a later pass."""
        return len(self._begun) + len(self._new)

    def admit(self, callback: Callable[[], None], *, begun: bool) -> None:
        """Continue a handshake now, or queue it. `begun`: it has already exchanged messages."""
        if not self._until:
            self._until = self._now() + HANDSHAKE_SECONDS
            self._soon(self._next_pass)
        if self.waiting or self._now() >= self._until:
            (self._begun if begun else self._new).append(callback)
        else:
            callback()

    def succeeded(self) -> None:
        self.done += 1

    def failed(self, connection: asyncio.BaseTransport, cause: str, detail: str) -> None:
        self._refusals.note(connection, cause, detail)

    def _next_pass(self) -> None:
        """Continue handshakes until the time is up. The first one always runs, however slow it
        is."""
        self._until = 0.0
        if not self.waiting:
            return
        self._until = self._now() + HANDSHAKE_SECONDS
        self._soon(self._next_pass)
        self._run_next()
        while self.waiting and self._now() < self._until:
            self._run_next()

    def _run_next(self) -> None:
        (self._begun or self._new).popleft()()


def address_of(transport: asyncio.BaseTransport) -> str:
    """The address of a client as host:port."""
    name = transport.get_extra_info("peername")
    return f"{name[0]}:{name[1]}" if isinstance(name, tuple) else "unknown"
