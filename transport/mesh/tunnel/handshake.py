"""The TLS handshake between two members, and etcd's checks of a peer's certificate.

OpenSSL verifies the chain. Python can check the rest only after the
handshake, when it is too late for a TLS alert. So each side then sends a *verdict* of one byte,
the dialer first. No other data passes before both have admitted each other.

Source: etcd client/pkg/transport/listener.go (baseConfig), listener_tls.go (checkCertSAN).
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TypeVar

from conclave.transport.mesh.tunnel.pump import Session
from conclave.transport.tls.context import BadCertificate, reason_of
from conclave.transport.tls.names import names_address, names_host
from conclave.transport.tls.peer import PeerContexts
from conclave.transport.tls.peer_files import PeerFiles
from conclave.transport.tls.stamp import file_stamp

ADMITTED: Final = b"\x01"
REFUSED: Final = b"\x00"
READ_BYTES: Final = 16 * 1024
LINGER_SECONDS: Final = 1.0
NAMES_MAX: Final = 16
"""Names of a certificate in a line of the log."""

Result = TypeVar("Result")


class Rejected(Exception):
    """One side has refused the other. The text is the reason."""


class Certificates:
    """The member's TLS files. They are read again when they change, as in etcd."""

    def __init__(self, files: PeerFiles, warn: Callable[[str, dict[str, object], str], None]):
        self.files = files
        self._warn = warn
        self._stamps: list[tuple[int, int, int]] = []
        self._contexts: PeerContexts | None = None

    def current(self) -> PeerContexts:
        """Return the contexts for a new connection. While the files are unusable, for example half
        replaced, the former ones stay in use.

        Raises:
            Rejected: the files have never been usable.
        """
        stamps = [*map(file_stamp, self.files.paths)]
        if self._contexts is None or stamps != self._stamps:
            try:
                self._contexts, self._stamps = PeerContexts(self.files), stamps
            except BadCertificate as error:
                if self._contexts is None:
                    raise Rejected(str(error)) from error
                self._warn("failed to reload peer certificates", {}, str(error))
        return self._contexts


class Handshake:
    """One side of a handshake. Its steps raise Rejected, or OSError if the connection ends."""

    def __init__(self, outer: socket.socket, certificates: Certificates) -> None:
        """`outer` does not block."""
        self._outer = outer
        self._certificates = certificates
        self._events = asyncio.get_running_loop()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls: ssl.SSLObject
        self._certificate: dict[str, Any] = {}

    @property
    def session(self) -> Session:
        """The established connection."""
        return Session(self._outer, self._tls, self._incoming, self._outgoing)

    def names(self) -> dict[str, object]:
        """Return the names in the peer's verified certificate, under the keys of etcd's log."""
        names = self._certificate.get("subjectAltName", ())[:NAMES_MAX]
        keys = {"ip-addresses": "IP Address", "dns-names": "DNS"} if self._certificate else {}
        return {key: [name for kind, name in names if kind == keys[key]] for key in keys}

    async def connect(self, server_name: str) -> None:
        """Perform the dialer's side. `server_name` is "" if the peer's URL has no host."""
        contexts = self._certificates.current()
        context = contexts.dialing
        try:
            self._tls = context.wrap_bio(self._incoming, self._outgoing, False, server_name or None)
        except ValueError as error:
            raise Rejected(f"tls: {server_name!r} is not a valid server name") from error
        await self._shake_hands(contexts)
        await self.admit()
        await self._read_verdict()

    async def accept(self, client_host: str) -> None:
        """Perform the listener's side, except `admit`. `client_host` is "" for a unix socket."""
        contexts = self._certificates.current()
        if contexts.accepting is None:
            raise Rejected("tls: this member has no certificate")
        self._tls = contexts.accepting.wrap_bio(self._incoming, self._outgoing, server_side=True)
        await self._shake_hands(contexts)
        checks_address = client_host and not self._certificates.files.skip_client_san_verification
        if self._certificate and checks_address and not names_host(self._certificate, client_host):
            named = self._events.run_in_executor(
                None, names_address, self._certificate, client_host
            )
            if not await named:
                await self._refuse(
                    f'tls: "{client_host}" does not match any of the IP addresses and DNS names '
                    "in the certificate"
                )
        await self._read_verdict()

    async def admit(self) -> None:
        """Tell the peer that it is admitted."""
        await self._complete(lambda: self._tls.write(ADMITTED))

    async def linger(self) -> None:
        """Wait for a rejected peer to close. Closing with unread data would reset the connection,
        and the peer would lose the reason."""
        async with asyncio.timeout(LINGER_SECONDS):
            for _ in range(4):  # the rest of a handshake, but no flood
                if not await self._events.sock_recv(self._outer, READ_BYTES):
                    return

    async def _shake_hands(self, contexts: PeerContexts) -> None:
        if self._outer.family != socket.AF_UNIX:
            self._outer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await self._complete(self._tls.do_handshake)
        self._certificate = self._tls.getpeercert() or {}
        if reason := contexts.refusal(self._tls):
            await self._refuse(reason)

    async def _refuse(self, reason: str) -> None:
        with suppress(OSError, Rejected):
            await self._complete(lambda: self._tls.write(REFUSED))
        raise Rejected(reason)

    async def _read_verdict(self) -> None:
        verdict = await self._complete(lambda: self._tls.read(1))
        if not verdict:
            raise ConnectionResetError
        if verdict == REFUSED:
            raise Rejected("remote error: tls: bad certificate")
        if verdict != ADMITTED:
            raise Rejected("the peer is not a member of a conclave cluster")

    async def _complete(self, step: Callable[[], Result]) -> Result:
        """Repeat a step of OpenSSL until it has the data that it needs."""
        while True:
            try:
                result = step()
            except ssl.SSLWantReadError:
                await self._flush()
            except ssl.SSLError as error:
                with suppress(OSError):
                    await self._flush()  # the alert
                raise Rejected(_describe(error)) from error
            else:
                await self._flush()
                return result
            if not (data := await self._events.sock_recv(self._outer, READ_BYTES)):
                raise ConnectionResetError
            self._incoming.write(data)
            await asyncio.sleep(0)  # `sock_recv` does not yield while data keeps arriving

    async def _flush(self) -> None:
        if self._outgoing.pending:
            await self._events.sock_sendall(self._outer, self._outgoing.read())


def _describe(error: ssl.SSLError) -> str:
    """Return the reason in the form of Go's errors, which etcd logs."""
    reason = reason_of(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: {reason}"
    if reason == "wrong version number":
        return "tls: first record does not look like a TLS handshake"
    _, is_alert, alert = reason.partition(" alert ")
    return f"remote error: tls: {alert}" if is_alert else f"tls: {reason}"
