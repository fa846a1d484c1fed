"""Puts the writes of objects into *levels*. Each level is committed before the next begins.

    ServiceAccounts, claims ─► objects without owners ─► what those own ─► … ─► the Namespace

- The garbage collector deletes an object whose owner does not exist, so owners come first.
- It also remembers the UIDs of deleted owners. If it sees a Pod before its ReplicaSet, it examines
  that ReplicaSet, remembers the Deployment as deleted, and deletes both. So a pause lets it see
  each level before the next.
- During a pause, a controller would create what its object lacks, with new UIDs, and a StatefulSet
  would get empty volumes. The API server creates nothing without the Namespace, so that comes last.

If the Namespace exists, there are no pauses, and the first levels are one transaction if they fit.

A missing definition comes after its objects, which no client sees until then. What they own follows
after a pause, so that the garbage collector finds the kind of its owner.

Source: kubernetes pkg/controller/garbagecollector (absentOwnerCache, addDependentToOwners), and
k8s.io/apiserver pkg/admission/plugin/namespace/lifecycle.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from conclave.cluster.kubernetes.layout import CLAIMS, SERVICES

UNDEFINED: Final = -1_000
DEFINITION: Final = -1
FIRST: Final = 0
WITHOUT_OWNER: Final = 1
LAST_OBJECTS: Final = 1_000
NAMESPACE: Final = 2_000
DELETIONS: Final = 3_000
NEEDED_FIRST: Final = frozenset({"serviceaccounts", CLAIMS})
"""Without them, a controller deletes the Secret of a token, or creates an empty claim."""
USUAL_LEVELS: Final = {
    **dict.fromkeys(("cronjobs", "daemonsets", "deployments", "statefulsets", SERVICES), 2),
    **dict.fromkeys(("jobs", "replicasets", CLAIMS), 3),
}
"""For encrypted objects, whose owners are unknown. An operator's custom resource may own any."""
PAUSE_S: Final = 0.5
PAUSE_PER_OBJECT_S: Final = 0.001
PAUSE_S_MAX: Final = 15.0


def base_level(directory: str, *, is_encrypted: bool, is_owner: bool) -> int:
    """The level of an object, unless its owners need a later one."""
    if not is_encrypted:
        return FIRST if directory in NEEDED_FIRST else WITHOUT_OWNER
    if "." in directory:
        return WITHOUT_OWNER
    return USUAL_LEVELS.get(directory, LAST_OBJECTS // 2 if is_owner else LAST_OBJECTS)


def levels_of(
    bases: Mapping[bytes, int], owners: Mapping[bytes, Sequence[bytes]]
) -> dict[bytes, int]:
    """The level of each key in `bases`. Objects that own each other get an arbitrary order."""
    levels: dict[bytes, int] = {}
    for start in bases:
        path = {} if start in levels else {start: None}
        while path:
            key = next(reversed(path))
            above = [each for each in owners.get(key, ()) if each in bases and each not in path]
            if unknown := [each for each in above if each not in levels]:
                path[unknown[0]] = None
            else:
                levels[key] = max([bases[key], *(levels[each] + 1 for each in above)])
                del path[key]
    return levels


def pause_s(objects: int) -> float:
    """The time in which Kubernetes' controllers see this many new objects."""
    return min(PAUSE_S + objects * PAUSE_PER_OBJECT_S, PAUSE_S_MAX)
