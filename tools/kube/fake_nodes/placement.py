"""Chooses nodes for pods where no kube-scheduler runs. Pure.

A pod goes to the node with the fewest pods among those that its node selector, its required node
affinity and its tolerations allow. Resources and volumes are ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.node import is_ready

SCHEDULER: Final = "default-scheduler"
CORDONED: Final = "node.kubernetes.io/unschedulable"
"""DaemonSets tolerate this taint."""
NOT_READY: Final = "node.kubernetes.io/not-ready"
"""New nodes have this taint until the controller manager removes it, if there is one."""
REFUSING: Final = frozenset({"NoSchedule", "NoExecute"})
"""Effects of taints that keep pods off a node."""
OPERATORS: Final[Mapping[str, Callable[[str | None, Sequence[str]], bool]]] = {
    "In": lambda value, values: value in values,
    "NotIn": lambda value, values: value not in values,
    "Exists": lambda value, _: value is not None,
    "DoesNotExist": lambda value, _: value is None,
    "Gt": lambda value, values: _difference(value, values) > 0,
    "Lt": lambda value, values: _difference(value, values) < 0,
}


def waits_for_node(pod: Document) -> bool:
    """Return whether a pod has to be bound to a node."""
    spec = pod["spec"]
    return not (
        spec.get("nodeName")
        or spec.get("schedulingGates")
        or pod["metadata"].get("deletionTimestamp")
        or spec.get("schedulerName", SCHEDULER) != SCHEDULER
    )


def choose_node(pod: Document, nodes: Iterable[Document], load: Mapping[str, int]) -> str:
    """Return the name of the node for a pod; "" = none is allowed.

    Args:
        load: the number of pods by node.
    """
    names = [node["metadata"]["name"] for node in nodes if _allows(pod["spec"], node)]
    return min(names, key=lambda name: load.get(name, 0), default="")


def _allows(spec: Document, node: Document) -> bool:
    labels = node["metadata"].get("labels") or {}
    selector = spec.get("nodeSelector") or {}
    if any(labels.get(key) != value for key, value in selector.items()):
        return False
    ready = is_ready(node)
    taints = [
        taint
        for taint in node["spec"].get("taints") or ()
        if taint["effect"] in REFUSING and not (ready and taint["key"] == NOT_READY)
    ]
    if node["spec"].get("unschedulable"):
        taints.append({"key": CORDONED, "effect": "NoSchedule"})
    tolerations = spec.get("tolerations") or ()
    if not all(any(tolerates(each, taint) for each in tolerations) for taint in taints):
        return False
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    return required is None or any(_fits(term, node) for term in required["nodeSelectorTerms"])


def tolerates(toleration: Document, taint: Document) -> bool:
    """Return whether a toleration matches a taint. One without a key matches all keys."""
    if toleration.get("effect") not in {None, "", taint["effect"]}:
        return False
    if toleration.get("key") not in {None, "", taint["key"]}:
        return False
    exists = toleration.get("operator") == "Exists"
    return exists or toleration.get("value", "") == taint.get("value", "")


def _fits(term: Document, node: Document) -> bool:
    """Return whether a node fulfils all requirements of a term. An empty term fits no node."""
    labels = node["metadata"].get("labels") or {}
    fields = {"metadata.name": node["metadata"]["name"]}
    rules = [
        *((rule, labels) for rule in term.get("matchExpressions") or ()),
        *((rule, fields) for rule in term.get("matchFields") or ()),
    ]
    return bool(rules) and all(
        OPERATORS[rule["operator"]](values.get(rule["key"]), rule.get("values") or ())
        for rule, values in rules
    )


def _difference(value: str | None, values: Sequence[str]) -> int:
    """Return the difference of two numbers; 0 = one of them is no number, which fits nothing."""
    try:
        return int(value or "") - int(values[0])
    except (ValueError, IndexError):
        return 0
