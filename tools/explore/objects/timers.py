"""Finds the workloads whose status Kubernetes will still change, although it has no work now.

A ready pod counts as available only after its workload's `minReadySeconds`. A rollout waits for
that too.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.objects.stored import Stored

AWAITED_MAX_S: Final = 30
"""No run waits for a longer `minReadySeconds`."""
READY: Final = ("readyReplicas", "numberReady")
AVAILABLE: Final = ("availableReplicas", "numberAvailable")
UNAVAILABLE: Final = ("unavailableReplicas", "numberUnavailable")
"""The second keys are those of a DaemonSet."""


def has_timer(objects: Iterable[Stored]) -> bool:
    """Whether a ready pod will soon count as available."""
    for each in objects:
        if each.kind.group == "apps" and "minReadySeconds" in each.text:
            document = each.document
            is_awaited = 0 < _min_ready_s(document) <= AWAITED_MAX_S
            if is_awaited and _count(document, READY) > _count(document, AVAILABLE):
                return True
    return False


def late_fields(kind: GroupKind, document: dict[str, Any]) -> Sequence[str]:
    """Return the fields of an object that come to rest too late for a comparison."""
    if kind.group == "apps" and _min_ready_s(document) > AWAITED_MAX_S:
        return [f"status.{key}" for key in (*AVAILABLE, *UNAVAILABLE)]
    return ()


def _min_ready_s(workload: dict[str, Any]) -> int:
    return int(workload.get("spec", {}).get("minReadySeconds", 0))


def _count(workload: dict[str, Any], keys: Sequence[str]) -> int:
    return sum(workload.get("status", {}).get(key, 0) for key in keys)
