"""Recognises two values that read differently, although the runs show that they are equal. Pure.

equal as stored          only the words for a UID, an address, a name or a time differ
another node             both values name the node of the same pod, which the scheduler chose
a withdrawn condition    one run has added it as true and made it false; the other never had it
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from functools import cached_property
from itertools import product

from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.fields import CONDITION, FALSE, fields_of
from conclave.tools.explore.objects.kinds import POD
from conclave.tools.explore.objects.snapshot import Naming, whole_names


class Equivalence:
    """A run and a clean run."""

    def __init__(self, found: Naming, clean: Naming) -> None:
        self._sides = found, clean
        self._reworded: dict[str, set[str]] = {}
        """By title: the fields that are equal as stored, but not in words."""

    def explains(self, difference: Difference) -> bool:
        """Whether the two values of a difference are equal after all."""
        rules = self._is_equal_as_stored, self.follows_pod, self.is_withdrawn
        return bool(difference.field) and any(rule(difference) for rule in rules)

    def is_withdrawn(self, difference: Difference) -> bool:
        """Whether a field belongs to a withdrawn condition."""
        if (condition := CONDITION.match(difference.field)) is None:
            return False
        seen = [_condition_in(each, difference.object, condition["type"]) for each in self._sides]
        return (True, {FALSE}) in seen and (False, {None}) in seen

    def _is_equal_as_stored(self, difference: Difference) -> bool:
        """The words may be in the path too, as in a map whose keys are addresses."""
        title, sides = difference.object, self._sides
        if title not in self._reworded:
            self._reworded[title] = set()
            found, clean = (_count_fields(each, title) for each in sides)
            unequal = {path for (path, _), _ in found.items() ^ clean.items()}
            for path, value in (each for each in found if each[0] not in unequal):
                if len({each.plain(f"{path} {value}") for each in sides}) > 1:
                    self._reworded[title].update(_dotted(each.plain(path)) for each in sides)
        return _dotted(difference.field) in self._reworded[title]

    def follows_pod(self, difference: Difference) -> bool:
        """Whether two values differ only in nodes, as the placement of the pods does."""
        if not (difference.found and difference.clean and self._moves):
            return False
        # A value that belongs to one pod has to follow that pod.
        place = f"{difference.object} {difference.field}"
        own = [pod for pod in self._moves if whole_names([pod.rpartition("/")[2]]).search(place)]
        moves = {pair for pod in own or self._moves for pair in self._moves[pod]}
        nodes = whole_names({node for pair in moves for node in pair}).pattern
        found, clean = (re.split(f"({nodes})", it) for it in (difference.found, difference.clean))
        return found[::2] == clean[::2] and {*zip(found[1::2], clean[1::2], strict=True)} <= moves

    @cached_property
    def _moves(self) -> dict[str, Sequence[tuple[str, str]]]:
        """By a pod's title: its node's name in both runs, and its node's address in both."""
        found, clean = map(_nodes_of, self._sides)
        return {
            pod: [it for both in product(found[pod], clean[pod]) for it in zip(*both, strict=True)]
            for pod in found.keys() & clean.keys()
        }


def _count_fields(side: Naming, title: str) -> Counter[tuple[str, str]]:
    """Count the stored paths and values of the objects with a title. A CRD is too large."""
    objects = (each for each in side.present[title] if not each.is_definition)
    return Counter(item for it in objects for item in fields_of(it.kind, it.text).items())


def _condition_in(side: Naming, title: str, name: str) -> tuple[bool, set[str | None]]:
    """Return whether a condition was true when an object with this title first had it, and its
    status in each such object."""
    objects, path = side.present[title], f"status.conditions[type={name}].status"
    was_raised = any((each.uid, name) in side.snapshot.raised for each in objects)
    return was_raised, {fields_of(each.kind, each.text).get(path) for each in objects}


def _nodes_of(side: Naming) -> dict[str, list[tuple[str, str]]]:
    """By a pod's title: the name and address of its node, unless the pod asked for the node."""
    first = {each.uid: each for each in side.snapshot.created}
    found = defaultdict[str, list[tuple[str, str]]](list)
    for pod in (it for it in side.snapshot.present if it.kind == POD and it.uid in first):
        document = pod.document
        node = document.get("spec", {}).get("nodeName")
        if node and f'"{node}"' not in first[pod.uid].text:
            address = document.get("status", {}).get("hostIP", node)
            found[side.title_of(pod)].append((node, address))
    return found


def _dotted(path: str) -> str:
    """A key gets brackets when words replace a part of it."""
    return path.replace("[", ".").replace("]", "")
