"""Recognises a run in which equal pods have only changed places. Pure.

    status.primary            "db-1" instead of "db-0"
    the label `role`          on db-1 instead of db-0

Pods are *equal* if their names differ only in the ordinal. Chance decides which of them is ready
first. All objects have to agree on the change: a Service that still selects db-0 is a difference.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.fields import Fields
from conclave.tools.explore.objects.snapshot import Objects, whole_names

NUMBERED_POD: Final = re.compile(r"Pod(?:\.core)? [^/]+/(?P<name>.+-\d+)")
ROLE: Final = re.compile(r"status\b|metadata\.(?:labels|annotations)\b")
"""The fields in which equal pods may differ."""


def have_changed_places(differences: Sequence[Difference], found: Objects, clean: Objects) -> bool:
    """Whether another order of equal pods explains all differences of a run."""
    matches = map(NUMBERED_POD.fullmatch, found.keys() & clean.keys())
    names = {each["name"]: each[0] for each in matches if each}
    if not (names and differences and all(each.field for each in differences)):
        return False
    pods, places = whole_names(names), dict[str, str]()
    for each in differences:
        pairs = _pairs(each, differences, pods)
        if not pairs or any(places.setdefault(own, other) != other for own, other in pairs):
            return False
    if len(set(places.values())) < len(places):
        return False
    # A pod whose place is taken gets one that has become free.
    taken, free = {*places.values()} - places.keys(), places.keys() - {*places.values()}
    places |= zip(sorted(taken), sorted(free), strict=True)
    if not all(_has_role_of(own, other, names, found, clean) for own, other in places.items()):
        return False
    shared = (title for title in found.keys() & clean.keys() if not pods.search(title))
    return all(
        _mentions(found[it], pods, places) == _mentions(clean[it], pods, {}) for it in shared
    )


def _pairs(
    difference: Difference, others: Sequence[Difference], pods: re.Pattern[str]
) -> list[tuple[str, str]]:
    """Return each pod of the run with the one whose place it has; [] = that explains nothing."""
    place = f"{difference.object} {difference.field}"
    if not (own := pods.findall(place)):
        found, clean = difference.found or "", difference.clean or ""
        if _without_ordinals(found, pods) != _without_ordinals(clean, pods):
            return []
        return list(zip(pods.findall(found), pods.findall(clean), strict=False))
    for_any_pod = _without_ordinals(place, pods)
    for each in others if ROLE.match(difference.field) else ():
        other = f"{each.object} {each.field}"
        is_mirror = (each.found, each.clean) == (difference.clean, difference.found)
        is_role = not pods.search(each.found or "")  # two pods may have each other's addresses
        if is_mirror and is_role and _without_ordinals(other, pods) == for_any_pod:
            return list(zip(own, pods.findall(other), strict=False))
    return []


def _without_ordinals(text: str, pods: re.Pattern[str]) -> str:
    """Return the text that is the same for all equal pods."""
    return pods.sub(lambda found: found[0].rpartition("-")[0], text)


def _has_role_of(
    own: str, other: str, titles: Mapping[str, str], found: Objects, clean: Objects
) -> bool:
    """Whether a pod has the labels of the one whose place it has, apart from name and ordinal."""

    def role(name: str, objects: Objects) -> set[tuple[str, str]]:
        fields, ordinal = objects[titles[name]][0].items(), f'"{name.rpartition("-")[2]}"'
        labels = ((path, it) for path, it in fields if path.startswith("metadata.labels"))
        return {(path, it) for path, it in labels if name not in it and it != ordinal}

    return role(own, found) == role(other, clean)


def _mentions(
    objects: Sequence[Fields], pods: re.Pattern[str], places: Mapping[str, str]
) -> Counter[str]:
    texts = (text for fields in objects for text in fields.values())
    return Counter(places.get(name, name) for text in texts for name in pods.findall(text))
