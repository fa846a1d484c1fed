"""The keys that a restore with `--namespace` or `--kind` compares."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Final

from conclave.cluster.keys.objects import volumes
from conclave.cluster.keys.objects.fields import is_disowned
from conclave.cluster.keys.objects.parent import Parent
from conclave.cluster.keys.plan import Omission, Write
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History, Source
from conclave.cluster.kubernetes.layout import CLAIMS, Layout, Place
from conclave.cluster.kubernetes.stored import Stored, is_encrypted, read_stored
from conclave.node.machine.interval import prefix_end
from conclave.node.proto import kv_pb2

STAYS: Final = Omission("skipped", "it exists, and stays as it is")


class Selection(ABC):
    """Call `check_present`, `wanted` and `present` in this order. All may raise ClusterError.

    The attributes are complete when the keys of `wanted` have been read.
    """

    def __init__(self, history: History, request: Request) -> None:
        self._history, self._request, self._layout = history, request, request.layout
        self.warnings: list[str] = []
        self.parents: list[Parent] = []
        self.missing: list[Parent] = []
        """The parents that the cluster lacks."""
        self.volumes: dict[bytes, tuple[volumes.Binding, bytes]] = {}
        """The PersistentVolumes of the selected claims in the source."""
        self.has_encrypted_volumes = False
        self.dependents: dict[bytes, tuple[Stored, bytes]] = {}
        """The objects of the cluster that a selected Namespace owns in the source."""

    @abstractmethod
    def check_present(self) -> None:
        """Raise `Conflict` if Kubernetes is deleting a parent, and would delete its objects."""

    @abstractmethod
    def wanted(self, source: Source) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys of the source in their order, and then check that it has the request's."""

    @abstractmethod
    def present(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys of the cluster in their order; 0 = as they are now."""

    @abstractmethod
    def omission(self, write: Write, present: kv_pb2.KeyValue | None) -> Omission | None:
        """Why a difference in a selected key is only reported; None = it is written."""

    @abstractmethod
    def _has_claim(self, key: bytes) -> bool:
        """Whether the claim at a key is selected."""

    def place(self, key: bytes) -> Place:
        """That of a selected key."""
        place = self._layout.place(key) or self._place_elsewhere(key)
        assert place is not None
        return place

    def _place_elsewhere(self, key: bytes) -> Place | None:
        layouts = (*self._layout.all[1:], Layout.around(key, is_namespaced=True))
        return next((place for each in layouts if (place := each.place(key))), None)

    def _note_volume(self, pair: kv_pb2.KeyValue) -> None:
        self.has_encrypted_volumes |= is_encrypted(pair.value)
        if self._request.namespace.encode() not in pair.value:  # cheaper than its decoding
            return
        bound = volumes.binding_of(pair.value)
        if bound and self._has_claim(self._layout.key(CLAIMS, bound.namespace, bound.name)):
            self.volumes[pair.key] = bound, pair.value


def of_survivor(wanted: bytes, present: bytes) -> Omission | None:
    """For a dependent that has survived the deletion of its owner; None = it is written.

    If another owner has kept it, the garbage collector has removed its reference to the deleted
    one. Without that reference, it would be deleted with the other owner.
    """
    then, now = read_stored(wanted), read_stored(present)
    if not (then and now and now.owners and {*now.owners} < {*then.owners}):
        return STAYS
    if is_disowned(wanted, present):
        return None
    owner = next(each for each in then.owners if each not in now.owners)
    return Omission(
        "refused",
        f"it has lost its owner {owner.kind} {owner.name}, and has other changes since",
        f"add that owner to its ownerReferences with kubectl edit; the UID is {owner.uid}",
    )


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
