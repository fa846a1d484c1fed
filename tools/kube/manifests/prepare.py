"""Adapts objects to a control plane without containers, and orders them for `install`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from conclave.cluster.model.hints import command
from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import BadManifest, NoDeployment
from conclave.tools.kube.images import matches
from conclave.tools.kube.manifests.certificates import issue_certificates
from conclave.tools.kube.manifests.documents import (
    DEFINITION,
    WORKLOADS,
    annotations_of,
    kind_of,
    of_kind,
    title_of,
)
from conclave.tools.kube.manifests.webhooks import ADMISSION, API_SERVICE, without_unserved
from conclave.tools.kube.stand_in.container import find_container

RANKS: Final = {
    "Namespace": -2,
    DEFINITION: -1,
    **dict.fromkeys((*WORKLOADS, "Pod", "Job.batch"), 1),
    "ValidatingAdmissionPolicyBinding.admissionregistration.k8s.io": 2,
    **dict.fromkeys((*ADMISSION, API_SERVICE), 2),
}
"""The order of installation. Other kinds have the rank 0."""
HELM_HOOK: Final = "helm.sh/hook"


@dataclass(slots=True)
class Manifests:
    """Objects that are ready to be installed."""

    objects: list[Document] = field(default_factory=list)
    served: list[Document] = field(default_factory=list)
    """The workloads among them that have a stand-in."""
    notes: list[str] = field(default_factory=list)
    """How the installation differs from one on a real cluster."""


def prepare(
    objects: Sequence[Document],
    stand_ins: Mapping[str, int],
    *,
    is_complete: bool,
    images: Collection[str] = (),
) -> Manifests:
    """Return the manifests for these objects, which it changes.

    Args:
        stand_ins: the values of the key `deployment`, each with its number of replicas.
        is_complete: nothing else will create a workload.
        images: the patterns of that key.

    Raises:
        BadManifest: an object is malformed, or a workload is missing.
    """
    found = Manifests()
    try:
        objects = _installed(objects)
        for reference, replicas in stand_ins.items():
            try:
                container = find_container(reference, of_kind(objects, *WORKLOADS))
            except NoDeployment:
                if is_complete:
                    raise
                continue
            if container.workload["kind"] != "DaemonSet":
                container.workload["spec"]["replicas"] = replicas
            found.served.append(container.workload)
        for job in of_kind(objects, "Job.batch"):
            if not (images and _has_image(job, images)):
                found.notes.append(f"{title_of(job)} runs no container")
        objects = list(without_unserved(objects, found.served, found.notes))
        objects = _installed([*objects, *issue_certificates(objects, found.notes)])
    except (LookupError, TypeError, AttributeError, ValueError) as error:
        reason = f"it lacks the field {error}" if isinstance(error, KeyError) else error
        raise BadManifest(
            f"a workload, Service, webhook or Certificate in 'install' is malformed: {reason}",
            hint=command(
                "run", "--", "kubectl", "apply", "--dry-run=server", "-f", "FILE", kube=True
            ),
        ) from error
    found.objects = sorted(objects, key=lambda each: RANKS.get(kind_of(each), 0))
    return found


def _has_image(job: Document, patterns: Collection[str]) -> bool:
    containers = job["spec"]["template"]["spec"]["containers"]
    return any(matches(pattern, each["image"]) for each in containers for pattern in patterns)


def _installed(objects: Sequence[Document]) -> list[Document]:
    """Leave out Helm's hooks for other occasions. Of two objects with one name, keep the last."""
    kept = (it for it in objects if "install" in annotations_of(it).get(HELM_HOOK, "install"))
    named = {
        (kind_of(it), it["metadata"]["namespace"], it["metadata"].get("name", id(it))): it
        for it in kept
    }
    return list(named.values())
