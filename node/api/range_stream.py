"""etcdserverpb.KV.RangeStream: sends a range of any size in messages of limited size.

After the read index, the stream sends one message, a *page*, per pass of the event loop, and none
while the client does not read. The last page has the fields header, more and count.

The merged messages equal the answer of Range. The first page determines the revision. If that is
compacted meanwhile, the stream ends with Compacted after the pages already sent. etcd has this
method since 3.7; clients check the server's version first.
Source: etcd (3.7) server/etcdserver/v3_server.go, server/etcdserver/api/v3rpc/key.go.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from conclave.node.api.call import Stream, StreamCall
from conclave.node.api.errors import NO_FILTERED_STREAM, NO_SORTED_STREAM, GrpcError, error_of
from conclave.node.api.identity import authenticate_or_fail
from conclave.node.api.member import Member
from conclave.node.api.reading import metered
from conclave.node.api.steps import WAIT_SECONDS
from conclave.node.machine.envelope import Credential
from conclave.node.machine.errors import Refusal
from conclave.node.machine.paging import Paging
from conclave.node.machine.range import is_filtered
from conclave.node.machine.validate import check_range
from conclave.node.machine.wire import field, varint
from conclave.node.proto import rpc

PAGE_KEYS = 500
PAGE_BYTES = 128 << 10
"""A page ends at either limit; a single value may be larger."""
COUNT_KEYS = 5_000
"""Keys counted in one step, beyond the limit or for a count-only request."""

_MORE = b"\x18\x01"
COUNT_FIELD = b"\x20"
"""Tag of the number of keys in a RangeResponse."""
_ANY_ORDER = (rpc.RangeRequest.NONE, rpc.RangeRequest.ASCEND)


class RangeStream(Stream):
    """One range that is sent to one client."""

    def __init__(self, member: Member, call: StreamCall) -> None:
        self._member = member
        self._call = call
        self._paging: Paging | None = None
        self._asked = False
        self._limit = 0
        self._keys_sent = 0

        self._keys_counted = 0
        """Keys counted but not sent."""
        self._paused = False
        self._page_due = False
        """A page is due when the client reads again."""

    def received(self, message: bytes) -> None:
        """Start reading; linearizable unless the request is `serializable`."""
        if self._asked:
            return
        self._asked = True
        request = rpc.RangeRequest.FromString(message)
        grpc_error = check_range_stream(request)
        if grpc_error is not None:
            self._call.fail(grpc_error)
        elif request.serializable:
            self._on_read_index(request, None)
        else:
            self._member.read(lambda read_error: self._on_read_index(request, read_error))

    def pause(self) -> None:
        """The client does not read: read no more pages."""
        self._paused = True

    def resume(self) -> None:
        """The client reads again."""
        self._paused = False
        if self._page_due and self._paging is not None:
            self._page_due = False
            self._schedule(self._send_page, self._paging)

    def _on_read_index(self, request: rpc.RangeRequest, read_error: Refusal | None) -> None:
        if read_error is not None:
            self._call.fail(error_of(read_error))
        elif self._member.machine.auth.enabled:
            authenticate_or_fail(
                self._call, lambda credential: self._authorize(request, credential)
            )
        else:
            self._start_paging(request)

    def _authorize(self, request: rpc.RangeRequest, credential: Credential | None) -> None:
        refusal = self._member.machine.access.range(credential, request)
        if refusal is None:
            self._start_paging(request)
        else:
            self._call.refuse(refusal)

    def _start_paging(self, request: rpc.RangeRequest) -> None:
        self._limit = max(request.limit, 0)
        self._paging = paging = Paging(request, self._member.machine.revision)
        self._schedule(self._count_page if request.count_only else self._send_page, paging)

    def _schedule(self, step: Callable[[Paging], None], paging: Paging) -> None:
        """Run a step in a later pass of the event loop, so that many streams do not delay
        heartbeats."""

        def callback() -> None:
            if self._call.over:
                return
            if self._member.scans_wait:
                self._call.connection.later(WAIT_SECONDS, lambda: self._schedule(step, paging))
            else:
                metered(self._call, partial(step, paging))

        self._call.connection.schedule(callback)

    def _send_page(self, paging: Paging) -> None:
        """Send one page, or remember that one is due."""
        if self._paused:
            self._page_due = True
            return
        room = min(self._limit - self._keys_sent, PAGE_KEYS) if self._limit else PAGE_KEYS
        page = self._member.machine.next_page(paging, room, PAGE_BYTES)
        if isinstance(page, Refusal):
            self._call.fail(error_of(page))
            return
        self._keys_sent += page.keys
        if paging.ended:
            self._finish(paging, page.key_values)
            return
        if page.keys:
            self._call.send(field(1, page.key_values))
        self._schedule(
            self._count_page if 0 < self._limit == self._keys_sent else self._send_page, paging
        )

    def _count_page(self, paging: Paging) -> None:
        """Count keys that are not sent."""
        page = self._member.machine.count_page(paging, COUNT_KEYS)
        if isinstance(page, Refusal):
            self._call.fail(error_of(page))
            return
        self._keys_counted += page.keys
        if paging.ended:
            self._finish(paging, b"")
        else:
            self._schedule(self._count_page, paging)

    def _finish(self, paging: Paging, key_values: bytes) -> None:
        """Send the last message."""
        more = _MORE if self._keys_sent and self._keys_counted else b""
        total = self._keys_sent + self._keys_counted
        count = COUNT_FIELD + varint(total) if total else b""
        header = self._member.header(paging.newest)
        self._call.send(field(1, header + key_values + more + count))
        self._call.finish()


def check_range_stream(request: rpc.RangeRequest) -> GrpcError | None:
    """The error for a request that cannot be answered page by page; None = it can."""
    refusal = check_range(request)
    if refusal is not None:
        return error_of(refusal)
    if request.sort_order not in _ANY_ORDER or request.sort_target != rpc.RangeRequest.KEY:
        return NO_SORTED_STREAM
    return NO_FILTERED_STREAM if is_filtered(request) else None
