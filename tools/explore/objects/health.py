"""Reads whether the custom resources and pods of a snapshot are in their desired state. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property, lru_cache
from typing import Any, Final, NamedTuple

import msgspec

from conclave.tools.explore.guesses.status import (
    BUSY_PHASE,
    FAILED_PHASE,
    FINISHED,
    reports_success,
)
from conclave.tools.explore.objects.kinds import POD, STATEFUL_SET, GroupKind
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.kube.api import condition_status
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.pod_status import TERMINAL
from conclave.tools.kube.informer import key_of

HEALTHY: Final = ("Ready", "Available")
BUSY: Final = ("Progressing", "Reconciling")
"""Types of conditions, by the conventions of Kubernetes and of kstatus."""
WORKLOADS: Final = (GroupKind("apps", "Deployment"), STATEFUL_SET)


class Definition(NamedTuple):
    """What a CustomResourceDefinition says about its kind."""

    plural: str
    has_status: bool


class Resource(NamedTuple):
    """One custom resource."""

    stored: Stored
    document: Document
    definition: Definition

    @property
    def title(self) -> str:
        """Such as `Database default/mine`."""
        return title_of(self.document)

    @property
    def status(self) -> Document:
        """Its status. A schema may allow anything there."""
        status = self.document.get("status")
        return status if isinstance(status, dict) else {}

    def conditions(self, types: tuple[str, ...] = ()) -> list[Document]:
        """Return its conditions of some types; () = all."""
        listed = self.status.get("conditions")
        listed = listed if isinstance(listed, list) else []
        found = (each for each in listed if isinstance(each, dict))
        return [each for each in found if not types or each.get("type") in types]

    @property
    def has_observed_generation(self) -> bool:
        """Whether its status says that the controller has seen its current generation."""
        places = self.status, *self.conditions(HEALTHY)
        generation = self.document["metadata"].get("generation")
        return any(each.get("observedGeneration") == generation for each in places)

    def false_conditions(self) -> list[Document]:
        """Return the conditions which say that it is not ready."""
        return [each for each in self.conditions(HEALTHY) if not _is_true(each)]

    def state(self) -> str | None:
        """Return its status in a few words."""
        if "deletionTimestamp" in self.document["metadata"]:
            return "is terminating"
        if conditions := self.conditions(HEALTHY):
            return "has " + ", ".join(f"{it['type']}={it.get('status')}" for it in conditions)
        return f"is {self.phase}" if self.phase else None

    @property
    def phase(self) -> str:
        """Its `phase` or `state`; "" = it has none. A condition says more, so it comes first."""
        phase = self.status.get("phase") or self.status.get("state")
        return phase if isinstance(phase, str) and not self.conditions(HEALTHY) else ""

    @property
    def has_failed(self) -> bool:
        """Whether its phase reports a failure."""
        return bool(FAILED_PHASE.search(self.phase))

    @property
    def has_finished(self) -> bool:
        """Whether its phase or a condition says that it has run to completion."""
        true = (str(each.get("type")) for each in self.conditions() if _is_true(each))
        return any(map(FINISHED.fullmatch, (self.phase, *true)))

    def activity(self) -> str | None:
        """Return the condition or the phase which says that its controller is at work."""
        for condition in filter(_is_true, self.conditions(BUSY)):
            # As in a Deployment, the condition may stay true after the work.
            if not reports_success(str(condition.get("reason"))):
                return str(condition["type"])
        return self.phase if BUSY_PHASE.match(self.phase) else None


class Health:
    """The custom resources and the pods at one moment of a run."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._new = {each.uid for each in snapshot.created}
        self._definitions = dict(_defined(it.text) for it in snapshot.present if it.is_definition)

    def trace_key(self, stored: Stored) -> str:
        """Return an object's key in a trace, such as `ingresses/default/web`."""
        if definition := self._definitions.get(stored.kind):
            plural = definition.plural
        else:
            kind = stored.kind.kind.lower()
            plural = kind[:-1] + {"y": "ies", "s": "ses"}.get(kind[-1], f"{kind[-1]}s")
        return "/".join(filter(None, (plural, stored.namespace, stored.name)))

    def documents(self, kind: GroupKind) -> list[Document]:
        """Return the objects of a kind."""
        return [each.document for each in self._snapshot.present if each.kind == kind]

    @cached_property
    def resources(self) -> list[Resource]:
        """The custom resources, by title."""
        found = list[Resource]()
        for each in self._snapshot.present:
            if definition := self._definitions.get(each.kind):
                found.append(Resource(each, each.document, definition))
        return sorted(found, key=lambda each: each.title)

    @cached_property
    def new_pods(self) -> list[Document]:
        """The pods that the run has created, and that should be running, by title."""
        found = list[Document]()
        for pod in self.documents(POD):
            has_ended = pod.get("status", {}).get("phase") in TERMINAL
            is_deleted = "deletionTimestamp" in pod["metadata"]
            if pod["metadata"]["uid"] in self._new and not (has_ended or is_deleted):
                found.append(pod)
        return sorted(found, key=title_of)

    @property
    def is_confirmed(self) -> bool:
        """Whether a custom resource says that it is ready, and none says the opposite."""
        has_condition = any(each.conditions(HEALTHY) for each in self.resources)
        return has_condition and not any(each.false_conditions() for each in self.resources)

    def finished_pod(self) -> str | None:
        """Return the title of a pod that has run to completion, if the work has ended with it."""
        objects = *self._snapshot.present, *self._snapshot.deleted
        pods = (it.document for it in objects if it.kind == POD)
        ended = (it for it in pods if it.get("status", {}).get("phase") in TERMINAL)
        pod = next((it for it in ended if it["spec"].get("restartPolicy") != "Always"), None)
        is_over = not self.new_pods or any(each.has_finished for each in self.resources)
        return title_of(pod) if pod and is_over else None

    def unready_workloads(self) -> Iterator[str]:
        """Yield the titles of the run's Deployments and StatefulSets that lack a ready pod."""
        for stored in self._snapshot.present:
            if stored.kind in WORKLOADS and stored.uid in self._new:
                document = stored.document
                status = document.get("status") or {}
                lacks_pod = status.get("readyReplicas", 0) < document["spec"].get("replicas", 1)
                if lacks_pod or status.get("unavailableReplicas"):
                    yield title_of(document)

    def changed_resources(self) -> list[Resource]:
        """Return the custom resources that the current step has created, or whose spec it has
        changed."""
        before = self._generations_before
        return [
            each
            for each in self.resources
            if before.get(each.stored.uid) != each.document["metadata"].get("generation")
        ]

    def is_new_in_step(self, resource: Resource) -> bool:
        """Whether the current step has created a custom resource."""
        return resource.stored.uid not in self._generations_before

    @property
    def has_new_desired_state(self) -> bool:
        """Whether the current step has changed or deleted a custom resource that existed before."""
        now = {it.stored.uid: it.document["metadata"].get("generation") for it in self.resources}
        return not self._generations_before.items() <= now.items()

    def unfinished(self, *, has_programs: bool) -> Iterator[tuple[GroupKind, str]]:
        """Yield the kinds whose status says that more is to come, each with the field that does.

        Args:
            has_programs: pods may need time. A fake pod is ready at once, or never.
        """
        for pod in self.new_pods if has_programs else ():
            is_running = pod.get("status", {}).get("phase") == "Running"
            if is_running and condition_status(pod, "Ready") != "True":
                yield POD, "Ready"
        for each in self.resources:
            kind, status = each.stored.kind, each.status
            observed = status.get("observedGeneration")
            if each.definition.has_status and not status and each.stored.uid in self._new:
                yield kind, "no status"
            if isinstance(observed, int) and observed < each.document["metadata"]["generation"]:
                yield kind, "observedGeneration"
            yield from ((kind, condition["type"]) for condition in each.false_conditions())
            if activity := each.activity():
                yield kind, activity

    @cached_property
    def _generations_before(self) -> dict[str, Any]:
        before = (each for each in self._snapshot.before if each.kind in self._definitions)
        return {each.uid: each.document["metadata"].get("generation") for each in before}


def title_of(document: Document) -> str:
    """Return `Pod default/db-0`."""
    return f"{document['kind']} {key_of(document)}"


def _is_true(condition: Document) -> bool:
    return str(condition.get("status")).lower() == "true"


@lru_cache(maxsize=512)  # a definition may have megabytes
def _defined(text: str) -> tuple[GroupKind, Definition]:
    spec = msgspec.json.decode(text)["spec"]
    # The API server stores definitions as v1beta1, which has `subresources` in two places.
    places = spec, *spec.get("versions", ())
    has_status = any("status" in (each.get("subresources") or {}) for each in places)
    names = spec["names"]
    return GroupKind(spec["group"], names["kind"]), Definition(names["plural"], has_status)
