"""The keys of a namespace: its Namespace, its objects of every resource, and the cluster's
PersistentVolumes, among which are those of its claims."""

from __future__ import annotations

from collections.abc import Iterator

from conclave.cluster.kubernetes.layout import (
    NAMESPACES,
    VOLUMES,
    Layout,
)
from conclave.cluster.operations.keys.sources import History, Snapshot
from conclave.node.machine.interval import prefix_end, prefix_range
from conclave.node.proto import kv_pb2


class Selection:
    """The keys of one namespace. The methods that read may raise as their source does."""

    def __init__(self, layout: Layout, namespace: str) -> None:
        self.layout, self.namespace = layout, namespace
        self.namespace_key = layout.key(NAMESPACES, namespace)
        self.volumes_prefix = layout.key(VOLUMES, "")
        self._segment = f"/{namespace}/".encode()

    def keys(
        self, source: History | Snapshot, revision: int, *, volumes: bool = False
    ) -> Iterator[kv_pb2.KeyValue]:
        """Yield them in order. `volumes` adds all PersistentVolumes."""
        if isinstance(source, Snapshot):
            yield from source.between(
                *prefix_range(self.layout.prefix),
                revision,
                lambda key: self._has(key) or (volumes and key.startswith(self.volumes_prefix)),
            )
            return
        for directory in directories(source, self.layout, revision):
            if self.namespace_key == directory + self.namespace.encode():
                yield from source.between(self.namespace_key, b"", revision)
            elif directory != self.volumes_prefix:
                found = source.between(*prefix_range(directory + self._segment[1:]), revision)
                yield from (each for each in found if self._has(each.key))
            elif volumes:
                yield from source.between(*prefix_range(directory), revision)

    def _has(self, key: bytes) -> bool:
        if self._segment not in key:
            return key == self.namespace_key
        place = self.layout.place(key)
        return place is not None and place.namespace == self.namespace


def directories(history: History, layout: Layout, revision: int) -> Iterator[bytes]:
    """Yield the beginning of the keys of each resource, with one small read for each.

    A server counts all keys of a range, even for one result. So a range ends where the first letter
    changes.
    """
    prefix = start = layout.prefix
    ends = [*(prefix + bytes([letter]) for letter in b"cdefjmnpqrst"), prefix_end(prefix)]
    for end in ends:
        while start < end and (key := history.first_key(start, end, revision)):
            if directory := layout.directory_prefix(key):
                yield directory
            start = prefix_end(directory) if directory else key + b"\0"
        start = max(start, end)
