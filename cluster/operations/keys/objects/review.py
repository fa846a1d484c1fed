"""Refuses the objects that no restore may write, because Kubernetes would delete them again, or
because two Services would share an address.

The checks read the newest state, also if the plan is older. A user may take minutes to confirm it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final

from conclave.cluster.kubernetes.layout import DEFAULT_PREFIX, NAMESPACES, SERVICES, Layout
from conclave.cluster.kubernetes.stored import Stored, is_encrypted, read_stored
from conclave.cluster.operations.keys.objects.services import Addresses, addresses_of, clashes
from conclave.cluster.operations.keys.plan import Omission, Write
from conclave.cluster.operations.keys.request import Request, joined
from conclave.cluster.operations.keys.sources import History
from conclave.node.client.etcd_client import CallFailed
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import kv_pb2

NAMESPACES_MAX: Final = 10_000
"""The cached states of namespaces."""
NAMED_MAX: Final = 3
IN_SERVICES: Final = f"/{SERVICES}/".encode()


class Review:
    """Call `note` for each write of a plan, and then `finish`. Both may raise ClientError."""

    def __init__(self, history: History, request: Request) -> None:
        self._history, self._request = history, request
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
            if IN_SERVICES in write.key:
                self._services[write.key] = Addresses((), ())
        elif (wanted := read_stored(write.value)) or is_encrypted(write.value):
            self._check(write, wanted, read_stored(present.value) if present else None)

    def finish(self) -> None:
        """Complete `omissions` and `warnings`."""
        self._check_services()
        missing = self._missing_namespaces.keys() - self._written_namespaces
        for key in sorted(missing)[:NAMED_MAX]:
            self.warnings.append(
                f"namespace {self._missing_namespaces[key][1]} does not exist, so Kubernetes "
                f"rejects changes to its objects; to bring back all of it: {self._whole(key)}"
            )

    def refuse(self, key: bytes, reason: str, hint: str) -> None:
        """The first reason for a key counts."""
        reason = reason.encode(errors="backslashreplace").decode()  # it may quote any bytes
        self.omissions.setdefault(key, Omission("refused", reason, hint))

    def _check(self, write: Write, wanted: Stored | None, present: Stored | None) -> None:
        """`wanted`: None = it is encrypted."""
        key = write.key
        if wanted and wanted.deleted_s is not None:
            began = datetime.fromtimestamp(wanted.deleted_s, UTC)
            hint = f"choose a time before {began:%Y-%m-%dT%H:%M:%SZ}, when its deletion began"
            if _is_namespace(wanted):
                layout = Layout.around(key, is_namespaced=False)
                hint = f"{self._request.for_namespace(wanted.name, layout)}  # from before that"
            self.refuse(key, "it was already being deleted in that state", hint)
        elif present and present.deleted_s is not None:
            self.refuse(key, "it is being deleted now", waiting_hint(present))
        elif wanted and _is_namespace(wanted):
            self._written_namespaces.add(key)
        else:
            self._check_namespace(key, wanted)
        if IN_SERVICES in key and write.value:
            if wanted:
                self._services[key] = addresses_of(write.value)
            else:
                self._warn("Services are encrypted, so their ports and IPs were not checked")

    def _check_namespace(self, key: bytes, wanted: Stored | None) -> None:
        if wanted:
            layout, name = Layout.around(key, is_namespaced=True), wanted.namespace
        else:
            layout = Layout.at(DEFAULT_PREFIX)
            layout = layout if layout.place(key) else Layout.around(key, is_namespaced=True)
            name = place.namespace if (place := layout.place(key)) else ""
        if not name or not key.startswith(layout.prefix) or f"/{name}/".encode() not in key:
            return
        if self._is_terminating(layout, name):
            reason = f"its namespace {name} is being deleted now"
            self.refuse(key, reason, f"{wait_for_namespace(name)}, then run the command again")

    def _read_namespace(self, layout: Layout, name: str) -> bool:
        with self._if_permitted("the namespaces"):
            if found := self._history.get(key := layout.key(NAMESPACES, name)):
                stored = read_stored(found.value)
                return stored is not None and stored.deleted_s is not None
            self._missing_namespaces[key] = layout, name
        return False

    def _whole(self, key: bytes) -> str:
        layout, name = self._missing_namespaces[key]
        return self._request.for_namespace(name, layout)

    def _check_services(self) -> None:
        wanted = {key: each for key, each in self._services.items() if key not in self.omissions}
        for prefix in {key[: key.index(IN_SERVICES)] + IN_SERVICES for key in wanted}:
            own = {key: each for key, each in wanted.items() if key.startswith(prefix)}
            with self._if_permitted("the ports and IPs of other Services"):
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

    @contextmanager
    def _if_permitted(self, what: str) -> Iterator[None]:
        """A user may have the permission for the restored keys alone."""
        try:
            yield
        except CallFailed as error:
            if not error.text.endswith("permission denied"):
                raise
            self._warn(f"{what} were not checked, because the user may not read them")

    def _warn(self, text: str) -> None:
        if text not in self.warnings:
            self.warnings.append(text)


def wait_for_namespace(name: str) -> str:
    return joined(("kubectl", "wait", "--for=delete", f"namespace/{name}"))


def waiting_hint(present: Stored) -> str:
    """For an object that is being deleted."""
    finalizers = ", ".join(present.finalizers[:NAMED_MAX])
    return "wait until it is gone" + (f"; its finalizers are {finalizers}" if finalizers else "")


def _is_namespace(stored: Stored) -> bool:
    return (stored.api_version, stored.kind) == ("v1", "Namespace")
