"""Encoding of WatchResponses."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from conclave.node.machine.answer import Event
from conclave.node.machine.wire import as_field_3, field, read_varint, varint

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
    header: bytes, watcher_id: int, pieces: Sequence[bytes], part_bytes_max: int
) -> Iterator[bytes]:
    """Responses with events in fragments below `part_bytes_max`. A piece has one event or more.

    Each fragment has at least one event. All but the last are marked as fragments.
    Source: etcd server/etcdserver/api/v3rpc/watch.go (sendFragments).
    """
    head = header + watch_id(watcher_id)
    if len(head) + sum(map(len, pieces)) < part_bytes_max:
        yield b"".join((head, *pieces))
        return
    room_max = part_bytes_max - len(head) - len(_FRAGMENT)
    events: list[bytes] = []
    room = room_max
    for piece in pieces:
        for event in (piece,) if len(piece) < room else _events_of(piece):
            if events and len(event) >= room:
                yield b"".join((head, _FRAGMENT, *events))
                events, room = [], room_max
            events.append(event)
            room -= len(event)
    yield b"".join((head, *events))


def _events_of(piece: bytes) -> Iterator[bytes]:
    start = 0
    while start < len(piece):
        size, body = read_varint(memoryview(piece), start + 1)
        yield piece[start : body + size]
        start = body + size


def event_field(event: Event, previous_kv: bytes | None) -> bytes:
    """Encode an event as a field of the response."""
    body = _DELETE + event.kv if event.deleted else event.kv
    if previous_kv is not None:
        body += as_field_3(previous_kv)
    return field(_EVENTS, body)
