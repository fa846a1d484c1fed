"""etcdserverpb.Watch: connects a streaming call to a stream of the watch hub.

The hub (`node.watch`) handles watcher IDs, order, catching up and progress. A client that
half-closes its call still receives events; only cancelling ends the stream.
"""

from __future__ import annotations

from typing import Any

from conclave.node.api.call import Stream, StreamCall
from conclave.node.api.errors import GrpcError, error_of
from conclave.node.api.identity import authenticate
from conclave.node.api.intake import SMALL_INPUT_BYTES
from conclave.node.api.member import Member
from conclave.node.machine.decoding import STEP_FIELDS, decode
from conclave.node.machine.envelope import Credential
from conclave.node.machine.errors import Refusal
from conclave.node.machine.steps import Steps
from conclave.node.proto import rpc

_FILTERS = frozenset(rpc.WatchCreateRequest.FilterType.values())


class WatchStream(Stream):
    """One client's watchers. The hub sends responses directly to the call."""

    def __init__(self, member: Member, call: StreamCall) -> None:
        self._member = member
        self._call = call
        self._id = member.open_watch(call.send)

    def received(self, message: bytes) -> Steps[None] | None:
        """Create or cancel a watcher, or request progress."""
        if len(message) > SMALL_INPUT_BYTES:
            return self._receive_large(message)
        self._handle(rpc.WatchRequest.FromString(message))
        return None

    def _receive_large(self, message: bytes) -> Steps[None]:
        """A request may have millions of filters. The hub gets each known one once."""
        request = yield from decode(rpc.WatchRequest, message)
        if filters := request.create_request.filters:
            found: set[Any] = set()
            for start in range(0, len(filters), STEP_FIELDS):
                found |= _FILTERS.intersection(filters[start : start + STEP_FIELDS])
                yield
            request.create_request.ClearField("filters")
            request.create_request.filters.extend(found)
        self._handle(request)

    def _handle(self, request: rpc.WatchRequest) -> None:
        if self._member.machine.auth.enabled and request.HasField("create_request"):
            authenticate(self._call, lambda found: self._authorize(request, found))
        else:
            self._member.watch_request(self._id, request)

    def _authorize(self, request: rpc.WatchRequest, found: Credential | Refusal | None) -> None:
        """Create a watcher if its client may read the keys now. Later changes of permissions do not
        end it. A refused watcher does not end the stream."""
        if self._call.over:
            return
        create = request.create_request
        if isinstance(found, Refusal):
            refusal: Refusal | None = found
        else:
            self._call.credential = found
            refusal = self._member.machine.access.watch(found, create)
        if refusal is None or create.start_revision < 0:  # etcd checks the revision first
            self._member.watch_request(self._id, request)
        else:
            self._member.reject_watch(self._id, format_like_go(error_of(refusal)))

    def pause(self) -> None:
        """The client does not read: its watchers catch up later."""
        self._member.pause_watch(self._id)

    def resume(self) -> None:
        self._member.resume_watch(self._id)

    def closed(self) -> None:
        self._member.close_watch(self._id)


def format_like_go(grpc_error: GrpcError) -> str:
    """An error as Go's clients print it. etcd uses this text as the reason for a cancelled
    watcher."""
    code = "".join(word.capitalize() for word in grpc_error.status.name.split("_"))
    return f"rpc error: code = {code} desc = {grpc_error.text}"
