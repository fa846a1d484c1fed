"""Reviews the plan for `--namespace` or `--kind`: what is left out, and what comes with it."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from datetime import datetime
from functools import cache
from sys import intern
from typing import Final

from conclave.cluster.keys.objects import order, volumes
from conclave.cluster.keys.objects.fields import is_reconciled
from conclave.cluster.keys.objects.of_kinds import GENERATED_FOR, KindSelection
from conclave.cluster.keys.objects.of_namespace import NamespaceSelection
from conclave.cluster.keys.objects.orphans import Orphans
from conclave.cluster.keys.objects.owners import account_of
from conclave.cluster.keys.objects.planned import Planned
from conclave.cluster.keys.objects.review import Review
from conclave.cluster.keys.objects.selection import STAYS, Selection, of_survivor
from conclave.cluster.keys.objects.services import NODE_PORTS, with_ports
from conclave.cluster.keys.plan import Omission, Write
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History, Source
from conclave.cluster.keys.writer import Limits
from conclave.cluster.kubernetes.document import document_of, field_at
from conclave.cluster.kubernetes.kinds import kind_at
from conclave.cluster.kubernetes.layout import (
    CLAIMS,
    DEFINITIONS,
    NAMESPACES,
    VOLUMES,
    Layout,
    Place,
)
from conclave.cluster.kubernetes.stored import Stored, is_encrypted, read_stored
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.restored_keys import KeyOutcome, KindCount
from conclave.node.proto import kv_pb2
from conclave.wording import counted, listed

EVENT: Final = Omission("skipped", "Events are not restored")
EXPIRED: Final = Omission("skipped", "the Lease has expired")
ENDING_POD: Final = Omission("skipped", "the Pod was being deleted")
OWNED_POD: Final = Omission("skipped", "in an existing namespace, controllers create their Pods")
CREATED_AGAIN: Final = Omission("skipped", "it was created again, and stays")
ALLOCATION: Final = "RangeAllocation"
AUTOMATIC: Final = {("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt")}
AUTOMATIC_DIRECTORIES: Final = frozenset({NAMESPACES, "leases", "pods", "services/endpoints"})
"""Whose objects Kubernetes or a program creates again under the same name, without a loss."""
TRANSIENT: Final = AUTOMATIC_DIRECTORIES | {"jobs", *GENERATED_FOR}
"""Kubernetes deletes and replaces these by itself."""


def selection_for(history: History, request: Request) -> Selection:
    return (NamespaceSelection if request.namespace else KindSelection)(history, request)


class SelectionReview(Review):
    """The plan has to compare `wanted` with `present`. The methods may raise ClusterError."""

    def __init__(
        self, history: History, request: Request, source: Source, *, has_collector: bool
    ) -> None:
        """`has_collector`: whether a garbage collector may run during the writes."""
        super().__init__(history, request, source)
        self._source, self._has_collector = source, has_collector
        self.selection = selection_for(history, request)
        self.selection.check_present()
        self.has_namespace = not (request.namespace and self.selection.missing)
        """False = the namespace does not exist before the restore."""
        self._objects: dict[bytes, Planned] = {}
        self._owner_keys: dict[bytes, list[bytes]] = {}
        """For each object, its owners among `_objects`."""
        self._shared = cache(lambda owners: owners)
        self._accounts: dict[bytes, tuple[str, str]] = {}
        """For the Secret of a token, the name and the UID of its ServiceAccount."""
        self._cron_jobs: list[Write] = []
        self.additions: list[Write] = []
        """Writes outside the selection."""
        self.notes: list[str] = []

    def wanted(self) -> Iterator[kv_pb2.KeyValue]:
        return self.selection.wanted(self._source)

    def present(self, revision: int) -> Iterator[kv_pb2.KeyValue]:
        for each in self.selection.present(revision):
            # An interrupted restore has written these, so the plan will lack them.
            if not self.has_namespace and (stored := read_stored(each.value)):
                self.collector.note_owners(each.key, self._layout, stored)
            yield each

    # Each object by itself.

    def note(self, write: Write, present: kv_pb2.KeyValue | None) -> None:
        key, place = write.key, self.selection.place(write.key)
        wanted = read_stored(write.value) if write.value else None
        now = read_stored(present.value) if present else None
        found = self._record(write, place, kind_at(place, wanted or now))
        if wanted:
            found.uid, found.owners = wanted.uid, self._shared(wanted.owners)
        omission = self.selection.omission(write, present)
        if omission := omission or self._needless(place, write, wanted, now):
            self.omissions[key] = omission
        elif write.value is None:
            super().note(write, present)
        elif wanted or is_encrypted(write.value):
            self._check(write, wanted, now)
            self._check_object(place, write, wanted, now)
        else:
            self.refuse(
                key,
                "conclave cannot read its encoding, so it cannot check it",
                Hint(self._request.for_key(key), "  # writes it without a check"),
            )

    def _record(self, write: Write, place: Place, kind: str) -> Planned:
        directory, namespace, kind = map(intern, (place.directory, place.namespace, kind))
        self._objects[write.key] = Planned(directory, namespace, kind, write.outcome, write.size)
        return self._objects[write.key]

    def _check_object(
        self, place: Place, write: Write, wanted: Stored | None, now: Stored | None
    ) -> None:
        key, value = write.key, write.value or b""
        if wanted and now and wanted.uid != now.uid:
            self.refuse(
                key,
                "another object of this name was created since",
                f"delete that {wanted.kind} with kubectl, if the old one is to replace it",
            )
        elif place.directory == CLAIMS and wanted and (name := volumes.volume_of(value)):
            volume = self._history.get(self._layout.key(VOLUMES, name))
            if volume and (refusal := volumes.refusal(wanted.uid, volume.value)):
                self.refuse(key, *refusal)
        elif place.directory == "secrets" and (account := account_of(value)):
            self._accounts[key] = account
        elif place.directory == "cronjobs":
            self._cron_jobs.append(write)

    def _check_namespace(self, key: bytes, layout: Layout, name: str) -> None:
        """The selection has checked the request's own. All are under the first prefix."""
        if not self._request.namespace:
            super()._check_namespace(key, self._layout, name)

    def _needless(
        self, place: Place, write: Write, wanted: Stored | None, now: Stored | None
    ) -> Omission | None:
        """Why an object is not needed; None = it may be."""
        directory, known = place.directory, wanted or now
        if directory == "events":
            return EVENT
        if directory == "leases" and write.value and _has_expired(write.value):
            return EXPIRED
        if directory == "pods" and wanted and wanted.deleted_s is not None:
            return ENDING_POD
        if directory == "pods" and self.has_namespace and known and known.owners:
            return OWNED_POD
        if wanted and now and wanted.uid != now.uid:
            is_owned = bool(now.owners) and directory not in (CLAIMS, "secrets")
            is_automatic = directory in AUTOMATIC_DIRECTORIES or (directory, now.name) in AUTOMATIC
            return CREATED_AGAIN if is_owned or is_automatic or directory == DEFINITIONS else None
        return None

    # The objects together.

    def _check_together(self) -> None:
        self._refuse_other_parents(self._kept())
        self._refuse_without_parent()
        self._leave_out_orphans()
        self._check_parents()
        self._refuse_void_tokens()
        self._add_volumes()
        self._add_dependents()
        self._refuse_other_parents((each.key, self._objects[each.key]) for each in self.additions)
        self._add_node_ports()
        self.warnings += self.selection.warnings
        hidden = {it.kind for _, it in self._kept() if not it.uid and it.outcome != "deleted"}
        if hidden := hidden - {ALLOCATION}:
            self.notes.append(
                f"Encrypted objects are restored as they are: {listed(sorted(hidden))}. The API "
                "server needs the key of that time. Their owners and deletions are not checked."
            )
            if self._has_collector:
                self.notes.append("If one has several owners, restart kube-controller-manager.")

    def _kept(self) -> Iterator[tuple[bytes, Planned]]:
        return (item for item in self._objects.items() if item[0] not in self.omissions)

    def _is_kept(self, key: bytes) -> bool:
        return key in self._objects and key not in self.omissions

    def _refuse_other_parents(self, objects: Iterable[tuple[bytes, Planned]]) -> None:
        """A Namespace or a definition that the selection has only met would come back empty."""
        own = {each.key for each in self.selection.parents}
        for key, each in objects:
            is_parent = each.directory in (NAMESPACES, DEFINITIONS)
            if is_parent and each.outcome == "created" and key not in own:
                name = self.selection.place(key).name
                namespace, kinds = (name, ()) if each.directory == NAMESPACES else ("", (name,))
                command = self._request.for_objects(namespace, kinds)
                self.refuse(key, "it would return without its objects", command)

    def _refuse_without_parent(self) -> None:
        """An object needs its namespace and its definition."""
        missing = {
            name: self.omissions[key].hint if key in self.omissions else self._whole(key)
            for key, (_, name) in self._missing_namespaces.items()
            if not self._is_kept(key)
        }

        @cache
        def is_served(directory: str) -> bool:
            if not Place(directory, "", "").is_custom:
                return True
            key = self._layout.definition_key(directory)
            return self._is_kept(key) or self._owners.is_served(self._layout, directory)

        for key, each in self._kept():
            if each.outcome == "deleted":
                continue
            if each.namespace in missing:
                reason = f"its namespace {each.namespace} does not exist"
                self.refuse(key, reason, missing[each.namespace])
            elif not is_served(each.directory):
                command = self._request.for_key(self._layout.definition_key(each.directory))
                reason = "its CustomResourceDefinition does not exist, or is being deleted"
                self.refuse(key, reason, Hint("install it again; or ", command))

    def _check_parents(self) -> None:
        for parent in self.selection.parents:
            omitted = self.omissions.get(parent.key)
            if omitted and omitted.outcome == "refused":
                raise Conflict(f"{parent} cannot be restored: {omitted.reason}", hint=omitted.hint)
            if omitted is CREATED_AGAIN:
                self.warnings.append(f"{parent} was created again, and keeps its new UID")

    def _leave_out_orphans(self) -> None:
        orphans = Orphans(
            self._objects, self.omissions, self._owners, self._definitions, self._layout
        )
        self._owner_keys = orphans.owner_keys
        has_new_kinds = (
            not self._request.namespace
            and bool(self.selection.parents)
            and not orphans.continues_a_restore(self._source.revision)
        )
        found = orphans.omissions(has_collector=self._has_collector, has_new_kinds=has_new_kinds)
        self._omit(found)

    def _refuse_void_tokens(self) -> None:
        """Source: kubernetes pkg/controller/serviceaccount/tokens_controller.go (syncSecret)."""
        for key, (name, uid) in self._accounts.items():
            account = self._layout.key("serviceaccounts", self._objects[key].namespace, name)
            after = self._uid_after(account)
            if after is None or (after and uid and after != uid):
                self.refuse(
                    key,
                    f"its ServiceAccount {name} is gone, so Kubernetes would delete the token",
                    "create the Secret again with kubectl, and give its new token to the clients",
                )

    def _add_dependents(self) -> None:
        """The garbage collector has deleted them after the Namespace, unless they have another
        owner."""
        dependents = self.selection.dependents
        owner = self._layout.key(NAMESPACES, self._request.namespace)
        uid = self._uid_after(owner) if dependents else None
        for key, (stored, value) in dependents.items():
            if all(each.uid != uid for each in stored.owners):
                continue
            present = self._history.get(key)
            omission = of_survivor(value, present.value) if present else None
            if omission is STAYS:
                continue
            write = Write(key, value, 0, present.mod_revision if present else 0)
            self._add(write, kind_at(self.selection.place(key), stored), stored.uid)
            self._check(write, stored, read_stored(present.value) if present else None)
            self._owner_keys[key] = [owner]
            if omission:
                self.omissions[key] = omission

    def _add_volumes(self) -> None:
        emptied = 0
        for key, (bound, value) in self.selection.volumes.items():
            claim = self._layout.key(CLAIMS, bound.namespace, bound.name)
            stored = read_stored(value)
            if not stored or self._uid_after(claim) != bound.uid or self._history.get(key):
                continue
            self._add(Write(key, value, 0, 0), stored.kind, stored.uid)
            self._check(self.additions[-1], stored, None)
            self._owner_keys[key] = [claim]  # without it, the volume is released
            emptied += bound.is_deleted_with_claim and key not in self.omissions
        if any(each.directory in (CLAIMS, VOLUMES) for _, each in self._kept()):
            self.notes.append("The content of a volume is not in etcd, so it is not restored.")
            if self.selection.has_encrypted_volumes:
                text = "PersistentVolumes are encrypted, so those of the claims were not found"
                self.warnings.append(text)
        if emptied:
            self.warnings.append(
                f"the storage behind {counted(emptied, 'PersistentVolume')} was probably deleted, "
                "because of the reclaim policy; restore it from a backup of the storage"
            )

    def _uid_after(self, key: bytes) -> str | None:
        """That of an object after the restore; None = there is none, "" = it is encrypted."""
        if self._is_kept(key):
            return self._objects[key].uid
        if not (found := self._history.get(key)):
            return None
        return stored.uid if (stored := read_stored(found.value)) else ""

    def _add_node_ports(self) -> None:
        services = (each for key, each in self._services.items() if key not in self.omissions)
        ports = [port for each in services for port in each.node_ports]
        found = self._history.get(self._layout.key(*NODE_PORTS)) if ports else None
        if found and (value := with_ports(found.value, ports)) != found.value:
            self._add(Write(found.key, value, 0, found.mod_revision), ALLOCATION, "")

    def _add(self, write: Write, kind: str, uid: str) -> None:
        self.additions.append(write)
        self._record(write, self.selection.place(write.key), kind).uid = uid

    # The writes.

    def levels(self, limits: Limits) -> dict[bytes, int]:
        """The level of each write. See `order`."""
        missing = {each.key for each in self.selection.missing}
        levels = order.levels_for(dict(self._kept()), self._owner_keys, missing, self._layout)
        if self.has_namespace:
            return order.merged(levels, self._objects, self._owner_keys, limits)
        return levels

    def pause_s(self, level: int, objects: int) -> float:
        """The pause after a level in which this many objects were written."""
        if level == order.DEFINITION or not self.has_namespace:
            return order.pause_s(objects)
        return 0.0

    def cron_jobs_again(self) -> Iterator[Write]:
        """The CronJobs whose controller has dropped their running Jobs, which were still missing.

        It never takes those up again, and would start further ones despite `concurrencyPolicy`.
        """
        for write in self._cron_jobs:
            now = self._history.get(write.key) if self._is_kept(write.key) else None
            if now and not write.is_done(now) and is_reconciled(write.value or b"", now.value):
                yield Write(write.key, write.value, 0, now.mod_revision)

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
        """The selected keys that were written, and whose objects are gone, or are being deleted."""
        keys = {each.key for each in written if each.value} - {e.key for e in self.additions}
        for each in self.selection.present(0):
            if each.key in keys and not ((it := read_stored(each.value)) and it.deleted_s):
                keys.remove(each.key)
        return sorted(keys)

    def is_missed(self, key: bytes) -> bool:
        """Whether the deletion of a restored object is a loss. An operator's Secret is one."""
        if self._request.key or not self._request.namespace or self.collector.is_shared(key):
            return True
        return self._objects[key].directory not in TRANSIENT


def _has_expired(lease: bytes) -> bool:
    spec = field_at(document_of(lease), "spec")
    try:
        renewed = datetime.fromisoformat(field_at(spec, "renewTime")).timestamp()
        return bool(renewed + field_at(spec, "leaseDurationSeconds") < time.time())
    except (TypeError, ValueError):  # it is encrypted, or was never held
        return False
