"""Reads names, versions and leaders from objects, lists, tables and events, in JSON or protobuf.

Nothing else of an object is decoded, so the content of a Secret cannot reach a trace from here.

Source of the field numbers: k8s.io/apimachinery, pkg/apis/meta/v1/generated.proto, and
k8s.io/api, coordination/v1/generated.proto.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from conclave.cluster.kubernetes.protobuf import Fields, unwrap, wrap

JSON: Final = "application/json"
PROTOBUF: Final = "application/vnd.kubernetes.protobuf"
READ_BYTES_MAX: Final = 8 << 20
"""A larger body or event is passed on unread. The API server accepts objects of up to 3 MiB."""
LENGTH_BYTES: Final = 4
"""In protobuf, each event follows its length."""
STATUS: Final = "Status"
LEASE: Final = "Lease"
CHANGES: Final = frozenset({"ADDED", "MODIFIED", "DELETED"})
ERROR: Final = "ERROR"
VERSION_DIGITS_MAX: Final = 18
LEADER: Final = "control-plane.alpha.kubernetes.io/leader"
"""In this annotation, client-go's older locks keep a Lease's spec as JSON."""
UNREADABLE: Final = (ValueError, RecursionError)


class Summary(NamedTuple):
    """An object, a list, or a Status."""

    name: str = ""
    generate_name: str = ""
    namespace: str = ""
    version: int = 0
    """The resourceVersion; 0 = there is none, or it is not a number."""
    deleting: bool = False
    """The object has a deletionTimestamp."""
    items: int | None = None
    """The length of a list or a table."""
    continues: bool = False
    """The list has another page."""
    code: int = 0
    """Of a Status, like `reason` and `message`."""
    reason: str = ""
    message: str = ""
    has_finalizers: bool = False
    holder: str | None = None
    """As in `Record`."""


class Event(NamedTuple):
    """One message of a watch."""

    type: str
    object: Summary


class _Metadata(msgspec.Struct, rename="camel"):
    name: str | None = None
    generate_name: str | None = None
    namespace: str | None = None
    resource_version: str | None = None
    deletion_timestamp: str | None = None
    finalizers: Any = None
    annotations: msgspec.Raw = msgspec.Raw(b"null")
    next_page: str | None = msgspec.field(default=None, name="continue")


class _Object(msgspec.Struct):
    """A custom resource may use all names but the first two for values of any type."""

    kind: str | None = None
    metadata: _Metadata | None = None
    spec: msgspec.Raw = msgspec.Raw(b"null")
    items: msgspec.Raw = msgspec.Raw(b"null")
    rows: msgspec.Raw = msgspec.Raw(b"null")
    code: Any = None
    reason: Any = None
    message: Any = None


class _Row(msgspec.Struct):
    object: _Object | None = None


class _Event(msgspec.Struct):
    type: str
    object: _Object


class _RawEvent(msgspec.Struct):
    object: msgspec.Raw


_decode_raw_event: Final = msgspec.json.Decoder(_RawEvent).decode
_decode_object: Final = msgspec.json.Decoder(_Object).decode
_decode_event: Final = msgspec.json.Decoder(_Event).decode
_decode_items: Final = msgspec.json.Decoder(list[msgspec.Raw] | None).decode
_decode_row: Final = msgspec.json.Decoder(_Row).decode


def encoding_of(media_types: str) -> str:
    """Return the first of `JSON` and `PROTOBUF` in a Content-Type or an Accept; "" = neither."""
    named = (each.partition(";")[0].strip().lower() for each in media_types.split(","))
    return next((each for each in named if each in (JSON, PROTOBUF)), "")


def version_of(text: str | None) -> int:
    """Return a resourceVersion as a number; 0 = it is none."""
    is_number = text and text.isascii() and text.isdigit() and len(text) <= VERSION_DIGITS_MAX
    return int(text) if text and is_number else 0


def read_body(
    encoding: str, body: bytes, *, is_list: bool = False, gzipped: bool = False
) -> Summary | None:
    """Read a request or a response; None = it is unreadable.

    Args:
        is_list: the request was for a collection. A kind does not show that reliably.
    """
    with suppress(*UNREADABLE):
        body = unzipped(body) if gzipped else body
        if encoding == PROTOBUF:
            return _from_protobuf(body, is_list=is_list)
        return _from_json(_decode_object(body), is_list=is_list)
    return None


def unzipped(body: bytes) -> bytes:
    """Return at most `READ_BYTES_MAX` of a body in gzip; b"" = it is unreadable."""
    with suppress(zlib.error):
        return zlib.decompressobj(16 + zlib.MAX_WBITS).decompress(body, READ_BYTES_MAX)
    return b""


def items_of(encoding: str, body: bytes) -> Iterator[bytes]:
    """Yield the objects of a list, each as a body of its own."""
    with suppress(*UNREADABLE):
        if encoding == PROTOBUF:
            kind, fields = unwrap(body)
            yield from (wrap("", kind.removesuffix("List"), bytes(it)) for it in fields.items(2))
        else:
            yield from map(bytes, _decode_items(_decode_object(body).items) or ())


def object_of(encoding: str, frame: bytes) -> bytes:
    """Return the object of an event that `read_event` can read."""
    if encoding == PROTOBUF:
        return bytes(Fields(memoryview(frame)[LENGTH_BYTES:]).message(2).raw(1))
    return bytes(_decode_raw_event(frame).object)


def asks_for_dry_run(encoding: str, body: bytes) -> bool:
    """Whether the DeleteOptions in a body have `dryRun`."""
    with suppress(*UNREADABLE):
        if encoding == PROTOBUF:
            return bool(unwrap(body)[1].count(5))
        return bool(msgspec.json.decode(body, type=dict).get("dryRun"))
    return False


def read_event(encoding: str, frame: bytes) -> Event | None:
    """Read one frame of a watch; None = it is unreadable."""
    with suppress(*UNREADABLE):
        if encoding == PROTOBUF:
            fields = Fields(memoryview(frame)[LENGTH_BYTES:])
            return Event(fields.text(1), _from_protobuf(fields.message(2).raw(1), is_list=False))
        event = _decode_event(frame)
        return Event(event.type, _from_json(event.object, is_list=False))
    return None


def _from_json(found: _Object, *, is_list: bool) -> Summary:
    if found.kind == STATUS and isinstance(found.code, int | None):
        reason, message = (str(each or "") for each in (found.reason, found.message))
        if not (found.metadata and found.metadata.name):
            return Summary(code=found.code or 0, reason=reason, message=message)
    metadata = found.metadata or _Metadata()
    version = version_of(metadata.resource_version)
    is_table = found.kind == "Table" and not metadata.name
    if is_list or is_table:
        items = _decode_items(found.rows if is_table else found.items) or []
        if is_list:
            return Summary(version=version, items=len(items), continues=bool(metadata.next_page))
        if items and (shown := _decode_row(items[0]).object) and shown.metadata:
            metadata = shown.metadata
    return Summary(
        name=metadata.name or "",
        generate_name=metadata.generate_name or "",
        namespace=metadata.namespace or "",
        version=version or version_of(metadata.resource_version),
        deleting=bool(metadata.deletion_timestamp),
        has_finalizers=bool(metadata.finalizers),
        holder=_holder_in(found.spec if found.kind == LEASE else _annotation(metadata)),
    )


def _annotation(metadata: _Metadata) -> str | None:
    """Annotations can be large, so they are decoded only if they may have `LEADER`."""
    if LEADER.encode() in bytes(metadata.annotations):
        with suppress(*UNREADABLE):
            return msgspec.json.decode(metadata.annotations, type=dict[str, str]).get(LEADER)
    return None


def _holder_in(spec: msgspec.Raw | str | None) -> str | None:
    if spec is not None:
        with suppress(*UNREADABLE):
            return str(msgspec.json.decode(spec, type=dict).get("holderIdentity") or "")
    return None


def _from_protobuf(wire: bytes | memoryview, *, is_list: bool) -> Summary:
    kind, fields = unwrap(wire)
    if kind == STATUS:
        return Summary(code=fields.number(6), reason=fields.text(4), message=fields.text(3))
    metadata = fields.message(1)
    if is_list:
        version = version_of(metadata.text(2))
        return Summary(version=version, items=fields.count(2), continues=bool(metadata.text(3)))
    entries = map(Fields, metadata.items(12) if LEADER.encode() in bytes(fields.raw(1)) else ())
    annotation = next((each.text(2) for each in entries if each.text(1) == LEADER), None)
    return Summary(
        name=metadata.text(1),
        generate_name=metadata.text(2),
        namespace=metadata.text(3),
        version=version_of(metadata.text(6)),
        deleting=bool(metadata.raw(9)),
        has_finalizers=bool(metadata.count(14)),
        holder=fields.message(2).text(1) if kind == LEASE else _holder_in(annotation),
    )
