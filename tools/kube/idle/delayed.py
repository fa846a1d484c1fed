"""Finds work that Kubernetes will do soon, but that is in none of its queues. Pure.

The namespace controller begins 5 s after a deletion, and the job controller collects the changes
of pods for 1 s. Each rule has a time limit, because the work may be blocked forever.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Final

from conclave.tools.kube.api import conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.node import time_of
from conclave.tools.kube.fake_nodes.placement import waits_for_node
from conclave.tools.kube.fake_nodes.pod_status import TERMINAL
from conclave.tools.kube.informer import key_of

NAMESPACE_S: Final = 30.0
POD_S: Final = 10.0
JOB_TRACKING: Final = "batch.kubernetes.io/job-tracking"


def of_namespace(namespace: Document, keys: Iterable[str], now: datetime) -> str:
    """Return the work that is due for a namespace; "" = none.

    Args:
        keys: the keys of all objects. An object that outlasts the namespace controller's first
            pass waits for a finalizer.
    """
    name, deleted = key_of(namespace), time_of(namespace["metadata"], "deletionTimestamp")
    if not _is_recent(deleted, now, NAMESPACE_S):
        return ""
    is_blocked = conditions_of(namespace) and any(f"/{name}/" in key for key in keys)
    return "" if is_blocked else f"namespace {name} is being deleted"


def of_job_pod(pod: Document, now: datetime) -> str:
    """Return the work that is due for the pod of a job; "" = none."""
    has_ended = pod.get("status", {}).get("phase") in TERMINAL
    if not has_ended or JOB_TRACKING not in (pod["metadata"].get("finalizers") or ()):
        return ""
    times = (time_of(each, "lastTransitionTime") for each in conditions_of(pod).values())
    ended = max(filter(None, times), default=None)
    return (
        f"pod {key_of(pod)} has not been counted by its Job"
        if _is_recent(ended, now, POD_S)
        else ""
    )


def of_unbound_pod(pod: Document, now: datetime) -> str:
    """Return the work that the scheduler has with a pod; "" = none."""
    is_new = _is_recent(time_of(pod["metadata"], "creationTimestamp"), now, POD_S)
    if is_new and waits_for_node(pod) and "PodScheduled" not in conditions_of(pod):
        return f"pod {key_of(pod)} has not been scheduled"
    return ""


def _is_recent(moment: datetime | None, now: datetime, seconds: float) -> bool:
    return moment is not None and (now - moment).total_seconds() < seconds
