"""Reads the work queues of the controller manager and the scheduler from their metrics. Pure."""

from __future__ import annotations

from collections import Counter
from typing import Final

from conclave.cluster.observe.prometheus import read_samples

ADDED: Final = "workqueue_adds_total"
FINISHED: Final = "workqueue_work_duration_seconds_count"


def busy_queues(metrics: str) -> list[str]:
    """Return the controller manager's queues that have taken more items than they have finished.
    An item that waits for its next attempt is in no queue."""
    left = Counter[str]()
    for each in read_samples(metrics, ADDED, FINISHED):
        left[each.labels.get("name", "")] += round(each.value) * (1 if each.name == ADDED else -1)
    return [queue for queue, items in left.items() if items]


def has_started(metrics: str) -> bool:
    """Return whether the controllers get objects. The controller manager is healthy earlier. The
    garbage collector is the last to begin, after all other controllers."""
    return any(
        each.value and each.labels.get("name") == "garbage_collector_graph_changes"
        for each in read_samples(metrics, FINISHED)
    )


def has_pods_to_place(metrics: str) -> bool:
    """Return whether the scheduler is about to try a pod. Unschedulable pods do not count."""
    return any(
        each.value and each.labels.get("queue") in ("active", "backoff")
        for each in read_samples(metrics, "scheduler_pending_pods")
    )
