"""What the objects have to become after each step: what they were in the first clean run.

Each further clean run teaches *learned masks*, for that step alone:

    a field that differs     may have any value. It may be absent only if it was in a clean run
    a number of objects      may be any between those of the clean runs
    a name that differs      is random, as a generated one is
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from conclave.cluster.model.point import ANY
from conclave.tools.explore.objects.compare import Difference, common_start, differences, shown
from conclave.tools.explore.objects.ignore import rules_of
from conclave.tools.explore.objects.snapshot import Objects, RandomName, Snapshot

NAME: Final = "metadata.name"
VALUES_MAX: Final = 4
Values = dict[str | None, None]
"""In the order in which they were seen."""


class Mask(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is not compared, because it differs between clean runs."""

    object: str
    field: str
    """ "" = the number of such objects."""
    values: tuple[str, ...]
    """Some values of the clean runs, as a reader sees them."""
    steps: tuple[int, ...]
    """It holds after these steps; 0 = after the start of the services. () = always."""


class Expected:
    """The clean runs of one search.

    Raises:
        BadDrill: an entry of `ignore` cannot be read.
    """

    def __init__(self, ignore: Sequence[str] = ()) -> None:
        self._rules = {entry: rules_of(entry) for entry in ignore}
        self._snapshots = defaultdict[int, list[Snapshot]](list)
        """By step. Those after the first one have taught a mask."""
        self._random = defaultdict[RandomName, Values](dict)
        self._clean: dict[int, Objects] = {}
        self._varying: dict[tuple[int, str, str], Values] = {}
        """By step, object and field."""
        self._creations: list[Snapshot] = []
        self._used = set[str]()

    def knows(self, step: int) -> bool:
        """Whether a clean run has reached this step."""
        return step in self._clean

    def differences(self, step: int, snapshot: Snapshot) -> list[Difference]:
        """Return what no mask excuses."""
        return differences(
            snapshot.objects(self._random),
            self._clean[step],
            lambda it: not self.is_learned(step, it) and not self._is_ignored(it.object, it.field),
        )

    def learn(self, step: int, snapshot: Snapshot) -> None:
        """Take the objects of a clean run."""
        if self.knows(step) and not self.differences(step, snapshot):
            return
        self._snapshots[step].append(snapshot)
        self._learn_names(step, snapshot)
        self._varying = {}
        for number, (first, *others) in self._snapshots.items():
            self._clean[number] = clean = first.objects(self._random)
            for other in others:
                for each in differences(other.objects(self._random), clean, self._counts):
                    place = number, each.object, each.field
                    self._varying.setdefault(place, {each.clean: None})[each.found] = None

    def learn_creations(self, snapshot: Snapshot) -> None:
        """Take the end of a clean run."""
        self._creations.append(snapshot._replace(present=snapshot.created, deleted=()))

    def other_creations(self, snapshot: Snapshot) -> Iterator[tuple[str, int, int]]:
        """Yield each object that a run has created more or less often than any clean run, with
        that number, and the first clean run's."""
        found = snapshot.creations(self._random)
        clean = [each.creations(self._random) for each in self._creations] or [Counter()]
        for title in sorted(found.keys() | clean[0].keys()):
            if all(found[title] != it[title] for it in clean) and not self._is_ignored(title, ""):
                yield title, found[title], clean[0][title]

    @property
    def masks(self) -> list[Mask]:
        """The learned masks."""
        steps = defaultdict[tuple[str, str], list[int]](list)
        values = defaultdict[tuple[str, str], Values](dict)
        for (step, title, field), seen in sorted(self._varying.items()):
            steps[title, field].append(step)
            values[title, field] |= seen
        for (kind, prefix, _), seen in self._random.items():
            values[f"{kind} {prefix}{ANY}", NAME] |= seen
        return [
            Mask(
                object=title,
                field=field,
                values=tuple(shown(list(seen)[:VALUES_MAX])),
                steps=tuple(steps[title, field]),
            )
            for (title, field), seen in sorted(values.items())
        ]

    def unused_entries(self) -> list[str]:
        """Return the entries of `ignore` that have fitted nothing in any run."""
        for objects in self._clean.values():
            for title, group in objects.items():
                for field in {"", *(path for fields in group for path in fields)}:
                    self._is_ignored(title, field)
        return [entry for entry in self._rules if entry not in self._used]

    def _counts(self, difference: Difference) -> bool:
        return not self._is_ignored(difference.object, difference.field)

    def _is_ignored(self, title: str, field: str) -> bool:
        rules = self._rules.items()
        entries = {entry for entry, own in rules if any(it.covers(title, field) for it in own)}
        self._used |= entries
        return bool(entries)

    def is_learned(self, step: int, difference: Difference) -> bool:
        """Whether a learned mask covers a difference."""
        seen = self._varying.get((step, difference.object, difference.field))
        if seen is None:
            return False
        if difference.field:
            return difference.found is not None or None in seen
        counts = [int(each or 0) for each in seen]
        return min(counts) <= int(difference.found or 0) <= max(counts)

    def _learn_names(self, step: int, snapshot: Snapshot) -> None:
        """An extra object and a missing one of the same kind have a random name."""
        for _ in range(2 if self.knows(step) else 0):  # a namespace, then the objects in it
            found, clean = (it.objects(self._random) for it in (snapshot, self._snapshots[step][0]))
            whole = [each for each in differences(found, clean, self._counts) if not each.field]
            names = [(it.kind, *_kind_and_name(it.object)) for it in whole]
            for how, kind, name in (each for each in names if ANY not in each[2]):
                others = (it[2] for it in names if it[0] != how and it[1] == kind and it[2] != name)
                prefixes = (_fixed_part(name, other) for other in others)
                if (prefix := max(prefixes, key=len, default=None)) is not None:
                    self._random[RandomName(kind, prefix, len(name))][f'"{name}"'] = None


def _kind_and_name(title: str) -> tuple[str, str]:
    kind, _, place = title.partition(" ")
    return kind, place.rpartition("/")[2]


def _fixed_part(name: str, other: str) -> str:
    """Return the whole words with which two names begin."""
    return re.sub(r"[A-Za-z0-9]*$", "", common_start([name, other]))
