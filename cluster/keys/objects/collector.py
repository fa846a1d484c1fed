"""Finds the restored objects that the garbage collector may delete although an owner exists.

The collector remembers the UIDs of the last 500 deleted owners until its process exits, and a
restore brings those UIDs back. That does no harm until the collector examines an object of such an
owner. It does so when another owner of that object is deleted, and then deletes the object too.

Source: kubernetes pkg/controller/garbagecollector (absentOwnerCache, isDangling).
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from conclave.cluster.keys.objects.owners import Owners
from conclave.cluster.kubernetes.layout import Layout
from conclave.cluster.kubernetes.stored import Owner, Stored

RESTART: Final = (
    "restart the process kube-controller-manager on each control-plane node (the deletion of a "
    "static Pod does not do that)"
)


class Collector:
    """Note each write of a plan, and then ask. `omitted` are the keys that are not written."""

    def __init__(self, owners: Owners, source_revision: int) -> None:
        self._owners, self._source_revision = owners, source_revision
        self._revived: dict[str, bytes] = {}
        """The keys of the objects that the plan brings back, by their UIDs."""
        self._encrypted: set[bytes] = set()
        """The same for objects whose UID and owners are unknown."""
        self._owner_uids: set[str] = set()
        self._shared: dict[bytes, tuple[Layout, Stored]] = {}
        """Objects with several owners."""

    def note_return(self, key: bytes, stored: Stored | None) -> None:
        """An object that the cluster does not have. `stored`: None = it is encrypted."""
        if stored:
            self._revived[stored.uid] = key
        else:
            self._encrypted.add(key)

    def note_owners(self, key: bytes, layout: Layout, stored: Stored) -> None:
        """An object that gets these owners."""
        self._owner_uids.update(each.uid for each in stored.owners)
        if len(stored.owners) > 1:
            self._shared[key] = layout, stored

    def is_shared(self, key: bytes) -> bool:
        return key in self._shared

    def revives_owners(self, omitted: Container[bytes]) -> bool:
        """Whether the plan may bring back an owner."""
        owners = (self._revived[uid] for uid in self._owner_uids & self._revived.keys())
        return any(key not in omitted for key in (*owners, *self._encrypted))

    def endangered(self, omitted: Container[bytes]) -> list[bytes]:
        """The objects that the collector would take for orphans. May raise ClientError."""
        return [
            key
            for key, (layout, stored) in self._shared.items()
            if key not in omitted and self._is_endangered(layout, stored, omitted)
        ]

    def _is_endangered(self, layout: Layout, stored: Stored, omitted: Container[bytes]) -> bool:
        def is_revived(owner: Owner) -> bool:
            if key := self._revived.get(owner.uid):
                return key not in omitted
            key = self._owners.key_of(owner, layout, stored.namespace) if self._encrypted else None
            return key is not None and key in self._encrypted and key not in omitted

        if any(map(is_revived, stored.owners)):
            return True
        # An owner whose key is younger than the source has come back with an earlier restore.
        found = (self._owners.created_at(e, layout, stored.namespace) for e in stored.owners)
        revisions = [each for each in found if each is not None]
        return len(revisions) > 1 and max(revisions) > self._source_revision
