"""Compares the children after a change with those of an object that was created that way.

    found     the sample ──set──► ──change──► ──undo──► the sample again
    wanted    created as it is, created with the first value, with the second, and as it is

Children may keep a record of their history, such as the time of a restart or a count of updates.
That is not a difference.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.objects.children import (
    Children,
    Place,
    changed_places,
    difference_at,
    outermost,
)
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.snapshot import A_TIME
from conclave.tools.explore.properties.desired import MARKED

METADATA: Final = re.compile(r"(?:^|\.)metadata\.(?:annotations|labels|finalizers)\b")
DIGEST: Final = re.compile(rf"[{{]|{A_TIME}|(?=[A-Za-z]*[0-9])[A-Za-z0-9]{{6}}|[A-Za-z0-9+/]{{32}}")
"""In a label or an annotation that may depend on the history: a copy, a time, or a hash."""
NUMBER: Final = re.compile(r"([0-9]{1,9})")
CONTEXT: Final = 8
"""So many characters before a number identify it in another version of its text."""
NEED_OF_POD: Final = re.compile(
    r"^spec\.(?:template\.spec|volumeClaimTemplates)\b.*(?:"
    r"(?:secret|claim|serviceAccount|Class|scheduler|node|volume)Name$|(?:Ref|configMap)\.name$"
    r"|nodeSelector|requiredDuringScheduling)"
)
"""Such as `spec.template.spec.volumes[name=tls].secret.secretName`."""
HASH: Final = re.compile(r'sha256:\w+|^"[0-9]{8,}"$|\b(?=[a-f]*[0-9])(?=[0-9]*[a-f])[0-9a-f]{8,}\b')
"""Such as `5d8f7c9b`. A number counts only if it is the whole value."""
IMMUTABLE: Final = re.compile(
    r"StatefulSet\S* \S+ spec\.(?:selector|serviceName|podManagementPolicy|volumeClaimTemplates"
    r"|revisionHistoryLimit)\b"
    r"|(?:Deployment|DaemonSet|ReplicaSet)\S* \S+ spec\.selector\b"
    r"|Service\S* \S+ spec\.(?:clusterIPs?|loadBalancerClass)\b"
    r"|PersistentVolumeClaim\S* \S+ spec\."
    r"|Pod(?:\.core)? \S+ spec\.(?!containers\[[^]]*\]\.image$)"
    r"|(?:Cluster)?RoleBinding\S* \S+ roleRef\."
    r"|Secret\S* \S+ type$"
)
"""Titles and fields that the API server does not let an update change. A claim can only grow, and
only in some storage classes."""


def is_metadata(place: Place) -> bool:
    """Whether a place is where controllers keep hashes, revisions and times."""
    return bool(METADATA.search(place[1]))


def is_restored(first: Children, last: Children) -> bool:
    """Whether the next case can begin. A left-over annotation does not disturb it."""
    return all(map(is_metadata, changed_places(first, last)))


def may_block_pods(place: Place, value: str) -> bool:
    """Whether a pod template asks for an object or a node with a made-up name."""
    return bool(NEED_OF_POD.search(place[1]) and MARKED.search(value))


def is_opaque(place: Place, value: str | None) -> bool:
    """Whether a value is a hash, as that of a Secret is. It does not show what has changed it.

    A hash in an object's own metadata is only a record. In a pod template, it restarts the pods.
    """
    return not place[1].startswith("metadata.") and bool(HASH.search(value or ""))


def is_immutable(difference: Difference) -> bool:
    """Whether Kubernetes does not let a controller update the field of a difference."""
    return bool(IMMUTABLE.match(f"{difference.object} {difference.field}"))


def wrong_after(found: Sequence[Children], wanted: Sequence[Children]) -> list[list[Difference]]:
    """Return the differences after each change. Both lists begin with the unchanged state."""
    return [
        [
            difference_at(place, found[index], wanted[index])
            for place in sorted(outermost(changed_places(found[index], wanted[index])))
            if _counts(place, index, found, wanted)
        ]
        for index in range(1, len(found))
    ]


def is_left_to_autoscaler(difference: Difference, states: Iterable[Children]) -> bool:
    """Whether a difference is in the replicas of an autoscaler's target."""
    name = f'"{difference.object.rpartition("/")[2]}"'
    values = ((field, value) for each in states for (_, field), value in each.items())
    return difference.field == "spec.replicas" and ("spec.scaleTargetRef.name", name) in values


def is_count_in_text(difference: Difference, before: Children) -> bool:
    """Whether a text is right but for a count of the changes, as in `# generation 3`. The action
    has raised that number by one, although no creation has it that high."""
    found, wanted = (NUMBER.split(each or "") for each in (difference.found, difference.clean))
    if not difference.field or found[::2] != wanted[::2]:
        return False
    earlier = before.get(difference.place, "")
    return (
        all(
            int(right) < int(own) and f"{text[-CONTEXT:]}{int(own) - 1}" in earlier
            for text, own, right in zip(found[::2], found[1::2], wanted[1::2], strict=False)
            if own != right
        )
        and earlier != difference.found
    )


def rebased(base: Children, before: Children, after: Children, places: Iterable[Place]) -> Children:
    """Return `base` with the values of `after` at some places. Those at which it differs from
    `before` stay, because the two runs differ there without any change."""
    result = dict(base)
    for place in places:
        if base.get(place) != before.get(place):
            continue
        if place in after:
            result[place] = after[place]
        else:
            result.pop(place, None)
    return result


def has_other_objects(base: Children, changed: Children) -> bool:
    """Whether a change adds or removes a child. Other changes then reach more places, or fewer."""
    return any(not field for _, field in changed_places(base, changed))


def following_children(seen: Sequence[Observation]) -> set[str]:
    """Return the titles of the children that have followed two changes in a row."""
    effects = (changed_places(a.children, b.children) for a, b in pairwise(seen))
    titles = ({title for title, _ in each} for each in effects)
    return {title for first, second in pairwise(titles) for title in first & second}


def with_followed_children(
    seen: Sequence[Observation], following: Collection[str]
) -> Iterator[Observation]:
    """Yield a field's observations, with further children that the controller has reached.

    It gets to a place that has followed an earlier change of this field, if the child is among
    `following_children`.
    """
    followed = set[Place]()
    for each in seen:
        titles = {it.object for it in each.wrong if it.place in followed and it.object in following}
        yield replace(each, reached=titles.union(each.reached))
        followed |= changed_places(seen[0].children, each.children)


def is_digest(*values: str | None) -> bool:
    """Whether a value may be computed from other values."""
    return any(DIGEST.search(each) for each in values if each)


def _counts(
    place: Place, index: int, found: Sequence[Children], wanted: Sequence[Children]
) -> bool:
    values = [each.get(place) for each in found]
    is_asked = wanted[index].get(place) != wanted[index - 1].get(place)
    is_kept = values[index] == values[index - 1]
    if is_metadata(place):
        if is_asked and not is_digest(values[index], wanted[index].get(place)):
            return True
        is_lost = "metadata.labels" in place[1] and values[index] is None and not is_kept
        return is_lost or (is_asked and is_kept)
    if is_asked:
        return True
    if is_kept:  # an earlier change has caused it
        return False
    if not place[1]:  # an extra object may be the record of a change, as a backup is
        return values[index] is None
    is_counter = values[-1] != values[0] and len(set(values)) > 2
    return not (is_counter or A_TIME in (values[index] or ""))
