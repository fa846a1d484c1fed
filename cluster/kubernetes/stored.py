"""Reads the metadata of an object as the API server stores it in etcd.

Built-in objects are in protobuf, and custom resources in JSON or CBOR. With encryption at rest, a
value has only the name of its provider in plain text.

Source of the field numbers: k8s.io/apimachinery, pkg/apis/meta/v1/generated.proto.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.kubernetes import cbor
from conclave.cluster.kubernetes.objects import UNREADABLE
from conclave.cluster.kubernetes.protobuf import MAGIC, Fields, unwrap_typed

ENCRYPTED: Final = b"k8s:enc:"
"""Then follows the provider, as in `k8s:enc:aescbc:v1:key1:`."""
TIME_S_MAX: Final = 1 << 37
"""Within the years that `datetime` has."""


class Owner(NamedTuple):
    """An entry of `ownerReferences`."""

    api_version: str
    kind: str
    name: str
    uid: str

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    @property
    def version(self) -> str:
        return self.api_version.rpartition("/")[2]


class Stored(NamedTuple):
    """One object. Times are in seconds since the epoch."""

    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str
    created_s: int | None
    deleted_s: int | None
    """When its deletion began; None = it has no deletionTimestamp."""
    owners: tuple[Owner, ...]
    finalizers: tuple[str, ...]

    @property
    def version(self) -> str:
        return self.api_version.rpartition("/")[2]


class _Owner(msgspec.Struct, rename="camel"):
    api_version: str = ""
    kind: str = ""
    name: str = ""
    uid: str = ""


class _Entry(msgspec.Struct):
    manager: str = ""
    time: datetime | None = None


class _Metadata(msgspec.Struct, rename="camel"):
    name: str
    uid: str
    namespace: str = ""
    creation_timestamp: datetime | None = None
    deletion_timestamp: datetime | None = None
    deletion_grace_period_seconds: int | None = None
    owner_references: list[_Owner] | None = None
    finalizers: list[str] | None = None
    managed_fields: list[_Entry] | None = None


class _Object(msgspec.Struct, rename="camel"):
    api_version: str
    kind: str
    metadata: _Metadata


_decode_json: Final = msgspec.json.Decoder(_Object).decode


def _decode(value: bytes) -> _Object:
    if value.startswith(cbor.MAGIC):
        return msgspec.convert(cbor.from_cbor(value), _Object)
    return _decode_json(value)


def is_encrypted(value: bytes) -> bool:
    return value.startswith(ENCRYPTED)


def provider_of(value: bytes) -> str:
    """The provider of an encrypted value, such as `aescbc` or `kms`."""
    return value[len(ENCRYPTED) : 32].partition(b":")[0].decode("ascii", "replace")


def read_stored(value: bytes) -> Stored | None:
    """None = the value is encrypted, has an unknown encoding, or is not an object."""
    if value.startswith(MAGIC):
        with suppress(*UNREADABLE):
            return _from_protobuf(value)
    elif value.startswith((b"{", cbor.MAGIC)) and b"apiVersion" in value:
        with suppress(*UNREADABLE):
            return _from_json(_decode(value))
    return None


def last_writer(value: bytes) -> str:
    """The field manager with the latest entry in `managedFields`; "" = there is none.

    The entries have whole seconds, and the API server sorts those of one second by name. So all
    managers of the latest second are named.
    """
    entries: list[tuple[int | None, str]] = []
    with suppress(*UNREADABLE):
        if value.startswith(MAGIC):
            found = map(Fields, unwrap_typed(value)[2].message(1).items(17))
            entries = [(_time(each, 4), each.text(1)) for each in found]
        else:
            listed = _decode(value).metadata.managed_fields or ()
            entries = [(_seconds(each.time), each.manager) for each in listed]
    latest = max((time or 0 for time, _ in entries), default=0)
    return " or ".join(dict.fromkeys(name for time, name in entries if (time or 0) == latest))


def _from_protobuf(value: bytes) -> Stored:
    api_version, kind, fields = unwrap_typed(value)
    metadata = fields.message(1)
    owners = map(Fields, metadata.items(13))
    return Stored(
        api_version,
        kind,
        namespace=metadata.text(3),
        name=metadata.text(1),
        uid=metadata.text(5),
        created_s=_time(metadata, 8),
        deleted_s=_began(_time(metadata, 9), metadata.number(10)),
        owners=tuple(Owner(it.text(5), it.text(1), it.text(3), it.text(4)) for it in owners),
        finalizers=tuple(str(each, errors="replace") for each in metadata.items(14)),
    )


def _from_json(found: _Object) -> Stored:
    metadata = found.metadata
    owners = metadata.owner_references or ()
    grace_s = metadata.deletion_grace_period_seconds or 0
    return Stored(
        found.api_version,
        found.kind,
        namespace=metadata.namespace,
        name=metadata.name,
        uid=metadata.uid,
        created_s=_seconds(metadata.creation_timestamp),
        deleted_s=_began(_seconds(metadata.deletion_timestamp), grace_s),
        owners=tuple(Owner(it.api_version, it.kind, it.name, it.uid) for it in owners),
        finalizers=tuple(metadata.finalizers or ()),
    )


def _began(deletion_s: int | None, grace_s: int) -> int | None:
    """A deletionTimestamp is the end of the grace period."""
    return None if deletion_s is None else max(0, deletion_s - max(0, grace_s))


def _time(fields: Fields, number: int) -> int | None:
    return min(fields.message(number).number(1), TIME_S_MAX) if fields.raw(number) else None


def _seconds(time: datetime | None) -> int | None:
    return None if time is None else int(min(max(0, time.timestamp()), TIME_S_MAX))
