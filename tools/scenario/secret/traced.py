"""Replaces the values in a trace record by their lengths and keyed hashes. Pure.

    put "hunter2" with lease 694d    ──►    put (7 bytes, hash 3fa94c01) with lease 694d

Keys, names, selectors, the paths of fields, revisions and leases stay.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable
from hashlib import blake2b
from typing import Final

from msgspec.structs import replace

from conclave.cluster.model.trace import FORBIDDEN, KUBERNETES, LACKS_RULE, Record, Value
from conclave.cluster.traffic.chain.kube_describe import NEVER_QUOTE
from conclave.tools.scenario.secret.hiding import HIDDEN
from conclave.wording import counted

HASH_BYTES: Final = 4
QUOTATION: Final = re.compile('".*', re.DOTALL)
"""A quotation that is not a listed value, such as one in an error. Its end cannot be told."""
PATCH_TYPE: Final = re.compile("(dry run(, )?)?(json|merge|strategic|apply)?")
"""The words before the body of a patch."""
STATUS: Final = re.compile(r"(\d{3} (\w+): )(.*)", re.DOTALL)
"""An error of the API server, with its reason and its message."""
PLAIN_REASONS: Final = NEVER_QUOTE | {"TooManyRequests", "ServiceUnavailable", "Unauthorized"}
NUMBER: Final = re.compile(r"\d+")


def without_values(record: Record, key: bytes, own_numbers: Container[int] = ()) -> Record:
    """Return a record without values.

    Args:
        key: of the hashes. The proxy's key lives as long as its cluster, and so spans many reports.
        own_numbers: the IDs that a drill has written. They stay, because findings refer to them.
    """

    def label(value: Value) -> str:
        own = [it for it in NUMBER.findall(value.text) if int(it) in own_numbers]
        if own and value.text == f'"{own[0]}"':
            return value.text
        digest = blake2b(value.digest.encode(), key=key, digest_size=HASH_BYTES).hexdigest()
        size = counted(value.size, "byte")
        return f"({size}, hash {digest}{''.join(f', has {each}' for each in own)})"

    sent = [(each.text, label(each)) for each in record.request_values]
    received = [(each.text, label(each)) for each in record.response_values]
    record = replace(record, request_values=(), response_values=())
    if record.protocol != KUBERNETES:
        request, response = _replaced(record.request, sent), _replaced(record.response, received)
        return replace(record, request=request, response=response)
    # A number has no quotes, and may occur in a path too.
    fields = [(f"={text}, ", f"={shown}, ") for text, shown in sent]
    patch_type = PATCH_TYPE.match(record.request) if record.verb == "patch" else None
    return replace(
        record,
        request=patch_type[0] if patch_type else record.request,
        changes=_replaced(f"{record.changes}, ", fields).removesuffix(", "),
        response=_without_message(record),
        holder=record.holder and HIDDEN,
    )


def _replaced(text: str, values: Iterable[tuple[str, str]]) -> str:
    """Replace each value by its label, in the order in which the text has them."""
    pieces = list[str]()
    for value, label in values:
        before, found, after = text.partition(value)
        if found:
            pieces += QUOTATION.sub(HIDDEN, before), label
            text = after
    return "".join([*pieces, QUOTATION.sub(HIDDEN, text)])


def _without_message(record: Record) -> str:
    """The API server and its webhooks quote the fields that they refuse."""
    status = STATUS.match(record.response)
    if status is None or record.injected:
        return record.response
    head, reason, message = status.groups()
    is_denial = head == FORBIDDEN and LACKS_RULE in message
    is_plain = is_denial or reason in PLAIN_REASONS or message.startswith("etcdserver: ")
    return record.response if is_plain else head + HIDDEN
