"""Tells which changes of objects need Kubernetes' own controllers, and which only a rollout."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Any, Final, NamedTuple

from conclave.tools.explore.objects.kinds import STATEFUL_SET, GroupKind
from conclave.tools.explore.objects.stored import Stored

WORKLOADS: Final = (GroupKind("apps", "Deployment"), GroupKind("apps", "DaemonSet"), STATEFUL_SET)


class Backlog(NamedTuple):
    """The work that awaits a paused controller manager."""

    rollouts: list[Stored]
    """The workloads whose spec differs only in its pod template."""
    reverted: list[Stored]
    """The workloads that have their old spec again, but a status of an earlier generation."""
    has_other_work: bool
    """An object is new or deleted, or a workload has another change, such as its replicas."""


def backlog_of(before: Iterable[Stored], now: Iterable[Stored]) -> Backlog:
    """Compare the objects with those at the beginning of the pause."""
    old, new = ({each.uid: each for each in objects} for objects in (before, now))
    rollouts, reverted, has_other_work = list[Stored](), list[Stored](), old.keys() != new.keys()
    for uid, stored in new.items():
        if uid not in old or old[uid] is stored:
            continue
        document = _document_of(stored)
        has_other_work |= "deletionTimestamp" in document["metadata"]
        if stored.kind not in WORKLOADS:
            continue
        old_spec, spec = _document_of(old[uid])["spec"], document["spec"]
        if old_spec | {"template": spec["template"]} != spec:
            has_other_work = True
        elif old_spec != spec:
            rollouts.append(stored)
        elif not _has_observed_generation(document):
            reverted.append(stored)
    return Backlog(rollouts, reverted, has_other_work)


def may_be_recreated(deleted: Iterable[Stored], present: Iterable[Stored]) -> bool:
    """Whether a workload is gone. Operators delete one to change an immutable field, and pause."""
    gone = {(each.kind, each.name) for each in deleted if each.kind in WORKLOADS}
    return bool(gone.difference((each.kind, each.name) for each in present))


@lru_cache(maxsize=64)  # each wait looks at the same few objects several times
def _document_of(stored: Stored) -> dict[str, Any]:
    return stored.document


def _has_observed_generation(workload: dict[str, Any]) -> bool:
    observed = workload.get("status", {}).get("observedGeneration")
    return bool(observed == workload["metadata"]["generation"])
