"""Reviews the plan for a namespace: what is left out, what comes with it, and in which order."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from datetime import datetime
from functools import cache
from sys import intern
from typing import Final

import msgspec

from conclave.cluster.kubernetes.document import document_of, field_at
from conclave.cluster.kubernetes.kinds import is_of_kind, kind_at
from conclave.cluster.kubernetes.layout import CLAIMS, NAMESPACES, VOLUMES, Place
from conclave.cluster.kubernetes.stored import Owner, Stored, is_encrypted, read_stored
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.restored_keys import KeyOutcome, KindCount
from conclave.cluster.operations.keys.objects import order, volumes
from conclave.cluster.operations.keys.objects.owners import Owners, account_of
from conclave.cluster.operations.keys.objects.review import NAMED_MAX, Review, wait_for_namespace
from conclave.cluster.operations.keys.objects.selection import Selection
from conclave.cluster.operations.keys.objects.services import NODE_PORTS, with_ports
from conclave.cluster.operations.keys.plan import Omission, Write
from conclave.cluster.operations.keys.request import Request
from conclave.cluster.operations.keys.sources import History, Snapshot
from conclave.cluster.operations.keys.writer import ENVELOPE_BYTES, Limits
from conclave.node.proto import kv_pb2
from conclave.wording import counted, listed

EVENT: Final = Omission("skipped", "Events are not restored")
EXPIRED: Final = Omission("skipped", "the Lease has expired")
ENDING_POD: Final = Omission("skipped", "the Pod was being deleted")
OWNED_POD: Final = Omission("skipped", "in an existing namespace, controllers create their Pods")
CREATED_AGAIN: Final = Omission("skipped", "it was created again, and stays")
WITHOUT_OWNER: Final = Omission("skipped", "its owner is not restored")
ALLOCATION: Final = "RangeAllocation"
AUTOMATIC: Final = {("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt")}
AUTOMATIC_DIRECTORIES: Final = frozenset({NAMESPACES, "leases", "pods", "services/endpoints"})
"""Whose objects Kubernetes or a program creates again under the same name, without a loss."""
TRANSIENT: Final = AUTOMATIC_DIRECTORIES | {"endpointslices", "jobs", "replicasets"}
"""Kubernetes deletes these by itself. If they are encrypted, their owners are unknown."""


class _Object(msgspec.Struct, gc=False):
    """The facts about one write. A namespace may have 100,000."""

    directory: str
    kind: str
    outcome: KeyOutcome
    size: int
    uid: str = ""
    """"" = it is encrypted, or is deleted."""
    owners: tuple[Owner, ...] = ()


class NamespaceReview(Review):
    """The plan has to compare `wanted` with `present`. The methods may raise ClusterError."""

    def __init__(self, history: History, request: Request) -> None:
        super().__init__(history, request)
        self._layout, self._name = request.layout, request.namespace
        self._selection = Selection(self._layout, self._name)
        self._owners = Owners(history, self._layout, self._name)
        self._objects: dict[bytes, _Object] = {}
        self._owner_keys: dict[bytes, list[bytes]] = {}
        """For each object, its owners among `_objects`."""
        self._shared = cache(lambda owners: owners)
        self._volumes: dict[bytes, tuple[volumes.Binding, bytes]] = {}
        """Those of the source that belong to the namespace."""
        self._dependents: dict[bytes, tuple[Stored, bytes]] = {}
        """The other objects of the cluster that the Namespace owns in the source."""
        self._accounts: dict[bytes, tuple[str, str]] = {}
        """For the Secret of a token, the name and the UID of its ServiceAccount."""
        self._source_namespace: bytes | None = None
        self._other_kinds: set[str] = set()
        self._matches = 0
        self.exists = False
        """Whether the namespace exists before the restore."""
        self.additions: list[Write] = []
        """Writes outside the namespace."""
        self.notes: list[str] = []

    # The keys.

    def check_present(self) -> None:
        """Raise `Conflict` if the namespace controller would delete what the restore writes."""
        found = self._history.get(self._selection.namespace_key)
        self.exists = found is not None
        if not (found and (stored := read_stored(found.value)) and stored.deleted_s is not None):
            return
        data = {}
        if blocking := self._blocking():
            data["cause"] = f"it waits for {blocking}. If that lasts, see their controllers"
        raise Conflict(
            f"namespace {self._name} is still being deleted, so Kubernetes would delete it again",
            hint=f"{wait_for_namespace(self._name)}, then run the command again",
            data=data,
        )

    def _blocking(self) -> str:
        found = self._selection.keys(self._history, 0)
        held = (it for each in found if (it := read_stored(each.value)) and it.finalizers)
        texts = (f"{it.kind} {it.name} ({', '.join(it.finalizers)})" for it in held)
        return listed([text for text, _ in zip(texts, range(NAMED_MAX), strict=False)])

    def wanted(self, source: History | Snapshot, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys of the source, and then check that it has the namespace."""
        selection = self._selection
        for each in selection.keys(source, revision, of_cluster=True):
            if not selection.has(each.key):
                is_volume = each.key.startswith(self._layout.key(VOLUMES, ""))
                (self._note_volume if is_volume else self._note_dependent)(each)
                continue
            if each.key == selection.namespace_key:
                self._source_namespace = each.value
            if self._is_chosen(each):
                self._matches += each.key != selection.namespace_key
                yield each
        self._check_source(revision)

    def present(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys of the cluster. New Events would only fill the list of extras."""
        events = self._layout.key("events", "")
        found = self._selection.keys(self._history, revision)
        return (e for e in found if not e.key.startswith(events) and self._is_chosen(e))

    def _is_chosen(self, pair: kv_pb2.KeyValue) -> bool:
        if not (self._request.kinds or self._request.key):
            return True
        if pair.key == self._selection.namespace_key and not self.exists:
            return True
        place, stored = self._place(pair.key), read_stored(pair.value)
        self._other_kinds.add(kind_at(place, stored))
        return self._fits(place, stored)

    def _fits(self, place: Place, stored: Stored | None = None) -> bool:
        kinds, name = self._request.kinds, self._request.key.decode(errors="surrogateescape")
        return name in ("", place.name) and (not kinds or is_of_kind(place, stored, kinds))

    def _note_volume(self, pair: kv_pb2.KeyValue) -> None:
        if is_encrypted(pair.value):
            self._warn("PersistentVolumes are encrypted, so those of the claims were not found")
        bound = volumes.binding_of(pair.value) if self._name.encode() in pair.value else None
        if bound and bound.namespace == self._name and self._fits(Place(CLAIMS, "", bound.name)):
            self._volumes[pair.key] = bound, pair.value

    def _note_dependent(self, pair: kv_pb2.KeyValue) -> None:
        stored = read_stored(pair.value) if self._name.encode() in pair.value else None
        is_owned = stored and ("Namespace", self._name) in ((e.kind, e.name) for e in stored.owners)
        if stored and is_owned and (place := self._layout.place(pair.key)) and self._fits(place):
            self._dependents[pair.key] = stored, pair.value

    def _check_source(self, revision: int) -> None:
        request, name = self._request, self._name
        state = f"revision {revision}" + (f" of {request.snapshot}" if request.snapshot else "")
        before = f"{request.command(revision=0, until=0)}  # from before its deletion"
        if self._source_namespace is None:
            hint = f"check the name and --etcd-prefix; or {before}"
            raise BadRequest(f"namespace {name} does not exist at {state}", hint=hint)
        stored = read_stored(self._source_namespace)
        if stored and stored.deleted_s is not None:
            raise Conflict(
                f"namespace {name} was already being deleted at {state}",
                hint=before,
                data={"cause": "it was Terminating, so Kubernetes would delete it again"},
            )
        is_narrow = request.kinds or request.key
        is_itself = is_narrow and self._fits(Place(NAMESPACES, "", name), stored)
        if is_narrow and not (self._matches or is_itself or request.delete_extras):
            kinds = listed(sorted(self._other_kinds))
            hint = f"check the kind and the name. It has {kinds or 'no objects'}"
            raise BadRequest(f"namespace {name} has no such object at {state}", hint=hint)

    def _place(self, key: bytes) -> Place:
        place = self._layout.place(key)
        assert place is not None
        return place

    # Each object by itself.

    def note(self, write: Write, present: kv_pb2.KeyValue | None) -> None:
        key, place = write.key, self._place(write.key)
        wanted = read_stored(write.value) if write.value else None
        now = read_stored(present.value) if present else None
        kind = intern(kind_at(place, wanted or now))
        found = self._objects[key] = _Object(
            intern(place.directory), kind, write.outcome, write.size
        )
        if wanted:
            found.uid, found.owners = wanted.uid, self._shared(wanted.owners)
        if omission := self._needless(place, write, wanted, now):
            self.omissions[key] = omission
            return
        if write.value is None:
            super().note(write, present)
            return
        self._check(write, wanted, now)
        if wanted and now and wanted.uid != now.uid:
            self.refuse(
                key,
                "another object of this name was created since",
                f"delete that {kind} with kubectl, if the old one is to replace it",
            )
        elif place.group and not self._owners.is_served(place.directory):
            definition = self._request.for_key(self._owners.definition_key(place.directory))
            hint = f"install it again; or {definition}"
            self.refuse(
                key, "its CustomResourceDefinition does not exist, or is being deleted", hint
            )
        elif place.directory == CLAIMS and wanted and (name := volumes.volume_of(write.value)):
            volume = self._history.get(self._layout.key(VOLUMES, name))
            if volume and (obstacle := volumes.obstacle(wanted.uid, volume.value)):
                self.refuse(key, *obstacle)
        elif place.directory == "secrets" and (account := account_of(write.value)):
            self._accounts[key] = account

    def _check_namespace(self, key: bytes, wanted: Stored | None) -> None:
        """`check_present` has done that for all objects."""

    def _needless(
        self, place: Place, write: Write, wanted: Stored | None, now: Stored | None
    ) -> Omission | None:
        """Why nobody misses an object; None = somebody may."""
        directory, known = place.directory, wanted or now
        if directory == "events":
            return EVENT
        if directory == "leases" and write.value and _has_expired(write.value):
            return EXPIRED
        if directory == "pods" and wanted and wanted.deleted_s is not None:
            return ENDING_POD
        if directory == "pods" and self.exists and known and known.owners:
            return OWNED_POD
        if wanted and now and wanted.uid != now.uid:
            is_owned = bool(now.owners) and directory not in (CLAIMS, "secrets")
            is_automatic = directory in AUTOMATIC_DIRECTORIES or (directory, now.name) in AUTOMATIC
            return CREATED_AGAIN if is_owned or is_automatic else None
        return None

    # The objects together.

    def finish(self) -> None:
        super().finish()
        self._leave_out_orphans()
        omitted = self.omissions.get(self._selection.namespace_key)
        if omitted and omitted.outcome == "refused":
            text = f"namespace {self._name} cannot be restored: {omitted.reason}"
            raise Conflict(text, hint=omitted.hint)
        if omitted:
            self._warn(f"namespace {self._name} was created again, and keeps its new UID")
        self._refuse_void_tokens()
        self._add_volumes()
        self._add_dependents()
        self._add_node_ports()
        hidden = {it.kind for _, it in self._kept() if not it.uid and it.outcome != "deleted"}
        if hidden := hidden - {ALLOCATION}:
            self.notes.append(
                f"Encrypted objects are restored as they are: {listed(sorted(hidden))}. The API "
                "server needs the key of that time. Their owners and deletions are not checked."
            )

    def _kept(self) -> Iterator[tuple[bytes, _Object]]:
        return (item for item in self._objects.items() if item[0] not in self.omissions)

    def _leave_out_orphans(self) -> None:
        """The garbage collector deletes an object if all its owners are missing."""
        by_uid = {each.uid: key for key, each in self._objects.items() if each.uid}

        @cache
        def planned(owner: Owner) -> bytes | None:
            if owner.uid in by_uid:
                return by_uid[owner.uid]
            found = self._objects.get(key := self._owners.key_of(owner) or b"")
            return key if found and not found.uid and found.outcome != "deleted" else None

        def is_missing(owner: Owner) -> bool:
            if (key := planned(owner)) and key not in self.omissions:
                return False
            is_gone = key is not None and self._objects[key].outcome == "created"
            return is_gone or self._owners.is_missing(owner)

        owned = {key: each for key, each in self._kept() if each.owners}
        self._owner_keys = {k: [*filter(None, map(planned, e.owners))] for k, e in owned.items()}
        levels = order.levels_of(dict.fromkeys(owned, 0), self._owner_keys)
        for key in sorted(owned, key=levels.__getitem__):
            if not all(map(is_missing, owners := owned[key].owners)):
                continue
            if self._owner_keys[key] or owned[key].directory == "pods":
                self.omissions[key] = WITHOUT_OWNER
            else:
                self.refuse(
                    key,
                    f"its owner {owners[0].kind} {owners[0].name} does not exist, so the garbage "
                    "collector would delete it",
                    "restore its owner first",
                )

    def _refuse_void_tokens(self) -> None:
        """Source: kubernetes pkg/controller/serviceaccount/tokens_controller.go (syncSecret)."""
        for key, (name, uid) in self._accounts.items():
            after = self._uid_after(self._layout.key("serviceaccounts", self._name, name))
            if after is None or (after and uid and after != uid):
                self.refuse(
                    key,
                    f"its ServiceAccount {name} is gone, so Kubernetes would delete the token",
                    "create the Secret again with kubectl, and give its new token to the clients",
                )

    def _add_dependents(self) -> None:
        """The garbage collector has deleted them after the Namespace."""
        owner = self._selection.namespace_key
        uid = self._uid_after(owner) if self._dependents else None
        for key, (stored, value) in self._dependents.items():
            if any(each.uid == uid for each in stored.owners) and not self._history.get(key):
                place = self._place(key)
                self._add(
                    Write(key, value, 0, 0), place.directory, kind_at(place, stored), stored.uid
                )
                self._check(self.additions[-1], stored, None)
                self._owner_keys[key] = [owner]

    def _add_volumes(self) -> None:
        emptied = 0
        for key, (bound, value) in self._volumes.items():
            claim, stored = self._layout.key(CLAIMS, self._name, bound.name), read_stored(value)
            if not stored or self._uid_after(claim) != bound.uid or self._history.get(key):
                continue
            self._add(Write(key, value, 0, 0), VOLUMES, stored.kind, stored.uid)
            self._check(self.additions[-1], stored, None)
            self._owner_keys[key] = [claim]  # without it, the volume is released
            emptied += bound.is_deleted_with_claim and key not in self.omissions
        if any(each.directory in (CLAIMS, VOLUMES) for _, each in self._kept()):
            self.notes.append("The content of a volume is not in etcd, so it is not restored.")
        if emptied:
            self._warn(
                f"the storage behind {counted(emptied, 'PersistentVolume')} was probably deleted, "
                "because of the reclaim policy; restore it from a backup of the storage"
            )

    def _uid_after(self, key: bytes) -> str | None:
        """That of an object after the restore; None = there is none, "" = it is encrypted."""
        if key in self._objects and key not in self.omissions:
            return self._objects[key].uid
        if not (found := self._history.get(key)):
            return None
        return stored.uid if (stored := read_stored(found.value)) else ""

    def _add_node_ports(self) -> None:
        services = (each for key, each in self._services.items() if key not in self.omissions)
        ports = [port for each in services for port in each.node_ports]
        found = self._history.get(self._layout.key(*NODE_PORTS)) if ports else None
        if found and (value := with_ports(found.value, ports)) != found.value:
            self._add(Write(found.key, value, 0, found.mod_revision), NODE_PORTS[0], ALLOCATION, "")

    def _add(self, write: Write, directory: str, kind: str, uid: str) -> None:
        self.additions.append(write)
        self._objects[write.key] = _Object(directory, kind, write.outcome, write.size, uid)

    def levels(self, limits: Limits) -> dict[bytes, int]:
        """The level of each write. See `order`."""
        owners = {key for keys in self._owner_keys.values() for key in keys}

        def base(key: bytes, each: _Object) -> int:
            if each.outcome == "deleted":
                return order.DELETIONS
            if each.directory == NAMESPACES and not self.exists:
                return order.NAMESPACE
            if each.directory in (NAMESPACES, NODE_PORTS[0]):
                return order.FIRST
            return order.base_level(
                each.directory, is_encrypted=not each.uid, is_owner=key in owners
            )

        levels = order.levels_of({k: base(k, each) for k, each in self._kept()}, self._owner_keys)
        if self.exists:
            # An owner that has owners itself must be seen before what it owns.
            middle = {key for key in owners if self._objects.get(key) and self._objects[key].owners}
            late = (
                levels[k]
                for k, above in self._owner_keys.items()
                if k in levels
                and self._objects[k].directory != VOLUMES
                and not middle.isdisjoint(above)
            )
            first_late = min(late, default=order.DELETIONS + 1)
            early = [key for key, level in levels.items() if level < first_late]
            size = ENVELOPE_BYTES + sum(self._objects[key].size for key in early)
            if len(early) <= limits.operations and size <= limits.request_bytes:
                levels |= dict.fromkeys(early, order.FIRST)
        return levels

    # The report.

    def kinds(self) -> list[KindCount]:
        """The plan by kind."""
        counts = defaultdict[str, Counter[KeyOutcome]](Counter)
        for key, each in self._objects.items():
            omission = self.omissions.get(key)
            counts[each.kind][omission.outcome if omission else each.outcome] += 1
        return [
            {
                "kind": kind,
                "created": each["created"],
                "changed": each["changed"],
                "deleted": each["deleted"],
                "skipped": each["skipped"],
                "refused": each["refused"],
            }
            for kind, each in sorted(counts.items())
        ]

    def deleted_again(self, written: Iterable[Write]) -> list[bytes]:
        """The written keys in the namespace whose objects are gone, or are being deleted."""
        keys = {each.key for each in written if each.value} - {e.key for e in self.additions}
        for each in self._selection.keys(self._history, 0):
            if each.key in keys and not ((it := read_stored(each.value)) and it.deleted_s):
                keys.remove(each.key)
        return sorted(keys)

    def is_missed(self, key: bytes) -> bool:
        """Whether the deletion of a restored object is a loss. Controllers replace their own."""
        found = self._objects[key]
        return bool(self._request.key) or not (found.owners or found.directory in TRANSIENT)


def _has_expired(lease: bytes) -> bool:
    spec = field_at(document_of(lease), "spec")
    try:
        renewed = datetime.fromisoformat(field_at(spec, "renewTime")).timestamp()
        return bool(renewed + field_at(spec, "leaseDurationSeconds") < time.time())
    except (TypeError, ValueError):  # it is encrypted, or was never held
        return False
