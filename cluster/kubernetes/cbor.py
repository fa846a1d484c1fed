"""Reads CBOR, in which the API server stores custom resources with `CBORServingAndStorage`.

Source: k8s.io/apimachinery, pkg/runtime/serializer/cbor.
"""

from __future__ import annotations

from typing import Any, Final

MAGIC: Final = b"\xd9\xd9\xf7"
"""The tag "self-described CBOR", which precedes each object."""


def from_cbor(value: bytes) -> Any:
    """Return an object as its JSON would decode. Raises `ValueError`."""
    import cbor2  # few clusters need it

    try:
        return _with_strings(cbor2.loads(value.removeprefix(MAGIC), value_sharing=False))
    except cbor2.CBORError as error:
        raise ValueError(f"invalid CBOR: {error}") from error


def _with_strings(item: object) -> object:
    """Kubernetes encodes strings and the names of fields as bytes."""
    if isinstance(item, bytes):
        return item.decode(errors="replace")
    if isinstance(item, dict):
        return {_with_strings(name): _with_strings(each) for name, each in item.items()}
    if isinstance(item, list):
        return [_with_strings(each) for each in item]
    return item
