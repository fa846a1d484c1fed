"""Decides whether a Kubernetes control plane is idle (*at rest*), and waits until it is.

One look reads the revisions of all objects, asks each part for its work, and reads the revisions
again. An event on its way from one process to the next is in no queue. So a wait needs two looks
in a row, with a pause and no change between them.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from conclave.cluster.model.document import ServiceDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.tools.kube.api import ADMISSION, API_SERVICES, DEFINITIONS
from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.part import (
    APISERVER,
    CONTROLLER_MANAGER,
    FAKE_NODES,
    SCHEDULER,
)
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.idle import delayed, queues
from conclave.tools.kube.idle.access import OBJECTS, Access

POLL_S: Final = 0.03
POLL_MAX_S: Final = 0.25
"""While there is work, the pause between two looks grows, to leave the CPU to that work."""
START_S: Final = 60.0
"""A controller manager that is older than this has started, also without a garbage collector."""
NAMED_MAX: Final = 5
RENEWED: Final = ("events/", "leases/", "masterleases/", "peerserverleases/")
"""Prefixes of the keys that change in a control plane at rest."""
CACHES: Final = {
    "apiextensions.k8s.io/": DEFINITIONS,
    "apiregistration.k8s.io/": API_SERVICES,
    "mutatingwebhookconfigurations/": f"{ADMISSION}/mutatingwebhookconfigurations",
    "validatingwebhookconfigurations/": f"{ADMISSION}/validatingwebhookconfigurations",
    "namespaces/": "/api/v1/namespaces",
    "": "/apis/apps/v1/replicasets",
}
"""Prefix of changed keys → the collection that is listed then. The API server responds only when
its cache of the collection has all earlier writes. It acts on the first kinds itself. The last row
stands for all other caches."""
NAMES_ONLY: Final = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

Revisions = Mapping[str, int]
Parts = Mapping[str, ServiceDocument]


class Rest:
    """Checks whether one control plane is idle. A part that does not run has no work."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._passed_on: Revisions = {}
        """The objects that the API server's caches are known to have."""

    def is_reached(self) -> bool:
        """Return whether a single look finds the control plane idle."""
        before = self.revisions()
        return not self.work(before) and self.revisions() == before

    def wait(self, timeout_s: float) -> None:
        """Return after two looks in a row without work or change.

        Raises:
            WaitTimeout: with the objects that changed most often, and the last work.
        """
        began_s, changes = time.monotonic(), Counter[str]()
        before, quiet = self.revisions(), 0
        while True:
            work, after = self.work(before), self.revisions()
            changed, before = _changed(before, after), after
            changes.update(changed)
            quiet = 0 if work or changed else quiet + 1
            if quiet == 2:
                return
            waited_s = time.monotonic() - began_s
            if not quiet and waited_s > timeout_s:
                names = ", ".join(key for key, _ in changes.most_common(NAMED_MAX))
                reasons = filter(None, (names and f"these objects keep changing: {names}", work))
                raise WaitTimeout(
                    f"Kubernetes did not settle within {timeout_s:g} s: {'; '.join(reasons)}",
                    hint=Hint(command("kube.kubectl"), " get events -A"),
                )
            time.sleep(POLL_S if quiet else min(max(POLL_S, waited_s / 10), POLL_MAX_S))

    def revisions(self) -> Revisions:
        """Return the revision of each object but events and leases, by its key below /registry/."""
        found = ((key.removeprefix(OBJECTS), at) for key, at in self._access.revisions().items())
        return {key: at for key, at in found if not key.startswith(RENEWED)}

    def work(self, objects: Revisions) -> str:
        """Return some work that these objects have caused, and that is not done; "" = none."""
        try:
            return next(filter(None, self._find_work(objects, self._access.parts())), "")
        except KubeError as error:
            return error.message

    def _find_work(self, objects: Revisions, parts: Parts) -> Iterator[str]:
        server, manager = parts.get(APISERVER.name), parts.get(CONTROLLER_MANAGER.name)
        for part in filter(None, (server, manager)):
            yield f"{part['name']} is paused" if part["state"] == "paused" else ""
        if server:
            self._await_caches(server, objects)
        if manager:
            yield self._work_of_controllers(manager)
        if not server:
            return
        if manager:
            yield from self._delayed_work(server, objects)
        running = {name: part for name, part in parts.items() if part["state"] != "paused"}
        if SCHEDULER.name in running and _has(objects, "pods/"):
            yield from self._work_of_scheduler(server, running[SCHEDULER.name])
        if FAKE_NODES in running:
            state = f"{max(objects.values(), default=0)}-{len(objects)}"
            yield self._access.page(running[FAKE_NODES], f"/work?state={state}")

    def _await_caches(self, server: ServiceDocument, objects: Revisions) -> None:
        changed = _changed(self._passed_on, objects)
        for prefix, path in CACHES.items():
            if not prefix or any(key.startswith(prefix) for key in changed):
                self._access.page(server, f"{path}?limit=1", NAMES_ONLY)
        self._passed_on = objects

    def _work_of_controllers(self, manager: ServiceDocument) -> str:
        """Return the work in the queues of the controller manager; "" = none.

        Raises:
            KubeError: the controller manager does not respond.
        """
        metrics = self._access.page(manager, "/metrics")
        if is_starting(manager, metrics):
            return "the controller manager is starting"
        busy = ", ".join(queues.busy_queues(metrics)[:NAMED_MAX])
        return busy and f"these controllers are still busy: {busy}"

    def _delayed_work(self, server: ServiceDocument, objects: Revisions) -> Iterator[str]:
        now = datetime.now(UTC)
        for each in self._cached(server, "namespaces?fieldSelector=status.phase%3DTerminating"):
            yield delayed.of_namespace(each, objects, now)
        if _has(objects, "jobs/"):
            for each in self._cached(server, "pods?labelSelector=job-name"):
                yield delayed.of_job_pod(each, now)

    def _work_of_scheduler(self, server: ServiceDocument, part: ServiceDocument) -> Iterator[str]:
        unbound = self._cached(server, "pods?fieldSelector=spec.nodeName%3D")
        for each in unbound:
            yield delayed.of_unbound_pod(each, datetime.now(UTC))
        with suppress(Refused):  # a stored command may lack the flag that opens /metrics
            if unbound and queues.has_pods_to_place(self._access.page(part, "/metrics")):
                yield "the scheduler has pods in its queue"

    def _cached(self, server: ServiceDocument, query: str) -> list[Document]:
        return self._access.document(server, f"/api/v1/{query}&resourceVersion=0")["items"] or []


def is_starting(manager: ServiceDocument, metrics: str) -> bool:
    """Return whether the controllers of a new controller manager do not get objects yet."""
    return (manager["uptime_ms"] or 0) < 1e3 * START_S and not queues.has_started(metrics)


def _changed(before: Revisions, after: Revisions) -> set[str]:
    return {key for key, _ in before.items() ^ after.items()}


def _has(objects: Revisions, prefix: str) -> bool:
    return any(key.startswith(prefix) for key in objects)
