"""Recognises a run in which equal pods have only changed places. Pure.

    status.primary            "db-1" instead of "db-0"
    the label `role`          on db-1 instead of db-0

Pods are *equal* if their names differ only in the ordinal. Chance decides which of them is ready
first. All objects have to agree on the change: a Service that still selects db-0 is a difference.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.fields import Fields
from conclave.tools.explore.objects.snapshot import Objects, whole_names

NUMBERED_POD: Final = re.compile(r"Pod(?:\.core)? [^/]+/(?P<name>.+-\d+)")
ROLE: Final = re.compile(r"status\b|metadata\.(?:labels|annotations)\b")
"""The fields in which equal pods may differ."""


class _Pods:
    """Finds the names of some pods in texts."""

    def __init__(self, names: Collection[str]) -> None:
        self._pattern = whole_names(names)

    def named_in(self, text: str | None) -> list[str]:
        """Return the pods in a text, in their order."""
        return self._pattern.findall(text or "")

    def without_ordinals(self, text: str | None) -> str | None:
        """Return the text that is the same for all equal pods."""
        return text and self._pattern.sub(lambda found: found[0].rpartition("-")[0], text)


def have_changed_places(differences: Sequence[Difference], found: Objects, clean: Objects) -> bool:
    """Whether another order of equal pods explains all differences of a run."""
    matches = map(NUMBERED_POD.fullmatch, found.keys() & clean.keys())
    names = {each["name"]: each[0] for each in matches if each}
    if not (names and differences and all(each.field for each in differences)):
        return False
    pods, places = _Pods(names), dict[str, str]()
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
    shared = (title for title in found.keys() & clean.keys() if not pods.named_in(title))
    return all(
        _mentions(found[it], pods, places) == _mentions(clean[it], pods, {}) for it in shared
    )


def _pairs(
    difference: Difference, others: Sequence[Difference], pods: _Pods
) -> list[tuple[str, str]]:
    """Return each pod of the run with the one whose place it has; [] = that explains nothing."""
    place = f"{difference.object} {difference.field}"
    if not (own := pods.named_in(place)):
        values = difference.found, difference.clean
        if pods.without_ordinals(values[0]) != pods.without_ordinals(values[1]):
            return []
        return list(zip(*map(pods.named_in, values), strict=False))
    for each in others if ROLE.match(difference.field) else ():
        other = f"{each.object} {each.field}"
        is_mirror = (each.found, each.clean) == (difference.clean, difference.found)
        is_role = not pods.named_in(each.found)  # two pods may have each other's addresses
        if is_mirror and is_role and pods.without_ordinals(other) == pods.without_ordinals(place):
            return list(zip(own, pods.named_in(other), strict=False))
    return []


def _has_role_of(
    own: str, other: str, titles: Mapping[str, str], found: Objects, clean: Objects
) -> bool:
    """Whether a pod has the labels of the one whose place it has, apart from name and ordinal."""

    def role(name: str, objects: Objects) -> set[tuple[str, str]]:
        fields, ordinal = objects[titles[name]][0].items(), f'"{name.rpartition("-")[2]}"'
        labels = ((path, it) for path, it in fields if path.startswith("metadata.labels"))
        return {(path, it) for path, it in labels if name not in it and it != ordinal}

    return role(own, found) == role(other, clean)


def _mentions(objects: Sequence[Fields], pods: _Pods, places: Mapping[str, str]) -> Counter[str]:
    texts = (text for fields in objects for text in fields.values())
    return Counter(places.get(name, name) for text in texts for name in pods.named_in(text))
