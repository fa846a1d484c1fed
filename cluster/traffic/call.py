"""A call on its way through the proxy, the same for gRPC, the JSON gateway and Kubernetes' API.

      request, unread, half_close, cancel ──►
    service's end ◄──► stage ◄──► stage ◄──► member's end
                          ◄── response, end

Each `Stage` may pass a message on, change it, keep it for later, or end the call. The protocols
provide both ends. A unary call is a stream with one request and at most one response.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final, NamedTuple, Protocol

from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from conclave.cluster.traffic.plan import Member, Tap
from conclave.node.api.json_message import BadRequest
from conclave.node.proto import election, health, lock, rpc
from conclave.transport.grpc import CallStarted, UnaryCall
from conclave.transport.grpc.message import MessageRefused
from conclave.transport.http1 import Request

BROKEN: Final = -1
"""The status of a call whose connection to the member has ended. It is not a status of gRPC."""
DECODED_REQUEST_BYTES_MAX: Final = 8 << 20
"""A larger request in JSON, or one that is larger after decompression, passes undecoded."""


class Method(NamedTuple):
    """A method of etcd's API, or a page such as `/health`."""

    name: str
    """Such as `KV/Put`. A page has its path here."""
    request_type: Any = None
    """The class of its requests; None = unknown."""
    response_type: Any = None
    unary: bool = False


def name_of(path: str) -> str:
    """Return `KV/Put` for `/etcdserverpb.KV/Put`."""
    service, _, name = path.rpartition("/")
    return f"{service.rpartition('.')[2]}/{name}"


METHODS: Final = {
    f"/{service.full_name}/{method.name}": Method(
        f"{service.name}/{method.name}",
        GetMessageClass(method.input_type),
        GetMessageClass(method.output_type),
        not (method.client_streaming or method.server_streaming),
    )
    for module in (rpc, lock, election, health)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
"""By gRPC path."""


class Message:
    """A request or a response. It is decoded only if a stage needs its content."""

    __slots__ = ("_content", "_decode", "wire")

    def __init__(self, wire: bytes | None, decode: Callable[[bytes], Any] | None = None) -> None:
        self.wire = wire
        """The bytes that arrived; None = the protocol has to encode the content."""
        self._decode = decode
        self._content: Any = None

    @classmethod
    def of(cls, content: Any, wire: bytes | None = None) -> Message:
        """Return a new message with this content, or one that is decoded already."""
        message = cls(wire)
        message._content = content
        return message

    @property
    def content(self) -> Any:
        """The decoded message; None = it is malformed, too large to decode, or of unknown type."""
        if self._decode is not None and self.wire is not None:
            decode, self._decode = self._decode, None
            with suppress(DecodeError, BadRequest, MessageRefused):
                self._content = decode(self.wire)
        return self._content

    def encoded(self, encode: Callable[[Any], bytes] = lambda it: it.SerializeToString()) -> bytes:
        """Return the bytes that arrived, or the encoded content of a new message."""
        return encode(self._content) if self.wire is None else self.wire


@dataclass(slots=True, kw_only=True)
class Origin:
    """One connection of a service."""

    tap: Tap
    member: Member
    number: int
    protocol: str = ""
    """`grpc`, `http` or `kubernetes`."""
    user: str = ""
    """The common name in the service's certificate."""
    proxy_user: str = ""
    """The etcd user that the proxy's certificate names; "" = certificates name no users."""

    @property
    def source(self) -> str:
        """The address from which the proxy connects to the member; "" = any."""
        return "" if self.member.plane else self.tap.source


class Line(Protocol):
    """Controls the socket to the member (`cluster.traffic.connection.Connection`)."""

    def check_member(self) -> None:
        """Close the member's ports if it has exited. Call it before the service can notice that."""

    def redial(self) -> None:
        """Close the socket, and connect again."""

    def pause_member(self, paused: bool, /) -> None:
        """Stop or resume reading from it."""


@dataclass(slots=True)
class Call:
    """What the stages know about one call."""

    origin: Origin
    method: Method
    has_token: bool = False
    injected: str = ""
    """The error that was injected, as `link --answer` or a trap names it."""
    lost: Message | None = None
    """The response that the service did not get."""
    requires_leader: bool = False
    """It has the metadata `hasleader`."""
    upgrades: bool = False
    """It asks etcd's gateway for a WebSocket, whose bytes pass unread."""
    head: UnaryCall | CallStarted | Request | None = None
    """The path and the headers, for sending the request later; None = the call is a stream."""
    remark: str = ""
    """The words with which the trace explains the effect of a trap."""

    @property
    def object_path(self) -> str:
        """The URL path of the request's object. Only Kubernetes has one."""
        return ""

    def remarked(self, response: str) -> str:
        """Add the remark to the words of a response."""
        return f"{response} ({self.remark})".lstrip() if self.remark else response


class Stage:
    """One step of one call. This class passes everything on."""

    inner: Stage
    """The next stage towards the member."""
    outer: Stage
    """The next stage towards the service."""

    def request(self, message: Message) -> None:
        """The service has sent a message."""
        self.inner.request(message)

    def unread(self, data: bytes) -> None:
        """The service has sent bytes of a JSON body that the proxy does not split into messages."""
        self.inner.unread(data)

    def half_close(self) -> None:
        """The service sends no more messages."""
        self.inner.half_close()

    def cancel(self) -> None:
        """The service no longer waits. Nothing follows in either direction."""
        self.inner.cancel()

    def response(self, message: Message) -> None:
        """The member has sent a message."""
        self.outer.response(message)

    def end(self, status: int, text: str) -> None:
        """The member has ended the call. Nothing follows in either direction."""
        self.outer.end(status, text)

    def refuse(self, status: int, text: str) -> None:
        """End the call in both directions."""
        self.inner.cancel()
        self.outer.end(status, text)

    def flush(self) -> None:
        """Send what was passed on. A stage calls this if no message of the call has woken it."""
        self.outer.flush()


def join(stages: Sequence[Stage]) -> None:
    """Connect stages, from the service's end to the member's."""
    for outer, inner in pairwise(stages):
        outer.inner, inner.outer = inner, outer
