"""Output of `conclave kv`, and its arguments for ranges and leases.

Keys and values are bytes. In JSON, UTF-8 is text, and other bytes are base64 under the name with
`_base64` added. Lines contain the bytes unchanged, as in etcdctl, except on a terminal.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from conclave.node.machine.interval import prefix_range
from conclave.tools.terminal.view.table import printable

if TYPE_CHECKING:
    from conclave.node.proto.kv_pb2 import Event, KeyValue
    from conclave.node.proto.rpc_pb2 import ResponseHeader

FROM_KEY_END = b"\x00"
"""The range end that means all keys from `key` on, in etcd's API."""
Record = dict[str, object]


def argument_bytes(text: str) -> bytes:
    """The bytes of an argument, which may not be UTF-8."""
    return text.encode(errors="surrogateescape")


def key_range(key: bytes, end: bytes | None, prefix: bool, from_key: bool) -> tuple[bytes, bytes]:
    """The fields `key` and `range_end` of a request. At most one of the last three arguments is
    set.

    With `prefix` or `from_key`, an empty key means all keys. etcd's API wants a zero byte for that.
    """
    if prefix:
        return prefix_range(key)
    if from_key:
        return (key or b"\x00"), FROM_KEY_END
    return key, end or b""


def parse_lease(text: str) -> int:
    """A lease id in hexadecimal digits, as etcdctl prints it.

    Raises:
        ValueError: not hexadecimal, or too large for a signed 64-bit number.
    """
    try:
        lease = int(text, 16)
    except ValueError:
        raise ValueError(f"{text!r} is not a valid lease ID: use hexadecimal digits") from None
    if not 0 <= lease < 1 << 63:
        raise ValueError(f"{text!r} is too large for a lease ID")
    return lease


def text_or_base64(name: str, data: bytes) -> Record:
    """`{name: text}`, or `{name_base64: …}` for bytes that are not UTF-8."""
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": base64.b64encode(data).decode()}


def key_value_record(pair: KeyValue, with_value: bool = True) -> Record:
    """A key with its revisions."""
    record = text_or_base64("key", pair.key)
    if with_value:
        record |= text_or_base64("value", pair.value)
    return record | {
        "create_revision": pair.create_revision,
        "mod_revision": pair.mod_revision,
        "version": pair.version,
        "lease": f"{pair.lease:x}" if pair.lease else None,
    }


def event_record(event: Event) -> Record:
    """A watch event, schema `conclave/kv.watch.v1`."""
    deleted = event.type == 1
    record: Record = {
        "schema": "conclave/kv.watch.v1",
        "type": "delete" if deleted else "put",
        "revision": event.kv.mod_revision,
        "kv": key_value_record(event.kv, not deleted),
    }
    if event.HasField("prev_kv"):
        record["prev_kv"] = key_value_record(event.prev_kv)
    return record


def progress_record(header: ResponseHeader) -> Record:
    """A notification that a watch has seen everything up to a revision."""
    return {"schema": "conclave/kv.watch.v1", "type": "progress", "revision": header.revision}


def kv_document(command: str, header: ResponseHeader, facts: Mapping[str, object]) -> Record:
    """An answer, schema `conclave/kv.COMMAND.v1`."""
    return {
        "schema": f"conclave/kv.{command}.v1",
        "header": {
            "cluster_id": f"{header.cluster_id:x}",
            "member_id": f"{header.member_id:x}",
            "revision": header.revision,
            "raft_term": header.raft_term,
        },
        **facts,
    }


def pair_chunks(
    pairs: Iterable[KeyValue], *, keys: bool = True, values: bool = True
) -> Iterable[bytes]:
    """Keys and values in order."""
    for pair in pairs:
        if keys:
            yield pair.key
        if values:
            yield pair.value


def event_lines(events: Iterable[Event], shown: Callable[[bytes], bytes]) -> list[bytes]:
    """For each event: `PUT` or `DELETE`, the previous key and value if requested, then key and
    value. `shown` converts keys and values."""
    lines: list[bytes] = []
    for event in events:
        lines.append(b"DELETE" if event.type == 1 else b"PUT")
        for pair in (event.prev_kv, event.kv) if event.HasField("prev_kv") else (event.kv,):
            lines += shown(pair.key), shown(pair.value)
    return lines


def for_terminal(chunk: bytes) -> bytes:
    """Bytes without control characters."""
    return printable(chunk.decode(errors="replace")).encode()
