"""The content and the effect of a write to etcd."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from conclave.cluster.kubernetes.document import TooComplex
from conclave.cluster.traffic.call import Message
from conclave.cluster.traffic.writes.digest import Normalizer, digest
from conclave.node.machine.interval import prefix_end

PUT: Final = "KV/Put"
DELETE: Final = "KV/DeleteRange"
TXN: Final = "KV/Txn"
FIELD_STEPS: Final = 2


def content_of(method: str, request: Message, key: bytes) -> str:
    """Return the digest of a request whose record has this key; "" = it is not a write."""
    if method not in (PUT, DELETE, TXN):
        return ""
    if request.content is not None:
        with suppress(TooComplex):
            return digest(
                method, _fields(request.content, key, Normalizer(key, server_adds_ids=False))
            )
        return digest(method, request.content.SerializeToString())
    return digest(method, bytes(request.wire)) if request.wire else ""


def is_unchanged(method: str, response: Message) -> bool:
    """Whether the response to a write shows that nothing was written."""
    if method not in (DELETE, TXN) or response.content is None:
        return False
    return not (response.content.deleted if method == DELETE else _has_written(response.content))


def _has_written(txn: Any) -> bool:
    return any(
        each.HasField("response_put")
        or each.response_delete_range.deleted
        or _has_written(each.response_txn)
        for each in txn.responses
    )


def _fields(message: Any, key: bytes, normalizer: Normalizer) -> list[object]:
    """Return the names and normalized values of the fields that do not have their default."""
    found: list[object] = []
    normalizer.spend(FIELD_STEPS)
    for field, value in message.ListFields():
        if value in (0, b""):  # a comparison may name its default, or omit it
            continue
        name = field.name
        normal: object = value
        if name == "key":
            normal = None if value == key else normalizer.text(value)
        elif name == "value":
            normal = _value(value, message.lease, normalizer)
        elif name == "range_end":
            normal = None if value == prefix_end(message.key) else normalizer.text(value)
        elif name == "lease" or name.endswith("revision"):
            normal = None
        elif name in ("compare", "success", "failure"):
            normal = [_fields(each, key, normalizer) for each in value]
        elif field.message_type is not None:
            normal = _fields(value, key, normalizer)
        found += name, normal
    return found


def _value(value: bytes, lease: int, normalizer: Normalizer) -> bytes:
    # A small ID was chosen by the program, and could be any other number of the value.
    lease_names = (b"%x" % lease, b"%d" % lease) if lease >> 32 else ()
    if value.startswith((b"{", b"[")):
        with suppress(ValueError):
            return normalizer.document(normalizer.parse_json(value), *lease_names)
    return normalizer.text(value, *lease_names)
