"""A digest of the keys in a snapshot, by which two states are compared."""

from __future__ import annotations

from typing import NamedTuple

from conclave.node.machine.versions import PLACE_BYTES, decoding
from conclave.node.proto import kv, kv_pb2
from conclave.node.storage.snapshot_file import SnapshotFile


class Contents(NamedTuple):
    """The keys of one revision. Two of them can be compared only within one process."""

    keys: int
    digest: int


def contents_of(snapshot: SnapshotFile) -> Contents:
    """The keys at a snapshot's revision. Raises `ConfigError`."""
    live, decode = dict[int, int](), kv.KeyValue.FromString
    with snapshot.decoding(), decoding():
        for place, stored in snapshot.versions():
            version = decode(stored)
            if len(place) == PLACE_BYTES and version.key:
                live[hash(version.key)] = digest_of(version)
            else:
                live.pop(hash(version.key), None)
    return Contents(len(live), sum(live.values()))


def digest_of(version: kv_pb2.KeyValue) -> int:
    """The part of one key in `Contents.digest`."""
    return hash(version.SerializeToString())
