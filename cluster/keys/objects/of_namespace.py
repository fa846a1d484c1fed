"""Selects the keys of a namespace: its Namespace, and its objects of every resource.

An aggregated API server may keep objects of the namespace in the same etcd, under a prefix of its
own. Those are selected too, so that none is left out silently. Only OpenShift's are written,
because any other prefix may belong to something else.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from conclave.cluster.keys.objects.parent import Parent
from conclave.cluster.keys.objects.selection import Selection, directories
from conclave.cluster.keys.plan import Omission, Write
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History, Snapshot, Source, if_permitted
from conclave.cluster.kubernetes.kinds import is_of_kind, kind_at
from conclave.cluster.kubernetes.layout import NAMESPACES, VOLUMES, Place
from conclave.cluster.kubernetes.stored import Stored, is_encrypted, read_stored
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint
from conclave.node.machine.interval import prefix_end, prefix_range
from conclave.node.proto import kv_pb2
from conclave.wording import listed


class NamespaceSelection(Selection):
    """The keys for `--namespace`, narrowed by the request's kinds and name."""

    def __init__(self, history: History, request: Request) -> None:
        super().__init__(history, request)
        self._parent = Parent.namespace(self._layout, request.namespace)
        self.parents = [self._parent]
        self._segment = f"/{request.namespace}/".encode()
        self._twin_end = f"/{NAMESPACES}/{request.namespace}".encode()
        self._other_clusters: set[bytes] = set()
        """The other prefixes that have a Namespace of this name."""
        self._other_kinds: set[str] = set()

    def check_present(self) -> None:
        found = self._history.get(self._parent.key)
        self.missing = [] if found else [self._parent]
        if found:
            self._parent.check_present(found.value, self._keys(Source(self._history, 0)))

    def wanted(self, source: Source) -> Iterator[kv_pb2.KeyValue]:
        own, matches, volumes = None, 0, self._layout.key(VOLUMES, "")
        for each in self._keys(source, of_cluster=True):
            if each.key == self._parent.key:
                own = each.value
            elif each.key.startswith(volumes):
                self._note_volume(each)
                continue
            elif self._is_of_cluster(each.key):
                self._note_dependent(each)
                continue
            if self._is_chosen(each):
                matches += each.key != self._parent.key
                yield each
        self._check_source(own, matches, source.revision)

    def present(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """New Events would only fill the list of extras."""
        events, found = self._layout.key("events", ""), self._keys(Source(self._history, revision))
        return (e for e in found if not e.key.startswith(events) and self._is_chosen(e))

    def omission(self, write: Write, present: kv_pb2.KeyValue | None) -> Omission | None:
        if self._layout.place(write.key) or self._layout.all[-1].place(write.key):
            return None
        directory = write.key[: write.key.rindex(b"/") + 1]
        return Omission(
            "refused",
            "it is under another prefix, so it may belong to another program",
            self._request.for_key(directory, prefix=True, delete_extras=write.value is None),
        )

    # The choice by kind and name.

    def _is_chosen(self, pair: kv_pb2.KeyValue) -> bool:
        if not (self._request.kinds or self._request.key):
            return True
        if pair.key == self._parent.key and self.missing:
            return True
        place, stored = self.place(pair.key), read_stored(pair.value)
        self._other_kinds.add(kind_at(place, stored))
        return self._fits(place, stored)

    def _fits(self, place: Place, stored: Stored | None = None) -> bool:
        kinds, name = self._request.kinds, self._request.name
        return name in ("", place.name) and (not kinds or is_of_kind(place, stored, kinds))

    def _has_claim(self, key: bytes) -> bool:
        return self._has(key) and self._fits(self.place(key))

    def _note_dependent(self, pair: kv_pb2.KeyValue) -> None:
        name = self._parent.name
        stored = read_stored(pair.value) if name.encode() in pair.value else None
        is_owned = stored and ("Namespace", name) in ((e.kind, e.name) for e in stored.owners)
        if stored and is_owned and self._fits(self.place(pair.key)):
            self.dependents[pair.key] = stored, pair.value

    def _check_source(self, own: bytes | None, matches: int, revision: int) -> None:
        request, parent = self._request, self._parent
        state = request.state_text(revision)
        if own is None:
            hint = Hint("check the name and --etcd-prefix; or ", request.before_deletion())
            raise BadRequest(f"{parent} does not exist at {state}", hint=hint)
        parent.check_source(own, request, revision)
        is_narrow = request.kinds or request.key
        is_itself = is_narrow and self._fits(self.place(parent.key), read_stored(own))
        if is_narrow and not (matches or is_itself or request.delete_extras):
            kinds = listed(sorted(self._other_kinds))
            hint = Hint(f"check the kind and the name. It has {kinds or 'no objects'}")
            raise BadRequest(f"{parent} has no such object at {state}", hint=hint)

    # All keys of the namespace.

    def _keys(self, source: Source, *, of_cluster: bool = False) -> Iterator[kv_pb2.KeyValue]:
        """Yield them in order. `of_cluster` adds the objects of the other resources without
        namespaces, because some of those belong to this one."""
        if isinstance(source.keys, Snapshot):
            yield from self._own_among(
                source.keys.between(
                    *prefix_range(b""),
                    source.revision,
                    lambda key: self._may_have(key) or (of_cluster and self._is_of_cluster(key)),
                )
            )
            return
        yield from self._search(b"\0", self._layout.prefix, source.revision)
        for directory, first in directories(self._history, self._layout, source.revision):
            if self._parent.key == directory + self._parent.name.encode():
                yield from source.between(self._parent.key, b"")
            elif self._layout.place(first) is None:
                yield from self._search(*prefix_range(directory), source.revision)
            elif not self._is_of_cluster(first):
                found = source.between(*prefix_range(directory + self._segment[1:]))
                yield from (each for each in found if self._has(each.key))
            elif of_cluster:
                yield from self._own_among(source.between(*prefix_range(directory)))
        yield from self._search(prefix_end(self._layout.prefix), b"\0", source.revision)

    def _search(self, key: bytes, range_end: bytes, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """For a range of an unknown layout. It reads all keys, but few values."""
        with if_permitted("the keys outside the API server's prefix", self.warnings):
            names = filter(self._may_have, self._history.names(key, range_end, revision))
            starts = {each[: each.rindex(b"/") + 1]: None for each in names}
            for start in starts:
                found = self._history.between(*prefix_range(start), revision)
                yield from self._own_among(e for e in found if b"/" not in e.key[len(start) :])

    def _may_have(self, key: bytes) -> bool:
        """Whether a key looks like one of the namespace. It notes the keys of other clusters."""
        if key.endswith(self._twin_end) and key != self._parent.key:
            self._other_clusters.add(key[: 1 - len(self._twin_end)])
        return key == self._parent.key or key[: key.rfind(b"/") + 1].endswith(self._segment)

    def _own_among(self, found: Iterable[kv_pb2.KeyValue]) -> Iterator[kv_pb2.KeyValue]:
        for each in found:
            if self._layout.place(each.key):
                is_own = self._has(each.key) or self._is_of_cluster(each.key)
            else:
                is_own = self._is_own_elsewhere(each)
            if is_own:
                yield each

    def _is_own_elsewhere(self, pair: kv_pb2.KeyValue) -> bool:
        if not self._place_elsewhere(pair.key) or pair.key.startswith((*self._other_clusters,)):
            return False
        stored = read_stored(pair.value)
        return stored.namespace == self._parent.name if stored else is_encrypted(pair.value)

    def _is_of_cluster(self, key: bytes) -> bool:
        place = self._layout.place(key)
        return place is not None and not place.namespace and place.directory != NAMESPACES

    def _has(self, key: bytes) -> bool:
        if self._segment not in key:
            return key == self._parent.key
        place = self._layout.place(key)
        return place is not None and place.namespace == self._parent.name
