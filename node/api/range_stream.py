"""etcdserverpb.KV.RangeStream: sends a range of any size in messages of limited size.

The messages are etcd's. The first has ten keys, and the following ones grow or shrink towards the
size of the largest request. The fields header, more and count come together with the last keys,
because kube-apiserver stops at the message that fills its limit.

After the read index, the stream reads one *page* per step, and none while the client does not read.
A message may consist of several pages. It ends earlier than etcd's only to limit the memory.

The merged messages equal the answer of Range. The first page determines the revision. If that is
compacted meanwhile, the stream ends with Compacted after the messages already sent. etcd has this
method since 3.7; clients check the server's version first.
Source: etcd (3.7) server/etcdserver/v3_server.go, server/etcdserver/api/v3rpc/key.go.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from conclave.node.api.call import Stream, StreamCall
from conclave.node.api.errors import NO_FILTERED_STREAM, NO_SORTED_STREAM, GrpcError, error_of
from conclave.node.api.identity import authenticate_or_fail
from conclave.node.api.member import Member
from conclave.node.api.reading import metered, when_scans_may_run
from conclave.node.api.steps import run_in_steps
from conclave.node.machine.answer import Outcome
from conclave.node.machine.envelope import Credential
from conclave.node.machine.errors import Refusal
from conclave.node.machine.paging import Page, Paging
from conclave.node.machine.range import is_filtered
from conclave.node.machine.validate import check_range
from conclave.node.machine.wire import revision_header, varint
from conclave.node.proto import rpc

PAGE_KEYS = 500
PAGE_BYTES = 128 << 10
"""A page ends at either limit; a single value may be larger."""
FIRST_MESSAGE_KEYS = 10
MESSAGE_BYTES_MAX = (4 << 20) - 1024
"""Size of the keys in a message of several pages. With the other fields, that stays below the
default limit of gRPC's clients."""
HELD_BYTES_MAX = 32 << 20
"""Memory for unfinished messages and unread responses, above which messages end early."""

_RESPONSE_FIELD = b"\x0a"
_MORE = b"\x18\x01"
COUNT_FIELD = b"\x20"
"""Tag of the number of keys in a RangeResponse."""
_ANY_ORDER = (rpc.RangeRequest.NONE, rpc.RangeRequest.ASCEND)


@dataclass(slots=True)
class HeldPages:
    """The size of the pages that all streams of a member have read and not sent."""

    size: int = 0


class _Division:
    """Follows the places at which etcd would end the messages of a range."""

    def __init__(self, limit: int, target_bytes: int) -> None:
        self.keys = 0
        """Keys so far, in all messages."""
        self._limit = limit
        self._target_bytes = target_bytes
        self._size = 0
        # etcd does not divide a range with a negative limit.
        self._message_keys = FIRST_MESSAGE_KEYS if limit >= 0 else 1 << 62
        self._message_end = self._message_keys

    @property
    def room(self) -> int:
        """Keys that the current message lacks."""
        end = min(self._message_end, self._limit) if self._limit > 0 else self._message_end
        return end - self.keys

    @property
    def at_limit(self) -> bool:
        return 0 < self._limit == self.keys

    def add(self, page: Page) -> None:
        self.keys += page.keys
        self._size += len(page.key_values)

    def begin_next_message(self, revision: int) -> None:
        # etcd measures the response of an internal Range, which has these fields too.
        fields = revision_header(revision) + _MORE + COUNT_FIELD + varint(self._message_keys + 1)
        size = self._size + len(fields)
        if size < self._target_bytes // 2:
            self._message_keys *= 2
        elif size > self._target_bytes * 2:
            self._message_keys = max(1, self._message_keys // 2)
        self._message_end += self._message_keys
        self._size = 0


class RangeStream(Stream):
    """One range that is sent to one client."""

    def __init__(self, member: Member, held: HeldPages, call: StreamCall) -> None:
        self._member = member
        self._held = held
        self._call = call
        self._asked = False
        self._pages: list[bytes] = []
        """The keys of the next message. They wait until it is known whether they are the last."""
        self._pages_size = 0
        self._paused = False
        self._due: Callable[[], None] | None = None
        """The step that runs when the client reads again."""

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
        if self._due is not None:
            step, self._due = self._due, None
            self._schedule(step)

    def closed(self) -> None:
        self._due = None
        self._take_pages()

    def _on_read_index(self, request: rpc.RangeRequest, read_error: Refusal | None) -> None:
        if read_error is not None:
            self._call.fail(error_of(read_error))
        elif self._member.machine.auth.enabled:
            authenticate_or_fail(
                self._call, lambda credential: self._authorize(request, credential)
            )
        else:
            self._schedule(partial(self._begin, request))

    def _authorize(self, request: rpc.RangeRequest, credential: Credential | None) -> None:
        refusal = self._member.machine.access.range(credential, request)
        if refusal is None:
            self._schedule(partial(self._begin, request))
        else:
            self._call.refuse(refusal)

    def _schedule(self, step: Callable[[], None]) -> None:
        """Run a step in a later pass of the event loop, so that many streams do not delay
        heartbeats."""
        self._call.connection.schedule(partial(when_scans_may_run, self._call, step))

    def _begin(self, request: rpc.RangeRequest) -> None:
        paging = Paging(request, self._member.machine.revision)
        if request.count_only:
            self._count(request, paging, 0)
        else:
            division = _Division(request.limit, self._member.limits.max_request_bytes)
            self._read_page(request, paging, division)

    def _read_page(self, request: rpc.RangeRequest, paging: Paging, division: _Division) -> None:
        next_step = partial(self._read_page, request, paging, division)
        if self._paused:
            self._due = next_step
            return
        machine, room = self._member.machine, min(division.room, PAGE_KEYS)
        page = metered(self._call, partial(machine.next_page, paging, room, PAGE_BYTES))
        if isinstance(page, Refusal):
            self._call.refuse(page)
            return
        if page.keys:
            division.add(page)
            self._hold(page.key_values)
        if paging.next_key is None:
            self._finish(paging, division.keys, 0)
        elif division.at_limit:
            rest = rpc.RangeRequest(key=paging.next_key, range_end=request.range_end)
            self._schedule(partial(self._count, rest, paging, division.keys))
        else:
            if page.more and not division.room:
                self._send()
                division.begin_next_message(machine.revision)
            self._schedule(next_step)

    def _hold(self, key_values: bytes) -> None:
        """Add a page to the next message. Send the earlier pages first if it has no room."""
        held = self._held.size + self._call.connection.grpc.buffered_total
        if self._pages and (
            self._pages_size + len(key_values) > MESSAGE_BYTES_MAX or held > HELD_BYTES_MAX
        ):
            self._send()
        self._pages.append(key_values)
        self._pages_size += len(key_values)
        self._held.size += len(key_values)

    def _take_pages(self) -> list[bytes]:
        pages, self._pages = self._pages, []
        self._held.size -= self._pages_size
        self._pages_size = 0
        return pages

    def _count(self, rest: rpc.RangeRequest, paging: Paging, keys_read: int) -> None:
        """Count the keys that are not sent, and finish. Range does that with its cache of counts,
        so a page of a long list needs no scan of all later pages."""

        def done(outcome: Outcome) -> None:
            if isinstance(outcome, Refusal):
                self._call.refuse(outcome)
            else:
                self._finish(paging, keys_read, rpc.RangeResponse.FromString(outcome.body).count)

        call, machine = self._call, self._member.machine
        rest.count_only, rest.revision = True, paging.revision
        if not rest.range_end:
            done(machine.range(rest))
        elif isinstance(reading := machine.begin_range(rest), Refusal):
            done(reading)
        else:
            run_in_steps(
                call.connection,
                self._member.now,
                lambda: call.over,
                lambda _: metered(call, reading.step),
                lambda: done(reading.outcome()),
                urgent=True,
                before_pause=reading.keep,
            )

    def _finish(self, paging: Paging, keys_read: int, keys_left: int) -> None:
        """Send the last message."""
        more = _MORE if keys_read and keys_left else b""
        total = keys_read + keys_left
        count = COUNT_FIELD + varint(total) if total else b""
        self._send(self._member.header(paging.newest), more + count)
        self._call.finish()

    def _send(self, before: bytes = b"", after: bytes = b"") -> None:
        """Send the held pages as one message, between other fields of the RangeResponse."""
        size = varint(len(before) + self._pages_size + len(after))
        self._call.send(b"".join((_RESPONSE_FIELD, size, before, *self._take_pages(), after)))


def check_range_stream(request: rpc.RangeRequest) -> GrpcError | None:
    """The error for a request that cannot be answered page by page; None = it can."""
    refusal = check_range(request)
    if refusal is not None:
        return error_of(refusal)
    if request.sort_order not in _ANY_ORDER or request.sort_target != rpc.RangeRequest.KEY:
        return NO_SORTED_STREAM
    return NO_FILTERED_STREAM if is_filtered(request) else None
