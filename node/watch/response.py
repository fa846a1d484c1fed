"""Encoding of WatchResponses."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from conclave.node.machine.answer import Event
from conclave.node.machine.wire import as_field_3, field, varint

# Encoded fields of WatchResponse; `_DELETE` is the type of an Event, `_EVENTS` a field number.
_CREATED = b"\x18\x01"
_CANCELED = b"\x20\x01"
_FRAGMENT = b"\x38\x01"
_DELETE = b"\x08\x01"
_EVENTS = 11

NO_WATCHER = -1
"""The watch ID of responses that concern no watcher or the whole stream."""

DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream"
EMPTY_INTERVAL = "mvcc: watcher range is empty"
COMPACTED = "etcdserver: mvcc: required revision has been compacted"


def watch_id(watcher_id: int) -> bytes:
    """Encode the watch ID; 0 is omitted."""
    return b"\x10" + varint(watcher_id) if watcher_id else b""


def created(header: bytes, watcher_id: int) -> bytes:
    """The answer to an accepted create request."""
    return header + watch_id(watcher_id) + _CREATED


def rejected(header: bytes, reason: str) -> bytes:
    """The answer to a refused create request."""
    return header + watch_id(NO_WATCHER) + _CREATED + _CANCELED + field(6, reason.encode())


def canceled(header: bytes, watcher_id: int) -> bytes:
    """The answer to a cancel request."""
    return header + watch_id(watcher_id) + _CANCELED


def compacted(header: bytes, watcher_id: int, compact_revision: int) -> bytes:
    """The end of a watcher whose next event is compacted."""
    return header + watch_id(watcher_id) + _CANCELED + b"\x28" + varint(compact_revision)


def progress(header: bytes, watcher_id: int) -> bytes:
    """A progress notification: all events up to the header's revision were sent."""
    return header + watch_id(watcher_id)


def with_events(header: bytes, watcher_id: int, events: Sequence[bytes]) -> bytes:
    """A response with events."""
    return b"".join((header, watch_id(watcher_id), *events))


def fragments(
    header: bytes, watcher_id: int, events: Sequence[bytes], part_bytes_max: int
) -> Iterator[bytes]:
    """Responses with events in fragments of about `part_bytes_max`.

    Each fragment has at least one event. All but the last are marked as fragments.
    """
    head = header + watch_id(watcher_id)
    first, size = 0, len(head)
    for place, event in enumerate(events):
        if place > first and size + len(event) >= part_bytes_max:
            yield b"".join((head, _FRAGMENT, *events[first:place]))
            first, size = place, len(head)
        size += len(event)
    yield b"".join((head, *events[first:]))


def event_field(event: Event, previous_kv: bytes | None) -> bytes:
    """Encode an event as a field of the response."""
    body = _DELETE + event.kv if event.deleted else event.kv
    if previous_kv is not None:
        body += as_field_3(previous_kv)
    return field(_EVENTS, body)
