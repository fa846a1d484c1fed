"""Answers in the output formats of etcdctl, byte for byte.

    simple     key and value, a line each          fields    "Key" : "a"
    json       {"header":{…},"kvs":[…]}            protobuf  the message unchanged

Source: etcd etcdctl/ctlv3/command/printer_simple.go, printer_fields.go, printer_json.go.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from conclave.node.proto.kv_pb2 import KeyValue
    from conclave.node.proto.rpc_pb2 import (
        DeleteRangeResponse,
        PutResponse,
        RangeResponse,
        ResponseHeader,
        WatchResponse,
    )

FORMATS = ("fields", "json", "protobuf", "simple", "table")
"""etcdctl lists `table`, but refuses it for keys."""
ESCAPES = {ord(c): f"\\{e}" for c, e in zip('\a\b\f\n\r\t\v"\\', 'abfnrtv"\\', strict=True)}
BYTE_SURROGATES = range(0xDC80, 0xDD00)
WIDE = 0x10000


def answer_bytes(
    answer: RangeResponse | PutResponse | DeleteRangeResponse, form: str, in_hex: bool = False
) -> bytes:
    """The answer to get, put or del as json, fields or protobuf. `in_hex` concerns the IDs in
    fields."""
    if form == "json":
        return json_line(document(answer))
    if form == "protobuf":
        return answer.SerializeToString()
    return lines([*_header(answer.header, in_hex), *_field_lines(answer, in_hex)])


def watch_bytes(answer: WatchResponse, form: str, in_hex: bool = False) -> bytes:
    """One response of a watch as json, fields or protobuf."""
    if form == "json":
        # etcdctl prints a Go struct here, whose fields have no JSON names.
        return json_line(
            {
                "Header": document(answer.header),
                "Events": [document(event) for event in answer.events],
                "CompactRevision": answer.compact_revision,
                "Canceled": answer.canceled,
                "Created": answer.created,
                "CancelReason": answer.cancel_reason,
            }
        )
    if form == "protobuf":
        return answer.SerializeToString()
    found = _header(answer.header, in_hex)
    for event in answer.events:
        found.append(f'"Type" : {"DELETE" if event.type else "PUT"}')
        if event.HasField("prev_kv"):
            found += _pair(event.prev_kv, in_hex, "Prev")
        found += _pair(event.kv, in_hex)
    return lines(found)


def document(message: Message) -> dict[str, object]:
    """A message as Go's encoding/json prints it: numbers as numbers, empty fields left out."""
    found = {field.name: value for field, value in message.ListFields()}
    names = [field.name for field in message.DESCRIPTOR.fields]
    return {name: _json_value(found[name]) for name in names if name in found}


def hex_text(data: bytes) -> bytes:
    """Bytes as --hex prints them: \\x61\\x62."""
    return b"".join(b"\\x%02x" % byte for byte in data)


def go_quote(data: bytes) -> str:
    """A string as Go's %q prints it."""
    return f'"{"".join(map(_quoted, data.decode(errors="surrogateescape")))}"'


def json_line(found: object) -> bytes:
    """One line of JSON without spaces."""
    return json.dumps(found, separators=(",", ":")).encode() + b"\n"


def lines(found: Iterable[str]) -> bytes:
    """Text with a line end after each line."""
    return "".join(f"{line}\n" for line in found).encode()


def _json_value(value: Any) -> object:
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, (bool, int, str)):
        return value
    if hasattr(value, "ListFields"):
        return document(value)
    return [_json_value(each) for each in value]


def _header(header: ResponseHeader, in_hex: bool) -> list[str]:
    form = "x" if in_hex else "d"
    return [
        f'"ClusterID" : {header.cluster_id:{form}}',
        f'"MemberID" : {header.member_id:{form}}',
        f'"Revision" : {header.revision}',
        f'"RaftTerm" : {header.raft_term}',
    ]


def _field_lines(answer: Any, in_hex: bool) -> list[str]:
    match answer.DESCRIPTOR.name:
        case "RangeResponse":
            pairs = [line for pair in answer.kvs for line in _pair(pair, in_hex)]
            return [*pairs, f'"More" : {str(answer.more).lower()}', f'"Count" : {answer.count}']
        case "DeleteRangeResponse":
            previous = [line for pair in answer.prev_kvs for line in _pair(pair, in_hex, "Prev")]
            return [f'"Deleted" : {answer.deleted}', *previous]
        case _:
            return _pair(answer.prev_kv, in_hex, "Prev") if answer.HasField("prev_kv") else []


def _pair(pair: KeyValue, in_hex: bool, prefix: str = "") -> list[str]:
    return [
        f'"{prefix}Key" : {go_quote(pair.key)}',
        f'"{prefix}CreateRevision" : {pair.create_revision}',
        f'"{prefix}ModRevision" : {pair.mod_revision}',
        f'"{prefix}Version" : {pair.version}',
        f'"{prefix}Value" : {go_quote(pair.value)}',
        f'"{prefix}Lease" : {pair.lease:{"016x" if in_hex else "d"}}',
    ]


def _quoted(character: str) -> str:
    number = ord(character)
    if number in ESCAPES:
        return ESCAPES[number]
    if character.isprintable():
        return character
    if number in BYTE_SURROGATES:  # a byte that is not UTF-8
        return f"\\x{number - 0xDC00:02x}"
    if number < ord(" ") or number == 0x7F:
        return f"\\x{number:02x}"
    return f"\\u{number:04x}" if number < WIDE else f"\\U{number:08x}"
