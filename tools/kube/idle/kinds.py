"""Makes a new kind of Kubernetes object, such as a custom resource, usable without a delay.

The garbage collector looks for new kinds only every 30 s, and at its start. After the deletion of
a kind, it tries to watch it again with growing pauses. So the controller manager is restarted for
each custom resource definition that is new, also if an earlier one had its name. An aggregated API
counts from the moment at which it is available.

The API server builds its cache of a kind at the first request, and responds with 429 meanwhile. So
each kind is listed once.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Final

from conclave.cluster.model.document import ServiceDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.tools.kube.api import API_SERVICES, DEFINITIONS, condition_status
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.discovery import DISCOVERY, paths_in
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER
from conclave.tools.kube.errors import KubeError, Refused, Unavailable
from conclave.tools.kube.idle.access import OBJECTS, Access
from conclave.tools.kube.idle.look import NAMES_ONLY, POLL_S, is_starting

DEFINITION_KEYS: Final = f"{OBJECTS}api"
"""The prefix of the groups apiextensions.k8s.io and apiregistration.k8s.io."""
WAIT_S: Final = 120.0
LIST_S: Final = 10.0
"""Limit of the first lists. They never succeed while a conversion webhook is down."""
STOP_MS: Final = 50


@dataclass(frozen=True, slots=True)
class Kind:
    """One served version of a custom resource, or of a resource of an aggregated API."""

    path: str
    uid: str
    """The UID of the kind's definition or APIService."""
    generation: int


class Kinds:
    """Remembers the kinds that the controller manager found at its last restart by this object."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._keys: dict[str, int] = {}
        """The revisions of the definitions at the last `discover`."""
        self._listed: set[Kind] = set()
        self._watched: set[tuple[str, str]] = set()
        """The path and UID of each kind that the garbage collector watches."""

    def discover(self) -> None:
        """Return when all kinds have been listed, and the garbage collector watches them.

        Raises:
            WaitTimeout: the API server or the controller manager does not become ready.
        """
        keys = self._access.revisions(DEFINITION_KEYS)
        if keys == self._keys:
            return
        found = self._prepare()
        if found is None:
            return
        if not found <= self._watched and (manager := self._running(CONTROLLER_MANAGER.name)):
            self._access.client.stop([manager["name"]], timeout_ms=STOP_MS)
            self._start_controllers(found)
        self._watched &= found
        if found <= self._watched or CONTROLLER_MANAGER.name not in self._access.parts():
            self._keys = keys

    @contextmanager
    def without_controllers(self) -> Iterator[None]:
        """Stop the controller manager, if it has a process. The next one finds all kinds."""
        if CONTROLLER_MANAGER.name not in self._access.parts():
            yield
            return
        self._access.client.stop([CONTROLLER_MANAGER.name], timeout_ms=STOP_MS)
        found = None
        try:
            yield
            found = self._prepare()
        finally:
            self._start_controllers(found or set())

    def _start_controllers(self, found: set[tuple[str, str]]) -> None:
        self._watched, self._keys = set(), {}
        self._access.client.start([CONTROLLER_MANAGER.name], wait=False)
        if self._running(APISERVER.name):  # it does not become ready without one
            _wait(self._controllers_wait_for, command("logs", CONTROLLER_MANAGER.name))
            self._access.client.wait(f"service {CONTROLLER_MANAGER.name}=running")
            self._watched = found

    def _controllers_wait_for(self) -> str:
        manager = self._access.parts().get(CONTROLLER_MANAGER.name)
        if manager and not is_starting(manager, self._access.page(manager, "/metrics")):
            return ""
        return "the controller manager has not started"

    def _prepare(self) -> set[tuple[str, str]] | None:
        """Wait until all kinds are served, list the new ones, and return the path and UID of each.
        None = no API server runs."""
        server = self._running(APISERVER.name)
        if server is None:
            return None
        kinds: set[Kind] = set()
        hint = Hint(command("kube.kubectl"), " get crds")  # kubectl would take a later `-c`
        _wait(partial(self._read_kinds, server, kinds), hint)
        deadline, unlisted = time.monotonic() + LIST_S, kinds - self._listed
        while unlisted := {each for each in unlisted if not self._list(server, each)}:
            if time.monotonic() > deadline:
                break
            time.sleep(POLL_S)
        self._listed = kinds
        return {(each.path, each.uid) for each in kinds}

    def _read_kinds(self, server: ServiceDocument, kinds: set[Kind]) -> str:
        """Fill `kinds`; returns what the API server does not serve yet."""
        definitions = self._access.document(server, DEFINITIONS)["items"] or ()
        kinds.clear()
        kinds.update(kind for each in definitions for kind in kinds_of(each))
        served = {*paths_in(self._access.document(server, "/apis", DISCOVERY))}
        for api in self._access.document(server, API_SERVICES)["items"] or ():
            kinds.update(aggregated_kinds(api, served))
        missing = sorted({each.path for each in kinds} - served)
        return f"the API server does not serve {missing[0]}" if missing else ""

    def _list(self, server: ServiceDocument, kind: Kind) -> bool:
        """List a kind from the API server's cache; False = try again."""
        try:
            self._access.page(server, f"{kind.path}?resourceVersion=0", NAMES_ONLY)
        except Refused as error:
            return error.status != HTTPStatus.TOO_MANY_REQUESTS
        except Unavailable:
            return False
        return True

    def _running(self, name: str) -> ServiceDocument | None:
        part = self._access.parts().get(name)
        return part if part and part["state"] != "paused" else None


def kinds_of(definition: Document) -> Iterator[Kind]:
    """Yield the kinds that a definition has, or will have in a moment."""
    metadata, spec = definition["metadata"], definition["spec"]
    is_established = condition_status(definition, "Established") == "True"
    is_refused = condition_status(definition, "NamesAccepted") == "False" and not is_established
    if is_refused or metadata.get("deletionTimestamp"):
        return
    for version in spec["versions"]:
        if version["served"]:
            path = f"/apis/{spec['group']}/{version['name']}/{spec['names']['plural']}"
            yield Kind(path, metadata["uid"], metadata["generation"])


def aggregated_kinds(api: Document, served: Iterable[str]) -> list[Kind]:
    """Return the kinds of an APIService that a program serves."""
    spec, is_up = api["spec"], condition_status(api, "Available") == "True"
    if not is_up or not spec.get("service"):
        return []
    prefix = f"/apis/{spec['group']}/{spec['version']}/"
    return [Kind(path, api["metadata"]["uid"], 0) for path in served if path.startswith(prefix)]


def _wait(waits_for: Callable[[], str], hint: Hint) -> None:
    deadline = time.monotonic() + WAIT_S
    while True:
        try:
            reason = waits_for()
        except KubeError as error:
            reason = error.message
        if not reason:
            return
        if time.monotonic() > deadline:
            raise WaitTimeout(f"{reason} after {WAIT_S:g} s", hint=hint)
        time.sleep(POLL_S)
