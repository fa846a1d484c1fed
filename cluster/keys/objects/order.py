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

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from conclave.cluster.keys.objects.planned import Planned
from conclave.cluster.keys.objects.services import NODE_PORTS
from conclave.cluster.keys.writer import ENVELOPE_BYTES, Limits
from conclave.cluster.kubernetes.layout import CLAIMS, NAMESPACES, SERVICES, VOLUMES, Layout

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
OwnerKeys = Mapping[bytes, Sequence[bytes]]


def levels_for(
    objects: Mapping[bytes, Planned], owners: OwnerKeys, missing: Collection[bytes], layout: Layout
) -> dict[bytes, int]:
    """The level of each write. `missing` has the keys of the parents that do not exist."""
    owning = {key for keys in owners.values() for key in keys}

    def base(key: bytes, each: Planned) -> int:
        if each.outcome == "deleted":
            return DELETIONS
        if key in missing:
            return NAMESPACE if each.directory == NAMESPACES else DEFINITION
        if "." in each.directory:
            return UNDEFINED if layout.definition_key(each.directory) in missing else WITHOUT_OWNER
        if each.directory in (NAMESPACES, NODE_PORTS[0]):
            return FIRST
        if each.uid:
            return FIRST if each.directory in NEEDED_FIRST else WITHOUT_OWNER
        return USUAL_LEVELS.get(
            each.directory, LAST_OBJECTS // 2 if key in owning else LAST_OBJECTS
        )

    return levels_of({key: base(key, each) for key, each in objects.items()}, owners)


def merged(
    levels: dict[bytes, int], objects: Mapping[bytes, Planned], owners: OwnerKeys, limits: Limits
) -> dict[bytes, int]:
    """Make one level of the first ones, if they fit into a transaction."""
    # An owner that has owners itself must be seen before what it owns.
    late = (
        levels[key]
        for key, above in owners.items()
        if key in levels
        and objects[key].directory != VOLUMES
        and any(each in objects and objects[each].owners for each in above)
    )
    first_late = min(late, default=DELETIONS + 1)
    early = [key for key, level in levels.items() if FIRST <= level < first_late]
    size = ENVELOPE_BYTES + sum(objects[key].size for key in early)
    if len(early) <= limits.operations and size <= limits.request_bytes:
        return levels | dict.fromkeys(early, FIRST)
    return levels


def levels_of(bases: Mapping[bytes, int], owners: OwnerKeys) -> dict[bytes, int]:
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
