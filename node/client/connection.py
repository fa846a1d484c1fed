"""One connection of the blocking client, with or without TLS."""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from conclave.node.proto import rpc
from conclave.transport.errors import ConnectionLost, StreamsExhausted
from conclave.transport.grpc import (
    CallEnded,
    ClientEvent,
    ConnectionClosed,
    Draining,
    GrpcClient,
    MessageReceived,
    Status,
    UnaryReply,
)
from conclave.transport.http2.event import Headers
from conclave.transport.own_source import source_for
from conclave.transport.tls.context import BadCertificate, client_context, reason_of
from conclave.transport.tls.files import ClientFiles

_RECEIVE_BYTES: Final = 256 * 1024
_ASK_S: Final = 0.25
_EARLY_S: Final = 0.01
"""The server's deadline is a rounded copy of the client's."""
_REQUIRE_LEADER: Final = ((b"hasleader", b"true"),)


class ClientError(Exception):
    """Base class of the errors of this client."""


class Unreachable(ClientError):
    """No endpoint accepted the connection, or it was lost before the answer arrived."""


class AnswerLost(Unreachable):
    """The connection was lost before the answer to a write arrived: the write may or may not have
    been committed."""


class CallFailed(ClientError):
    """The call ended with an error of the server, or reached its deadline."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status
        """A `transport.grpc.Status`."""
        self.text = text
        """etcd's error message, such as "etcdserver: …"."""

    @property
    def refused_bytes(self) -> int:
        """The size of a message that either side has refused as too large; otherwise 0."""
        size = self.text.partition("message larger than max (")[2].partition(" ")[0]
        return int(size) if self.status == Status.RESOURCE_EXHAUSTED and size.isdecimal() else 0


@dataclass(frozen=True, slots=True)
class Address:
    """The address of an endpoint."""

    host: str
    port: int
    secure: bool = False
    path: str = ""
    """The path of a unix socket; "" = TCP."""

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    def connect(self, timeout_s: float) -> socket.socket:
        """Open a connection without TLS.

        Raises:
            OSError: it failed.
        """
        if not self.path:
            connected = socket.create_connection(
                (self.host, self.port), timeout_s, source_for(self.host)
            )
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return connected
        with socket.socket(socket.AF_UNIX) as connected:
            connected.settimeout(timeout_s)
            connected.connect(self.path)
            return connected.dup()

    @classmethod
    def parse(cls, endpoint: str) -> Address:
        """Parse "host:port", "http://host:port", "https://host:port" or "unix://path".

        Raises:
            ClientError: `endpoint` has another form.
        """
        if endpoint.startswith("unix://"):
            return cls("localhost", 0, path=endpoint.removeprefix("unix://"))
        secure = endpoint.startswith("https://")
        place = endpoint.removeprefix("https://" if secure else "http://").rstrip("/")
        host, _, port = place.rpartition(":")
        if not host or not port.isdigit() or "/" in host:
            raise ClientError(f"invalid endpoint {endpoint!r}: expected host:port")
        return cls(host.strip("[]"), int(port), secure)


def codec_for(address: Address, token: str) -> GrpcClient:
    """Create the codec of a connection. `token` is the auth token of all its calls; "" = none."""
    metadata = ((b"token", token.encode()),) if token else ()
    return GrpcClient(str(address), secure=address.secure, metadata=metadata)


class Connection:
    """An open connection to one endpoint."""

    def __init__(
        self,
        address: Address,
        timeout_s: float,
        tls: ssl.SSLContext | None,
        token: str = "",
    ) -> None:
        """Connect, over TLS if the address asks for it. All calls send `token`.

        Raises:
            OSError: the connection failed; see `describe_error`.
        """
        self._socket = address.connect(timeout_s)
        if address.secure and tls is not None:
            try:
                self._socket = tls.wrap_socket(self._socket, server_hostname=address.host)
            except OSError:
                self._socket.close()
                raise
        self._grpc = codec_for(address, token)
        self._address = address
        self._received_any = False
        self._going_away = False

    def close(self) -> None:
        self._socket.close()

    def usable(self) -> bool:
        """Return whether the connection can take another call after it was idle."""
        try:
            self.arrived()
        except (ConnectionLost, Unreachable):
            return False
        return not self._going_away

    def arrived(self) -> list[ClientEvent] | None:
        """As `exchange`, without sending or waiting; None = not a byte has arrived."""
        self._socket.settimeout(0)
        try:
            return self._parse_received(self._socket.recv(_RECEIVE_BYTES))
        except (BlockingIOError, ssl.SSLWantReadError):
            return None
        except OSError as error:
            raise ConnectionLost from error

    def call(
        self,
        path: str,
        request: bytes,
        deadline: float,
        time_left: Callable[[], float] | None = None,
        bytes_max: int = 0,
    ) -> bytes:
        """Make a unary call and return the encoded response.

        Args:
            time_left: replaces the deadline, for a small request that causes long work. It is
                called a few times a second, and returns the seconds that the call may still take.
            bytes_max: as in `GrpcClient.unary`.

        Raises:
            ConnectionLost: the outcome is unknown.
            CallFailed: the server refused the call, or the deadline has passed.
        """
        left = max(deadline - time.monotonic(), 1e-3)
        call_id = self._grpc.unary(path, request, (), None if time_left else left, bytes_max)
        answer: bytes | None = None
        while True:
            for event in self._await_events(time_left) if time_left else self.exchange(deadline):
                match event:
                    case UnaryReply(ended, message) if ended == call_id:
                        return message
                    case MessageReceived(receiver, message) if receiver == call_id:
                        answer = message
                    case CallEnded(ended, status, text) if ended == call_id:
                        # grpc-go resets the stream at the deadline, without a status.
                        if status == Status.CANCELLED and time.monotonic() > deadline - _EARLY_S:
                            raise _deadline_exceeded()
                        if isinstance(result := _result(answer, status, text), CallFailed):
                            raise result
                        return result

    def call_all(
        self, path: str, requests: Iterable[bytes], timeout_s: float
    ) -> list[bytes | ClientError]:
        """Make unary calls at the same time. Each is sent before the next request is taken.

        Returns:
            The response or the error of each call that was started. There are fewer than requests
            if the server limits the calls, or if the connection fails.
        """
        results: dict[int, bytes | ClientError | None] = {}
        messages: dict[int, bytes] = {}
        failure: ClientError = AnswerLost("the connection was lost before the response arrived")
        try:
            self._socket.settimeout(timeout_s)
            with suppress(StreamsExhausted):
                for request in requests:
                    results[self._grpc.unary(path, request, timeout=timeout_s)] = None
                    self._socket.sendall(self._grpc.data_to_send())
            deadline = time.monotonic() + timeout_s
            while None in results.values():
                for event in self.exchange(deadline):
                    match event:
                        case UnaryReply(call_id, message) if call_id in results:
                            results[call_id] = message
                        case MessageReceived(call_id, message):
                            messages[call_id] = message
                        case CallEnded(call_id, status, text) if call_id in results:
                            results[call_id] = _result(messages.get(call_id), status, text)
        except CallFailed as error:
            failure = error
        except (OSError, ConnectionLost, Unreachable):
            self._going_away = True
        return [failure if result is None else result for result in results.values()]

    def _await_events(self, time_left: Callable[[], float]) -> list[ClientEvent]:
        while (left_s := time_left()) > 0:
            with suppress(CallFailed):
                return self.exchange(time.monotonic() + min(left_s, _ASK_S))
        raise _deadline_exceeded()

    def ask_for_leader(self) -> int:
        """Start a call that a member without a leader refuses as unavailable. Returns its ID."""
        return self._grpc.unary("/etcdserverpb.Maintenance/Status", b"", _REQUIRE_LEADER)

    def open_watch(self, request: rpc.WatchCreateRequest) -> int:
        """Start a watch, and return the ID of its call. `call` must not be used afterwards."""
        call_id = self._grpc.start("/etcdserverpb.Watch/Watch")
        message = rpc.WatchRequest(create_request=request)
        self._grpc.send(call_id, message.SerializeToString())
        return call_id

    def request_progress(self, watch: int) -> None:
        """Ask for the revision up to which the call of `open_watch` has sent all events."""
        message = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())
        self._grpc.send(watch, message.SerializeToString())

    def open_stream(
        self, method: str, request: bytes, metadata: Headers = (), bytes_max: int = 0
    ) -> None:
        """Start to read a stream of responses. The connection is used for nothing else."""
        call_id = self._grpc.start(f"/etcdserverpb.{method}", metadata, bytes_max=bytes_max)
        self._grpc.send(call_id, request)
        self._grpc.half_close(call_id)

    def exchange(self, deadline: float | None) -> list[ClientEvent]:
        """Send pending data and return the next events. `deadline` None = wait for ever.

        Raises:
            ConnectionLost: the connection was closed.
            CallFailed: the deadline has passed.
            Unreachable: the server rejects this client's certificate.
        """
        left = None if deadline is None else deadline - time.monotonic()
        if left is not None and left <= 0:
            raise _deadline_exceeded()
        self._socket.settimeout(left)
        try:
            self._socket.sendall(self._grpc.data_to_send())
            return self._parse_received(self._socket.recv(_RECEIVE_BYTES))
        except TimeoutError as error:
            raise _deadline_exceeded() from error
        except ssl.SSLError as error:
            if "ALERT" in (error.reason or ""):
                # With TLS 1.3, the server rejects a client certificate after the handshake.
                raise Unreachable(f"{self._address}: {describe_error(error)}") from error
            raise ConnectionLost from error
        except OSError as error:
            raise ConnectionLost from error

    def _parse_received(self, data: bytes) -> list[ClientEvent]:
        if not data and not (self._received_any or self._address.secure):
            where = self._address
            raise ConnectionLost(
                f"{where} closed the connection without a response; it may be at its limit of "
                f"connections; for TLS, use https://{where}"
            )
        if not data:
            raise ConnectionLost
        self._received_any = True
        events = self._grpc.receive(data, time.monotonic())
        for event in events:
            if isinstance(event, ConnectionClosed):
                raise ConnectionLost(event.reason)
            if isinstance(event, Draining):
                self._going_away = True
        return events


def _deadline_exceeded() -> CallFailed:
    return CallFailed(Status.DEADLINE_EXCEEDED, "context deadline exceeded")


def _result(answer: bytes | None, status: int, text: str) -> bytes | CallFailed:
    if status == Status.OK and answer is not None:
        return answer
    if status == Status.OK:
        return CallFailed(Status.INTERNAL, "the call ended without a response")
    return CallFailed(status, text)


def tls_context(files: ClientFiles | None) -> ssl.SSLContext:
    """Create the TLS context for `files`; None = the system's trusted certificates.

    Raises:
        ClientError: a file cannot be used.
    """
    try:
        return client_context(files or ClientFiles())
    except BadCertificate as error:
        raise ClientError(str(error)) from error


def describe_error(error: OSError) -> str:
    """Return why a connection failed."""
    if isinstance(error, ssl.SSLError):
        return f"TLS handshake failed: {reason_of(error)}"
    return str(error.strerror or error)
