"""Reads the work queues of the controller manager and the scheduler from their metrics. Pure."""

from __future__ import annotations

import re
from collections import Counter
from typing import Final

QUEUE_COUNTER: Final = re.compile(
    r'\nworkqueue_(adds_total|work_duration_seconds_count)\{.*?name="(.*?)".*\} (\S+)'
)
"""Matches `workqueue_adds_total{name="deployment"} 12`."""
COLLECTED: Final = re.compile(
    r'\nworkqueue_work_duration_seconds_count\{.*?name="garbage_collector_graph_changes".*\} [1-9]'
)
"""Matches `workqueue_work_duration_seconds_count{name="garbage_collector_graph_changes"} 7`."""
WAITING_PODS: Final = re.compile(r'\nscheduler_pending_pods\{queue="(?:active|backoff)"\} [1-9]')
"""Matches `scheduler_pending_pods{queue="active"} 2`."""


def busy_queues(metrics: str) -> list[str]:
    """Return the controller manager's queues that have taken more items than they have finished.
    An item that waits for its next attempt is in no queue."""
    left = Counter[str]()
    for counter, queue, value in QUEUE_COUNTER.findall(f"\n{metrics}"):
        left[queue] += round(float(value)) * (1 if counter == "adds_total" else -1)
    return [queue for queue, items in left.items() if items]


def has_started(metrics: str) -> bool:
    """Return whether the controllers get objects. The controller manager is healthy earlier. The
    garbage collector is the last to begin, after all other controllers."""
    return COLLECTED.search(metrics) is not None


def has_pods_to_place(metrics: str) -> bool:
    """Return whether the scheduler is about to try a pod. Unschedulable pods do not count."""
    return WAITING_PODS.search(metrics) is not None
