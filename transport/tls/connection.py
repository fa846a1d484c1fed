"""The server side of TLS on one connection, between a socket's transport and a plain protocol.

    socket ──encrypted──► TlsConnection ──plain──► protocol
           ◄──encrypted──               ◄──plain──

For the socket it is a protocol, for the protocol it is a transport. It buffers nothing itself,
except an incomplete TLS record (16 KiB at most). Written data is encrypted at once and waits in the
socket's buffer, whose limits apply as without TLS. While that buffer is full, nothing is read:
otherwise a client could cause endless answers within TLS (key updates) without reading them.

    handshake ──success──► open ──close_notify of either side──► closing ──► lost
        └──refused, not TLS, timeout──► lost, and `HandshakeScheduler.failed` gets the reason

`connection_made` of the protocol is called before the handshake, because the protocol counts
clients and disconnects silent ones.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Protocol, cast

from conclave.transport.tls.context import reason_of

_SLICE_BYTES: Final = 64 * 1024
"""Bytes passed to OpenSSL's buffers at once. Every connection has two, and they never shrink."""

NOT_TLS: Final = "not tls"
NO_CERTIFICATE: Final = "no client certificate"
BAD_CERTIFICATE: Final = "client certificate refused"
SERVER_REFUSED: Final = "refused by the client"
NO_AGREEMENT: Final = "no version or cipher in common"
CUT_OFF: Final = "ended in the handshake"
TIMED_OUT: Final = "timed out"
OTHER: Final = "other"

_CAUSES: Final = {
    "HTTP_REQUEST": NOT_TLS,
    "HTTPS_PROXY_REQUEST": NOT_TLS,
    "WRONG_VERSION_NUMBER": NOT_TLS,
    "BAD_RECORD_TYPE": NOT_TLS,
    "UNEXPECTED_MESSAGE": NOT_TLS,
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": NO_CERTIFICATE,
    "CERTIFICATE_VERIFY_FAILED": BAD_CERTIFICATE,
    "UNSUPPORTED_PROTOCOL": NO_AGREEMENT,
    "VERSION_TOO_LOW": NO_AGREEMENT,
    "NO_SHARED_CIPHER": NO_AGREEMENT,
}


class HandshakeScheduler(Protocol):
    """Schedules handshakes and receives their results."""

    def admit(self, callback: Callable[[], None], *, begun: bool) -> None:
        """Call `callback` now or in a later pass of the event loop.

        `begun` says that this handshake has already used processor time.
        """

    def succeeded(self) -> None:
        """A handshake has succeeded."""

    def failed(self, connection: TlsConnection, cause: str, detail: str) -> None:
        """A handshake has failed. `cause` is one of the constants above, `detail` the full
        reason."""


class TlsConnection(asyncio.Protocol, asyncio.Transport):
    """One client connection with TLS."""

    def __init__(
        self,
        context: ssl.SSLContext,
        above: asyncio.Protocol,
        scheduler: HandshakeScheduler,
        refusal: Callable[[ssl.SSLObject], str] | None = None,
    ) -> None:
        """`above` is the protocol for the decrypted data.

        `refusal` judges a client after its handshake: the reason to disconnect it, or "".
        """
        super().__init__()
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._above = above
        self._scheduler = scheduler
        self._refusal = refusal
        self._below: asyncio.Transport | None = None
        self._begun = False
        self._established = False
        self._refused = False
        self._closing = False
        self._half_closed = False
        """The client has sent close_notify but still reads."""
        self._waits = False
        """The next step of the handshake is scheduled."""
        self._full = False
        """The socket's write buffer is full."""
        self._held = False
        """The protocol has paused reading."""
        self._reading = True

    # The protocol for the socket's transport.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Pass on a new connection."""
        self._below = cast(
            asyncio.Transport, transport
        )  # uvloop's transport does not inherit from asyncio's
        self._above.connection_made(self)

    def data_received(self, data: bytes) -> None:
        """Decrypt received bytes."""
        for start in range(0, len(data), _SLICE_BYTES):
            if self._refused or self._closing or self._half_closed:
                return  # ignore data after close_notify
            self._incoming.write(data[start : start + _SLICE_BYTES])
            if self._established:
                self._read()
            elif not self._waits:
                self._waits = True
                self._scheduler.admit(self._continue_handshake, begun=self._begun)
        self._apply_backpressure()

    def eof_received(self) -> bool:
        """Keep the connection half open only after close_notify. An end without it is not
        authenticated, so it closes the connection."""
        return self._half_closed

    def connection_lost(self, exc: Exception | None) -> None:
        """Report a closed socket."""
        if not self._established:
            self._refuse(CUT_OFF, str(exc or "closed"))
        self._closing = True
        # Like asyncio's transports: release the reference, to free unread data and avoid a cycle.
        above, self._above = self._above, asyncio.Protocol()
        above.connection_lost(exc)

    def pause_writing(self) -> None:
        """Stop reading and writing, because the socket's buffer is full."""
        self._full = True
        self._apply_backpressure()
        self._above.pause_writing()

    def resume_writing(self) -> None:
        """Continue, because the client has read."""
        self._full = False
        self._apply_backpressure()
        self._above.resume_writing()

    # The transport for the protocol.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send. Ignored after `close`."""
        if self._closing or not self._established:
            return
        sealed: list[bytes] = []
        left = memoryview(data)
        try:
            while left:
                left = left[self._tls.write(left[:_SLICE_BYTES]) :]
                sealed.append(self._outgoing.read())
        except ssl.SSLError:
            self.abort()  # the client disconnected; the reading side reports it
            return
        self._write_encrypted(b"".join(sealed))

    def close(self) -> None:
        """Send close_notify and the data written before, then close without waiting for the
        client."""
        if self._closing:
            return
        self._closing = True
        if self._established:
            with suppress(ssl.SSLError):  # raised because the client has not sent close_notify
                self._tls.unwrap()
        self._write_encrypted(self._outgoing.read())
        if self._below is not None:
            self._below.close()

    def abort(self) -> None:
        """Close at once and drop unsent data. A pending handshake is not reported as failed."""
        self._closing = self._refused = True
        if self._below is not None:
            self._below.abort()

    def is_closing(self) -> bool:
        """Whether `close` or `abort` was called, or the socket is closing."""
        return self._closing or self._below is None or self._below.is_closing()

    def pause_reading(self) -> None:
        """Stop reading. Data that has already arrived is still passed on."""
        self._held = True
        self._apply_backpressure()

    def resume_reading(self) -> None:
        self._held = False
        self._apply_backpressure()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._above = cast(asyncio.Protocol, protocol)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the number of encrypted bytes that may wait before `pause_writing`."""
        if self._below is not None:
            self._below.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        """Encrypted bytes that the kernel has not accepted yet."""
        return self._below.get_write_buffer_size() if self._below is not None else 0

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `peercert` and `alpn` of this connection, and all else from the socket's
        transport."""
        if name == "peercert":
            return self._tls.getpeercert() if self._established else default
        if name == "alpn":
            return self._tls.selected_alpn_protocol()
        return self._below.get_extra_info(name, default) if self._below is not None else default

    # The handshake.

    def expire(self) -> None:
        """Close at once, because the client was too slow."""
        if not self._established:
            self._refuse(TIMED_OUT, "TLS handshake timed out")
        self.abort()

    def _continue_handshake(self) -> None:
        self._waits = False
        if self._refused or self._closing:
            return
        self._begun = True
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._write_encrypted(self._outgoing.read())
        except ssl.SSLError as error:
            self._write_encrypted(self._outgoing.read())  # the alert for the client
            self._refuse(_cause_of(error), reason_of(error))
            self.close()
        else:
            self._write_encrypted(self._outgoing.read())
            try:
                self._finish_handshake()
            except BaseException:
                self.abort()  # a scheduled step has no caller that would close the socket
                raise
        self._apply_backpressure()

    def _finish_handshake(self) -> None:
        """The handshake is over: admit the client, or disconnect it before it is read."""
        reason = self._refusal(self._tls) if self._refusal is not None else ""
        if reason:
            self._refuse(BAD_CERTIFICATE, reason)
            self.close()
            return
        self._established = True
        self._scheduler.succeeded()
        self._read()

    def _refuse(self, cause: str, detail: str) -> None:
        if not self._refused:
            self._refused = True
            self._scheduler.failed(self, cause, detail)

    # Bytes.

    def _read(self) -> None:
        decrypted: list[bytes] = []
        ended = broken = False
        try:
            while self._incoming.pending or self._tls.pending():
                data = self._tls.read(_SLICE_BYTES)
                if not data:
                    ended = True
                    break
                decrypted.append(data)
        except ssl.SSLWantReadError:
            pass  # the rest of a record is still to come
        except ssl.SSLError:
            broken = True
        self._write_encrypted(self._outgoing.read())
        if decrypted:
            self._above.data_received(decrypted[0] if len(decrypted) == 1 else b"".join(decrypted))
        if broken:
            self.close()
        elif ended and not self._closing:
            self._half_closed = bool(self._above.eof_received())
            if not self._half_closed:
                self.close()

    def _write_encrypted(self, sealed: bytes) -> None:
        if sealed and self._below is not None and not self._below.is_closing():
            self._below.write(sealed)

    def _apply_backpressure(self) -> None:
        """Pause or resume reading from the socket."""
        wanted = not (self._waits or self._full or self._held)
        below = self._below
        if wanted is self._reading or below is None or below.is_closing():
            return
        self._reading = wanted
        if wanted:
            below.resume_reading()
        else:
            below.pause_reading()


def _cause_of(error: ssl.SSLError) -> str:
    reason = error.reason or ""
    if reason in _CAUSES:
        return _CAUSES[reason]
    return SERVER_REFUSED if "ALERT" in reason else OTHER
