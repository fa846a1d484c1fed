"""Explains the pods of a run that do not start, and those whose program is not ready. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from conclave.tools.explore.model.progress import Fix, Sign
from conclave.tools.explore.objects.health import Health, title_of
from conclave.tools.explore.objects.kinds import CLAIM, CORE, POD, SECRET, GroupKind
from conclave.tools.explore.run.stuck.facts import StepEnd
from conclave.tools.kube.api import condition_status, conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes import references
from conclave.tools.kube.fake_nodes.claim import PROVISIONER, class_of
from conclave.tools.kube.fake_nodes.container import Role, containers_of
from conclave.tools.kube.images import pattern_for

STORAGE_CLASS: Final = GroupKind("storage.k8s.io", "StorageClass")
MOUNTED: Final = (SECRET, CLAIM, GroupKind(CORE, "ConfigMap"))
SPREAD: Final = ("anti-affinity", "topology spread", "free ports")
"""Words of the scheduler for a pod that needs another node."""
NODES_MIN: Final = 3
"""A StatefulSet creates its next pod only later, and most quorums have three members."""


def pod_signs(end: StepEnd) -> Iterator[Sign]:
    """Yield a sign for each such pod."""
    for pod in end.health.new_pods:
        if pod.get("status", {}).get("phase") == "Pending":
            reason, hint, fix = _why_pending(pod, end.health)
            yield Sign("pod", end.step, f"{title_of(pod)} stays Pending: {reason}", hint, fix)
    for pod in end.health.documents(POD):
        log = end.programs.get(pod["metadata"]["uid"])
        if log is not None and (trouble := _program_trouble(pod)):
            text = f"the program in {title_of(pod)} {trouble}" + (f": {log}" if log else "")
            hint = "check its command in 'images'; it gets the container's arguments and probes"
            yield Sign("pod", end.step, text, end.program_hint or hint)


def images_hint(pods: Iterable[Document]) -> str | None:
    """Return how to give programs to these fake pods; None = there is no pod."""
    patterns = dict.fromkeys(pattern_for(pod["spec"]["containers"][0]["image"]) for pod in pods)
    if not patterns:
        return None
    entries = ", ".join(f'"{each}": PROGRAM' for each in list(patterns)[:2])
    return f"run the application or a mock in its pods: add 'images: {{{entries}}}' to 'kubernetes'"


def _program_trouble(pod: Document) -> str | None:
    status = pod.get("status", {})
    is_leaving = "deletionTimestamp" in pod["metadata"] or status.get("phase") == "Succeeded"
    if is_leaving or status.get("phase") == "Pending" or condition_status(pod, "Ready") == "True":
        return None
    for container in containers_of(pod):
        ended = container.terminated or container.last_exit
        if ended and container.role is Role.APP:
            return f"exits with code {ended.get('exitCode', 0)}"
    return "is not ready"


def _why_pending(pod: Document, health: Health) -> tuple[str, str, Fix | None]:
    """Return the reason, a hint and a fix."""
    found = _mountable(pod["metadata"]["namespace"], health)
    needed = list(references.of_volumes(pod))
    classes = {it["metadata"]["name"]: it["provisioner"] for it in health.documents(STORAGE_CLASS)}
    for claim in (found[it.path] for it in needed if it.path in found):
        if claim["kind"] != CLAIM.kind or claim.get("status", {}).get("phase") == "Bound":
            continue
        name = class_of(claim)
        hint = f"in 'setup', create that StorageClass with the provisioner {PROVISIONER}"
        if name and name not in classes:
            return f"storage class {name!r} does not exist", hint, Fix("storage-class", name)
        if name and classes[name] != PROVISIONER:
            return f"storage class {name!r} needs the provisioner {classes[name]}", hint, None
    missing = references.first_missing(needed, found)
    scheduled = conditions_of(pod).get("PodScheduled", {})
    if scheduled.get("status") == "False":
        reason = str(scheduled.get("message", "")).partition(" preemption:")[0].removesuffix(".")
        reason = reason.partition(". no new claims")[0]
        if any(each in reason for each in SPREAD):
            count = max(NODES_MIN, len(health.documents(GroupKind(CORE, "Node"))) + 1)
            return reason, f"add 'nodes: {count}' to 'kubernetes'", Fix("nodes", str(count))
        if not missing:
            return reason, "change the sample, or label the fake nodes in 'setup'", None
    if missing:
        return missing, "create it in 'setup'", None
    for container in containers_of(pod):
        if message := (container.waiting or {}).get("message"):
            return message, "correct the sample, or create what the pod needs in 'setup'", None
    return "its containers have not started", "add an `expect` that waits for the pod", None


def _mountable(namespace: str, health: Health) -> dict[str, Document]:
    """Return the objects of a namespace by `Reference.path`."""
    found = dict[str, Document]()
    for kind in MOUNTED:
        for each in health.documents(kind):
            if each["metadata"]["namespace"] == namespace:
                found[f"{kind.kind.lower()}s/{each['metadata']['name']}"] = each
    return found
