"""Finds the objects of a plan that the garbage collector would delete at once.

It deletes an object if it takes all its owners for missing. That includes restored owners that it
remembers as deleted (see `collector`), but only if it examines the object. It does so if:

- Another owner of the object may really be missing.
- The reference names another API version than the one in which it watches the owner.
- It does not watch a kind yet, as after the return of a definition. It then sees dependents before
  their owner, and examines that owner. If the owner has no namespace, it examines them too.

Source: kubernetes pkg/controller/garbagecollector (addDependentToOwners).
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from functools import cache
from typing import Final

from conclave.cluster.keys.objects import order
from conclave.cluster.keys.objects.collector import RESTART
from conclave.cluster.keys.objects.definitions import Definitions
from conclave.cluster.keys.objects.owners import Owners
from conclave.cluster.keys.objects.planned import Planned
from conclave.cluster.keys.plan import Omission
from conclave.cluster.kubernetes.layout import Layout
from conclave.cluster.kubernetes.stored import Owner

WITHOUT_OWNER: Final = Omission("skipped", "its owner is not restored")
REMEMBERED: Final = Omission(
    "refused",
    "the garbage collector may remember its owner as deleted, and would delete it",
    RESTART,
)


class Orphans:
    """`omitted` has the keys that are not written. All methods may raise ClientError."""

    def __init__(
        self,
        objects: Mapping[bytes, Planned],
        omitted: Container[bytes],
        owners: Owners,
        definitions: Definitions,
        layout: Layout,
    ) -> None:
        self._definition = cache(lambda directory: definitions.after(layout, directory, omitted))
        self._objects, self._omitted, self._owners, self._layout = objects, omitted, owners, layout
        self._by_uid = {each.uid: key for key, each in objects.items() if each.uid}
        self._key_of = cache(self._find_key)
        self.owner_keys = {
            key: [found for e in each.owners if (found := self._key_of(e, each.namespace))]
            for key, each in objects.items()
            if each.owners and key not in omitted
        }
        """For each object that has owners, those among `objects`."""

    def continues_a_restore(self, source_revision: int) -> bool:
        """Whether an earlier command has brought back an owner, and has asked for any restart."""
        return any(
            (self._owners.created_at(owner, self._layout, each.namespace) or 0) > source_revision
            for each in map(self._objects.__getitem__, self.owner_keys)
            for owner in each.owners
            if not self._key_of(owner, each.namespace)
        )

    def omissions(
        self, *, has_collector: bool, has_new_kinds: bool
    ) -> Iterator[tuple[bytes, Omission]]:
        """Owners come first, and `omitted` has to include each yielded key."""
        owning = {key for keys in self.owner_keys.values() for key in keys}
        levels = order.levels_of(dict.fromkeys(self.owner_keys, 0), self.owner_keys)
        for key in sorted(self.owner_keys, key=levels.__getitem__):
            found = self._objects[key]
            if all(self._is_missing(owner, found.namespace) for owner in found.owners):
                yield key, self._of_orphan(key)
            elif has_collector and (revived := self._revived_owners(key)):
                is_unseen = key in owning or not all(each.namespace for each in revived)
                is_doubted = any(self._is_doubtful(e, found.namespace) for e in found.owners)
                if is_doubted or (has_new_kinds and is_unseen):
                    yield key, REMEMBERED

    def _find_key(self, owner: Owner, namespace: str) -> bytes | None:
        """None = the plan does not have it."""
        if owner.uid in self._by_uid:
            return self._by_uid[owner.uid]
        key = self._owners.key_of(owner, self._layout, namespace)
        found = self._objects.get(key or b"")
        return key if found and not found.uid and found.outcome != "deleted" else None

    def _is_missing(self, owner: Owner, namespace: str) -> bool:
        if (key := self._key_of(owner, namespace)) and key not in self._omitted:
            return False
        is_gone = key is not None and self._objects[key].outcome == "created"
        return is_gone or self._owners.created_at(owner, self._layout, namespace) is None

    def _revived_owners(self, key: bytes) -> list[Planned]:
        written = (self._objects[e] for e in self.owner_keys[key] if e not in self._omitted)
        return [each for each in written if each.outcome == "created"]

    def _is_doubtful(self, owner: Owner, namespace: str) -> bool:
        """Whether this reference makes the garbage collector examine its object."""
        key = self._key_of(owner, namespace)
        if key is None or key in self._omitted:
            return not self._owners.created_at(owner, self._layout, namespace)
        directory = self._objects[key].directory
        definition = self._definition(directory) if "." in directory else None
        return definition is not None and definition.preferred != owner.version

    def _of_orphan(self, key: bytes) -> Omission:
        found = self._objects[key]
        if self.owner_keys[key] or found.directory == "pods":
            return WITHOUT_OWNER
        return Omission(
            "refused",
            f"its owner {found.owners[0].kind} {found.owners[0].name} does not exist, so the "
            "garbage collector would delete it",
            "restore its owner first",
        )
