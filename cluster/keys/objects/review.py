"""Refuses the objects that no restore may write, because Kubernetes would delete them again, could
not decode them, or would have two Services with one address.

The checks read the newest state, also if the plan is older. A user may take minutes to confirm it.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final

from conclave.cluster.keys.objects.collector import Collector
from conclave.cluster.keys.objects.definitions import Definitions
from conclave.cluster.keys.objects.owners import Owners
from conclave.cluster.keys.objects.parent import NAMED_MAX, Parent, has_namespaces
from conclave.cluster.keys.objects.services import Addresses, addresses_of, clashes
from conclave.cluster.keys.plan import Omission, Write
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History, Source, if_permitted
from conclave.cluster.kubernetes.layout import DEFINITIONS, NAMESPACES, SERVICES, Layout, Place
from conclave.cluster.kubernetes.stored import Stored, is_encrypted, read_stored
from conclave.cluster.model.hints import Hint, joined
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import kv_pb2

NAMESPACES_MAX: Final = 10_000
"""The cached states of namespaces."""
IN_SERVICES: Final = f"/{SERVICES}/".encode()


class Review:
    """Call `note` for each write of a plan, and then `finish`. Both may raise ClientError."""

    def __init__(self, history: History, request: Request, source: Source) -> None:
        self._history, self._request, self._layout = history, request, request.layout
        self._owners, self._definitions = Owners(history), Definitions(history, source)
        self.collector = Collector(self._owners, source.revision)
        self.endangered: list[bytes] = []
        """The objects that a garbage collector may delete unless it is restarted."""
        self.omissions: dict[bytes, Omission] = {}
        self.warnings: list[str] = []
        self._services: dict[bytes, Addresses] = {}
        """Those that the plan writes or deletes."""
        self._written_namespaces: set[bytes] = set()
        self._missing_namespaces: dict[bytes, tuple[Layout, str]] = {}
        self._is_terminating = lru_cache(NAMESPACES_MAX)(self._read_namespace)

    def note(self, write: Write, present: kv_pb2.KeyValue | None) -> None:
        """`present` is the state that the write replaces."""
        if write.value is None:
            self._definitions.note_deletion(write.key)
            if IN_SERVICES in write.key:
                self._services[write.key] = Addresses((), ())
        elif (wanted := read_stored(write.value)) or is_encrypted(write.value):
            self._check(write, wanted, read_stored(present.value) if present else None)

    def finish(self) -> None:
        """Complete the attributes."""
        self._check_services()
        self._check_definitions()
        self._check_together()
        with if_permitted("the owners", self.warnings):
            self.endangered = self.collector.endangered(self.omissions)
        self.warnings = [*dict.fromkeys(self.warnings)]

    def _check_together(self) -> None:
        """The checks that need the results of all others."""
        missing = self._missing_namespaces.keys() - self._written_namespaces
        for key in sorted(missing)[:NAMED_MAX]:
            self.warnings.append(
                f"namespace {self._missing_namespaces[key][1]} does not exist, so Kubernetes "
                f"rejects new objects in it; to bring back all of it: {self._whole(key)}"
            )

    def refuse(self, key: bytes, reason: str, hint: Hint | str) -> None:
        self._omit([(key, Omission("refused", reason, hint))])

    def _omit(self, found: Iterable[tuple[bytes, Omission]]) -> None:
        """The first reason for a key counts. It may quote any bytes."""
        for key, omission in found:
            reason = omission.reason.encode(errors="backslashreplace").decode()
            self.omissions.setdefault(key, omission._replace(reason=reason))

    def _check(self, write: Write, wanted: Stored | None, present: Stored | None) -> None:
        """`wanted`: None = it is encrypted."""
        key = write.key
        layout, place = self._locate(key, wanted)
        if wanted and wanted.deleted_s is not None:
            began = datetime.fromtimestamp(wanted.deleted_s, UTC)
            hint = Hint(f"choose a time before {began:%Y-%m-%dT%H:%M:%SZ}, when its deletion began")
            if _is_namespace(wanted):
                hint = Hint(
                    self._request.for_namespace(wanted.name, layout), "  # from before that"
                )
            self.refuse(key, "it was already being deleted in that state", hint)
        elif present and present.deleted_s is not None:
            self.refuse(key, "it is being deleted now", waiting_hint(present))
        elif place and place.directory == NAMESPACES:
            self._written_namespaces.add(key)
        elif place and place.namespace:
            self._check_namespace(key, layout, place.namespace)
        if place and place.is_custom:
            self._definitions.note(layout, place, key, wanted)
        elif place and place.directory == DEFINITIONS and write.value:
            self._definitions.note_definition(layout, place.name, write.value)
        if write.outcome == "created" or (wanted and present and wanted.uid != present.uid):
            self.collector.note_return(key, wanted)
        if wanted and wanted.owners and not (present and present.owners == wanted.owners):
            self.collector.note_owners(key, layout, wanted)
        if IN_SERVICES in key and write.value:
            if wanted:
                self._services[key] = addresses_of(write.value)
            else:
                self.warnings.append(
                    "Services are encrypted, so their ports and IPs were not checked"
                )

    def _locate(self, key: bytes, wanted: Stored | None) -> tuple[Layout, Place | None]:
        """The layout and the place of an object, also under a prefix that the request lacks."""
        layout = self._layout
        place = layout.place(key)
        if not (place and _fits(place, wanted)):
            layout = Layout.around(key, is_namespaced=not wanted or bool(wanted.namespace))
            place = layout.place(key)
        return layout, place if place and _fits(place, wanted) else None

    def _check_namespace(self, key: bytes, layout: Layout, name: str) -> None:
        if self._is_terminating(layout, name):
            hint = Parent.namespace(layout, name).waiting_hint
            self.refuse(key, f"its namespace {name} is being deleted now", hint)

    def _read_namespace(self, layout: Layout, name: str) -> bool:
        with if_permitted("the namespaces", self.warnings):
            if found := self._history.get(key := layout.key(NAMESPACES, name)):
                stored = read_stored(found.value)
                return stored is not None and stored.deleted_s is not None
            if layout == self._layout or has_namespaces(self._history, layout):
                self._missing_namespaces[key] = layout, name
        return False

    def _check_definitions(self) -> None:
        with if_permitted("the CustomResourceDefinitions", self.warnings):
            self._omit(self._definitions.refusals(self.omissions))
        if self._definitions.has_unchecked:
            self.warnings.append(
                "CustomResourceDefinitions are encrypted, so the versions of their objects were "
                "not checked"
            )

    def _whole(self, key: bytes) -> Hint:
        layout, name = self._missing_namespaces[key]
        return self._request.for_namespace(name, layout)

    def _check_services(self) -> None:
        wanted = {key: each for key, each in self._services.items() if key not in self.omissions}
        for prefix in {key[: key.index(IN_SERVICES)] + IN_SERVICES for key in wanted}:
            own = {key: each for key, each in wanted.items() if key.startswith(prefix)}
            with if_permitted("the ports and IPs of other Services", self.warnings):
                found = self._history.between(*prefix_range(prefix))
                present = {each.key: addresses_of(each.value) for each in found}
                for key, address, other in clashes(own, present):
                    namespace, _, name = (
                        other[len(prefix) :].decode(errors="replace").partition("/")
                    )
                    edit = joined(("kubectl", "edit", "service", "-n", namespace, name))
                    free = f"{edit}  # give it another port" if "port" in address else ""
                    self.refuse(
                        key,
                        f"Service {namespace}/{name} has taken its {address}",
                        free
                        or f"delete Service {namespace}/{name}, and then create it with a new IP",
                    )


def waiting_hint(present: Stored) -> str:
    """For an object that is being deleted."""
    finalizers = ", ".join(present.finalizers[:NAMED_MAX])
    return "wait until it is gone" + (f"; its finalizers are {finalizers}" if finalizers else "")


def _is_namespace(stored: Stored) -> bool:
    return (stored.api_version, stored.kind) == ("v1", "Namespace")


def _fits(place: Place, stored: Stored | None) -> bool:
    return stored is None or place.namespace == stored.namespace
