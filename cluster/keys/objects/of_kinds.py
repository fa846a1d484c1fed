"""Selects the objects of some kinds in all namespaces.

If the CustomResourceDefinition of a kind has been deleted, Kubernetes has deleted its objects, and
the garbage collector what those owned. So that definition and those dependents are selected too.
They are *companions*: each is written only if it is gone.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Final

from conclave.cluster.keys.objects.parent import (
    Parent,
    defines,
    directory_of_objects,
    has_namespaces,
    name_of,
)
from conclave.cluster.keys.objects.selection import Selection, directories, of_survivor
from conclave.cluster.keys.plan import Omission, Write
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History, Snapshot, Source
from conclave.cluster.kubernetes.definition import read_definition
from conclave.cluster.kubernetes.kinds import is_of_kind
from conclave.cluster.kubernetes.layout import (
    DEFAULT_PREFIX,
    DEFINITIONS,
    VOLUMES,
    Layout,
    Place,
    directory_defined_by,
    plural_of,
)
from conclave.cluster.kubernetes.stored import Owner, is_encrypted, read_stored
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import kv_pb2

GENERATED: Final = Omission("skipped", "its controller creates it again")
GENERATED_FOR: Final = {
    "controllerrevisions": ("DaemonSet", "StatefulSet"),
    "endpointslices": ("Service",),
    "replicasets": ("Deployment",),
}
"""By directory, the owners whose controllers would be faster than the restore."""
NEVER_WRITTEN: Final = ("events", "pods")
"""As dependents. They are most of a cluster's objects."""


class KindSelection(Selection):
    """The keys for `--kind` without a namespace, narrowed by the request's name."""

    def __init__(self, history: History, request: Request) -> None:
        super().__init__(history, request)
        self._kinds_in = cache(self._find_kinds)
        self._defined = defaultdict[str, set[str]](set)
        """By directory, the request's kinds that name its definition."""
        self._lost: dict[str, str] = {}
        """The directories of the deleted definitions, each with the name of the selected object;
        "" = all."""
        self._directory_of: dict[tuple[str, str], str] = {}
        """The same directories, by group and kind."""
        self._companions: set[bytes] = set()
        self._unknown: set[bytes] = set()
        """The companions that are encrypted, so that their owners are unknown."""

    def check_present(self) -> None:
        layout = self._layout
        if layout != Layout.at(DEFAULT_PREFIX) and not has_namespaces(self._history, layout):
            raise BadRequest(
                f"{self._request.etcd_prefix} has no Namespaces, so kube-apiserver does not use it",
                hint=Hint("check it; or ", self._request.for_key(layout.prefix, prefix=True)),
            )
        for each in self._definitions(Source(self._history, 0)):
            objects = prefix_range(self._layout.key(directory_of_objects(each), ""))
            self._parent_of(each).check_present(each.value, self._history.between(*objects))

    def wanted(self, source: Source) -> Iterator[kv_pb2.KeyValue]:
        """`present` needs the companions, so they are found before the first key is read."""
        definitions = [*self._definitions(source)]
        for each in definitions:
            self._note_definition(each, source.revision)
        if self._lost:
            self._unknown = self._find_dependents(source)
            self._companions |= self._unknown
        if definitions and self._request.until and self._request.delete_extras:
            # An undo also deletes the dependents that its restore has created.
            for each in definitions:
                self._follow(each)
            self._find_dependents(Source(self._history, self._request.until))
        return self._wanted(source)

    def present(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        return (e for e in self._keys(Source(self._history, revision)) if self._has(e.key))

    def omission(self, write: Write, present: kv_pb2.KeyValue | None) -> Omission | None:
        place = self.place(write.key)
        if write.key not in self._companions or self._is_chosen(place) or write.value is None:
            return None
        wanted, now = read_stored(write.value), read_stored(present.value) if present else None
        if present and not (wanted and now and wanted.uid != now.uid):
            return of_survivor(write.value, present.value)
        if write.key in self._unknown:
            reason = "it is gone and encrypted, so it is unknown whether a restored object owned it"
            return Omission("refused", reason, self._request.for_key(write.key))
        kinds = GENERATED_FOR.get(place.directory, ())
        return GENERATED if wanted and any(e.kind in kinds for e in wanted.owners) else None

    # The definitions.

    def _definitions(self, source: Source) -> Iterator[kv_pb2.KeyValue]:
        """Yield those that the request names, as a kind or as an object."""
        for each in source.between(*prefix_range(self._layout.key(DEFINITIONS, ""))):
            kinds = {kind for kind in self._request.kinds if defines(each, kind)}
            if kinds:
                self._defined[directory_of_objects(each)] |= kinds
            if kinds or self._is_chosen(self.place(each.key)):
                yield each

    def _note_definition(self, then: kv_pb2.KeyValue, revision: int) -> None:
        """A key that was created again, also by a restore, shows a deletion too."""
        now, parent = self._history.get(then.key), self._parent_of(then)
        if now and now.create_revision == then.create_revision:
            return
        parent.check_source(then.value, self._request, revision)
        self.parents.append(parent)
        self.missing += [] if now else [parent]
        self._companions.add(then.key)
        self._follow(then)

    def _follow(self, then: kv_pb2.KeyValue) -> None:
        """Select the objects of a definition, and later their dependents."""
        directory = directory_of_objects(then)
        self._lost[directory] = "" if self._is_chosen(self.place(then.key)) else self._request.name
        if definition := read_definition(then.value):
            self._directory_of[directory.partition("/")[0], definition.kind] = directory

    def _parent_of(self, definition: kv_pb2.KeyValue) -> Parent:
        return Parent.definition(self._layout, name_of(definition))

    # Their dependents.

    def _find_dependents(self, source: Source) -> set[bytes]:
        """Add them to the companions, and return the encrypted objects that may be further ones.

        An object may be in any resource, so this reads most of the source.
        """
        reached: list[tuple[bytes, str]] = []
        owned = defaultdict[str, list[tuple[bytes, str]]](list)
        encrypted = defaultdict[str, list[bytes]](list)
        namespaces = set[str]()
        for each in self._scan(source, lambda directory: directory not in NEVER_WRITTEN):
            place = self.place(each.key)
            if self._is_lost(place.directory, place.name):
                namespaces.add(place.namespace)
            elif is_encrypted(each.value):
                encrypted[place.namespace].append(each.key)
            elif (stored := read_stored(each.value)) and stored.owners:
                if any(map(self._is_lost_owner, stored.owners)):
                    reached.append((each.key, stored.uid))
                for owner in stored.owners:
                    owned[owner.uid].append((each.key, stored.uid))
        while reached:
            key, uid = reached.pop()
            self._companions.add(key)
            reached += owned.pop(uid, ())
        # An owner without a namespace may own objects in any.
        searched = encrypted if "" in namespaces else namespaces
        return {key for namespace in searched for key in encrypted.get(namespace, ())}

    def _is_lost(self, directory: str, name: str) -> bool:
        return self._lost.get(directory) in ("", name)

    def _is_lost_owner(self, owner: Owner) -> bool:
        """This compares names, because the UID of an encrypted owner is unknown."""
        if owner.kind == "CustomResourceDefinition":
            return directory_defined_by(owner.name) in self._lost
        usual = f"{owner.group}/{plural_of(owner.kind)}"
        return self._is_lost(self._directory_of.get((owner.group, owner.kind), usual), owner.name)

    # The keys.

    def _wanted(self, source: Source) -> Iterator[kv_pb2.KeyValue]:
        found, has_name = {kind for each in self._defined.values() for kind in each}, False
        for each in self._keys(source):
            place = self.place(each.key)
            found |= self._kinds_in(place.directory)
            has_name = has_name or self._is_chosen(place)
            if self._has(each.key):
                yield each
            elif place.directory == VOLUMES:
                self._note_volume(each)
        request, state = self._request, self._request.state_text(source.revision)
        if request.delete_extras:
            return
        for kind in request.kinds:
            if kind not in found:
                hint = "check the kind and --etcd-prefix, or choose another time"
                raise BadRequest(f"no object of the kind {kind} exists at {state}", hint=hint)
        if request.name and not has_name:
            hint = "check the name, or choose another time"
            raise BadRequest(f"no such object exists at {state}", hint=hint)

    def _keys(self, source: Source) -> Iterator[kv_pb2.KeyValue]:
        """Yield all keys of the resources that have a selected one, and the PersistentVolumes."""
        others = {VOLUMES, *self._lost, *(self.place(key).directory for key in self._companions)}
        others |= self._defined.keys()

        return self._scan(source, lambda each: each in others or bool(self._kinds_in(each)))

    def _scan(self, source: Source, is_needed: Callable[[str], bool]) -> Iterator[kv_pb2.KeyValue]:
        """Yield the objects in some directories."""

        def has(layout: Layout, key: bytes) -> bool:
            place = layout.place(key)
            return place is not None and is_needed(place.directory)

        for layout in self._layout.all:
            if isinstance(source.keys, Snapshot):
                only = partial(has, layout)
                yield from source.keys.between(*prefix_range(layout.prefix), source.revision, only)
                continue
            for directory, first in directories(self._history, layout, source.revision):
                if has(layout, first):
                    found = source.between(*prefix_range(directory))
                    yield from (each for each in found if layout.place(each.key))

    def _find_kinds(self, directory: str) -> set[str]:
        place = Place(directory, "", "")
        return {kind for kind in self._request.kinds if is_of_kind(place, None, [kind])}

    def _is_chosen(self, place: Place) -> bool:
        """Whether the user has named an object."""
        is_of_a_kind = place.directory in self._defined or self._kinds_in(place.directory)
        return bool(is_of_a_kind) and self._request.name in ("", place.name)

    def _has(self, key: bytes) -> bool:
        place = self.place(key)
        is_named = self._is_chosen(place) or self._is_lost(place.directory, place.name)
        return is_named or key in self._companions

    def _has_claim(self, key: bytes) -> bool:
        return self._layout.place(key) is not None and self._has(key)
