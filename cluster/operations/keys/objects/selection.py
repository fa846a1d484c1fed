"""The keys of a namespace: its Namespace, and its objects of every resource."""

from __future__ import annotations

from collections.abc import Iterator

from conclave.cluster.kubernetes.layout import NAMESPACES, Layout
from conclave.cluster.operations.keys.sources import History, Snapshot
from conclave.node.machine.interval import prefix_end, prefix_range
from conclave.node.proto import kv_pb2


class Selection:
    """The keys of one namespace. The methods that read may raise as their source does."""

    def __init__(self, layout: Layout, namespace: str) -> None:
        self.layout, self.namespace = layout, namespace
        self.namespace_key = layout.key(NAMESPACES, namespace)
        self._segment = f"/{namespace}/".encode()

    def keys(
        self, source: History | Snapshot, revision: int, *, of_cluster: bool = False
    ) -> Iterator[kv_pb2.KeyValue]:
        """Yield them in order. `of_cluster` adds the objects of the other resources without
        namespaces, because some of those belong to this one."""
        if isinstance(source, Snapshot):
            yield from source.between(
                *prefix_range(self.layout.prefix),
                revision,
                lambda key: self.has(key) or (of_cluster and self._is_of_cluster(key)),
            )
            return
        for directory, first in directories(source, self.layout, revision):
            if self.namespace_key == directory + self.namespace.encode():
                yield from source.between(self.namespace_key, b"", revision)
            elif not self._is_of_cluster(first):
                found = source.between(*prefix_range(directory + self._segment[1:]), revision)
                yield from (each for each in found if self.has(each.key))
            elif of_cluster:
                yield from source.between(*prefix_range(directory), revision)

    def _is_of_cluster(self, key: bytes) -> bool:
        place = self.layout.place(key)
        return place is not None and not place.namespace and place.directory != NAMESPACES

    def has(self, key: bytes) -> bool:
        if self._segment not in key:
            return key == self.namespace_key
        place = self.layout.place(key)
        return place is not None and place.namespace == self.namespace


def directories(history: History, layout: Layout, revision: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield the beginning of the keys of each resource, and its first key, with one small read.

    A server counts all keys of a range, even for one result. So a range ends where the first letter
    changes.
    """
    prefix = start = layout.prefix
    ends = [*(prefix + bytes([letter]) for letter in b"cdefjmnpqrst"), prefix_end(prefix)]
    for end in ends:
        while start < end and (key := history.first_key(start, end, revision)):
            if directory := layout.directory_prefix(key):
                yield directory, key
            start = prefix_end(directory) if directory else key + b"\0"
        start = max(start, end)
