"""What the objects have to become after each step: what they were in the first clean run.

Each further clean run teaches *learned masks*, for that step alone:

    a field that differs     may have any value. It may be absent only if it was in a clean run
    a text of several lines  still needs the lines that all clean runs have
    values of Secrets        that are equal in each clean run still have to be equal
    a number of objects      may be any between those of the clean runs
    a name that differs      is random, as a generated one is
    a role in a status list  may be on any item, after any step (`moving`)

A mask hides a value, but not whether a step changes it (`history`).
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec

from conclave.cluster.model.point import ANY
from conclave.tools.explore.objects.children import Place
from conclave.tools.explore.objects.compare import (
    UID,
    Difference,
    common_start,
    differences,
    lines_of,
    shown,
)
from conclave.tools.explore.objects.equal_pods import have_changed_places
from conclave.tools.explore.objects.equivalence import Equivalence
from conclave.tools.explore.objects.fields import CURRENT_GENERATION, OLD_GENERATION
from conclave.tools.explore.objects.history import History, deviations, history_of
from conclave.tools.explore.objects.ignore import rules_of
from conclave.tools.explore.objects.kinds import SECRET, GroupKind, KindNames
from conclave.tools.explore.objects.moving import moving_fields
from conclave.tools.explore.objects.snapshot import Naming, Objects, RandomName, Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.scenario.secret.hiding import Secrets

NAME: Final = "metadata.name"
VALUES_MAX: Final = 4
Values = dict[str | None, None]
"""In the order in which they were seen."""
OwnValues = dict[tuple[int, str, str], str]
"""By step, object and field: the values that one job has instead of those of the first job."""


class Mask(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is not compared, because it differs between clean runs."""

    object: str
    field: str
    """ "" = the number of such objects."""
    values: tuple[str, ...]
    """Some values of the clean runs after the first of `steps`, as a reader sees them."""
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
        self._histories: dict[int, list[History]] = {}
        """Both by step, with an item for each clean run."""
        self._random_names = defaultdict[RandomName, Values](dict)
        self._clean: dict[int, Objects] = {}
        self._varying: dict[tuple[int, str, str], Values] = {}
        """By step, object and field."""
        self._equal_secrets: dict[int, list[list[Place]]] = {}
        """By step: the fields of Secrets that have the same random value."""
        self._creations: list[Snapshot] = []
        self._used = set[str]()
        self._bare_matches = defaultdict[tuple[str, str], set[GroupKind]](set)
        """By entry of `ignore` and name of a kind: the kinds that it matched without a group."""
        self._names = KindNames()
        self.secrets = Secrets()
        """Those of the clean runs. `masks` hides them."""

    def knows(self, step: int) -> bool:
        """Whether a clean run has reached this step."""
        return step in self._clean

    def objects_of(self, snapshot: Snapshot) -> Objects:
        """Return the compared objects, with the titles of this search. A value keeps its words when
        the object that it names is deleted, so two moments of a run are comparable."""
        return Naming(snapshot, self._random_names, self._names).objects()

    def titles(self, snapshot: Snapshot) -> Callable[[Stored], str]:
        """Return `Naming.title_of` for this search."""
        return self._naming(snapshot).title_of

    def varies(self, title: str, field: str) -> bool:
        """Whether a field has a learned mask after any step; "" = the number of such objects."""
        return any((step, title, field) in self._varying for step in self._clean)

    def is_ignored(self, title: str, field: str) -> bool:
        """Whether `ignore` covers a field. It tries all rules, to record those that match."""
        kind = self._names.kind_in(title)
        is_ignored = False
        for entry, rules in self._rules.items():
            for rule in rules:
                if rule.covers(kind, title, field):
                    is_ignored = True
                    self._used.add(entry)
                    if rule.has_bare_kind:
                        self._bare_matches[entry, kind.kind].add(kind)
        return is_ignored

    def differences(
        self, step: int, snapshot: Snapshot, own: OwnValues | None = None
    ) -> list[Difference]:
        """Return the differences that no mask covers."""
        equivalence = self._equivalence(step, snapshot)

        def counts(it: Difference) -> bool:
            if own and it.found and own.get((step, it.object, it.field)) == it.found:
                return False
            return self._is_unmasked(step, it) and not equivalence.explains(it)

        objects, clean = self._sides(step, snapshot)
        found = differences(objects, clean, counts)
        if not found or have_changed_places(found, objects, clean):
            found = [it for places in self._equal_secrets[step] for it in _unequal(objects, places)]
        named = {each.place for each in found}
        damage = (each for each, is_damage in self._deviations(step, snapshot) if is_damage)
        return found + [each for each in damage if each.place not in named]

    def withdrawn(self, step: int, snapshot: Snapshot) -> list[Difference]:
        """Return the fields of withdrawn conditions, unless the run has raised none itself."""
        if not snapshot.raised:
            return []
        is_withdrawn = self._equivalence(step, snapshot).is_withdrawn
        found = differences(*self._sides(step, snapshot), is_withdrawn)
        return [each for each in found if self._is_unmasked(step, each)]

    def harmless_deviations(self, step: int, snapshot: Snapshot) -> list[Difference]:
        """Return the other masked values whose history differs from that of the clean runs."""
        return [it for it, is_damage in self._deviations(step, snapshot) if not is_damage]

    def kept_title(self, snapshot: Snapshot, stored: Stored) -> str | None:
        """Return the title of an object; None = `ignore` allows a run to replace it."""
        title = self.titles(snapshot)(stored)
        return None if self.is_ignored(title, UID) else title

    def varying_histories(self) -> Iterator[tuple[int, str, str]]:
        """Yield the step, the object and the field of damage that a search cannot detect, because
        the clean runs disagree on it."""
        for step, runs in sorted(self._histories.items()):
            for place in sorted(runs[0]):
                seen = {each[place] for each in runs if place in each}
                varies = len({each.has_changed for each in seen}) > 1
                if varies and any(it.is_damage for it in seen) and not self.is_ignored(*place):
                    yield step, *place

    def learn(self, step: int, snapshot: Snapshot) -> None:
        """Take the objects of a clean run."""
        self._snapshots[step].append(snapshot)
        if not self.knows(step):
            # No title is reported before the first clean run ends, so titles may still change.
            self._names = KindNames(self._names.kinds | snapshot.kinds)
        elif self.differences(step, snapshot) or self._has_other_nodes(step, snapshot):
            for _ in range(2):  # a namespace, then the objects in it
                self._learn_names(step, snapshot)
        else:
            self._histories[step].append(history_of(self._naming(snapshot)))
            return
        # The titles may have changed in the other steps too.
        self._varying = {}
        for number in self._snapshots:
            self._learn_masks(number)
        for moving in moving_fields(self._varying):
            for number, objects in self._clean.items():
                for field in moving.fields_in(objects):
                    seen = self._varying.setdefault((number, moving.object, field), {})
                    seen |= dict.fromkeys(sorted(moving.values, key=str))

    def learn_creations(self, snapshot: Snapshot) -> None:
        """Take the end of a clean run."""
        self._names.add(snapshot.kinds)
        self._creations.append(snapshot._replace(present=snapshot.created, deleted=()))

    def other_creations(self, snapshot: Snapshot) -> Iterator[tuple[str, int, int]]:
        """Yield each object that a run has created more or less often than any clean run, with
        that number, and the first clean run's."""
        found = self._count_creations(snapshot)
        clean = [self._count_creations(each) for each in self._creations or [Snapshot()]]
        for title in sorted(found.keys() | clean[0].keys()):
            if all(found[title] != it[title] for it in clean) and not self.is_ignored(title, ""):
                yield title, found[title], clean[0][title]

    @property
    def masks(self) -> list[Mask]:
        """The learned masks."""
        steps = defaultdict[tuple[str, str], list[int]](list)
        values = defaultdict[tuple[str, str], Values](dict)
        for (step, title, field), seen in sorted(self._varying.items()):
            steps[title, field].append(step)
            values.setdefault((title, field), seen)
        for (kind, prefix, _), seen in self._random_names.items():
            values[self._names.title(kind, "", prefix + ANY), NAME] |= seen
        masks, hide = list[Mask](), self.secrets.hide
        for (title, field), seen in sorted(values.items()):
            some = [None if each is None else hide(each) for each in list(seen)[:VALUES_MAX]]
            texts, after = tuple(shown(some)), tuple(steps[title, field])
            masks.append(Mask(object=hide(title), field=hide(field), values=texts, steps=after))
        return masks

    def varying_values(self, step: int, difference: Difference) -> list[str]:
        """Return the clean runs' values of a field with a learned mask; [] = it has none."""
        seen = self._varying.get((step, difference.object, difference.field), ())
        return [each for each in seen if each is not None]

    def unused_entries(self) -> list[str]:
        """Return the entries of `ignore` that have fitted nothing in any run."""
        self._match_clean_objects()
        return [entry for entry in self._rules if entry not in self._used]

    def ambiguous_entries(self) -> list[str]:
        """Return a note for each entry of `ignore` whose kind has matched in several API groups."""
        self._match_clean_objects()
        return [
            f"ignore: {entry!r} matches kinds of several API groups; to select one, write"
            f" {' or '.join(map(str, sorted(kinds)))}"
            for (entry, _), kinds in sorted(self._bare_matches.items())
            if len(kinds) > 1
        ]

    def _match_clean_objects(self) -> None:
        """Record the matches of `ignore` among objects and fields that have never differed."""
        for objects in self._clean.values():
            for title, group in objects.items():
                for field in {"", UID}.union(*group):
                    self.is_ignored(title, field)

    def _naming(self, snapshot: Snapshot) -> Naming:
        """Unlike in `objects_of`, a reference to a deleted object says so."""
        return Naming(snapshot, self._random_names, self._names, marks_deleted=True)

    def _count_creations(self, snapshot: Snapshot) -> Counter[str]:
        title_of = self.titles(snapshot)
        return Counter(title_of(each) for each in snapshot.created if each.is_compared)

    def _deviations(self, step: int, snapshot: Snapshot) -> Iterator[tuple[Difference, bool]]:
        found = deviations(history_of(self._naming(snapshot)), self._histories[step])
        return ((each, is_damage) for each, is_damage in found if self._is_relevant(each))

    def _equivalence(self, step: int, snapshot: Snapshot) -> Equivalence:
        return Equivalence(self._naming(snapshot), self._naming(self._snapshots[step][0]))

    def _has_other_nodes(self, step: int, snapshot: Snapshot) -> bool:
        """The properties know no placement, so they need a mask for a node that varies."""
        follows_pod = self._equivalence(step, snapshot).follows_pod
        return bool(differences(*self._sides(step, snapshot), follows_pod))

    def _is_unmasked(self, step: int, difference: Difference) -> bool:
        return not self.is_learned(step, difference) and self._is_relevant(difference)

    def _sides(self, step: int, snapshot: Snapshot) -> tuple[Objects, Objects]:
        """Return the objects of a run and of the first clean one. An object that is compared in
        one of them is so in both."""
        found, clean = self._naming(snapshot).objects(), self._clean[step]
        if missing := clean.keys() - found.keys():
            found = self._naming(snapshot).objects(missing)
        if extra := found.keys() - clean.keys():
            clean = self._naming(self._snapshots[step][0]).objects(extra)
        return found, clean

    def _is_relevant(self, difference: Difference) -> bool:
        """A controller may observe a generation that it has no reason to observe in a clean run."""
        is_ignored = self.is_ignored(*difference.place)
        is_newer = difference.clean is None and difference.found == CURRENT_GENERATION
        return not (is_ignored or is_newer or difference.clean == OLD_GENERATION)

    def is_learned(self, step: int, difference: Difference) -> bool:
        """Whether a learned mask covers a difference. Masks are narrow, because the variation may
        be a bug itself."""
        place = step, difference.object, difference.field
        if difference.is_of_history:
            return place in self.varying_histories()
        seen = self._varying.get(place)
        if seen is None:
            return False
        if not difference.field:
            counts = [int(each or 0) for each in seen]
            return min(counts) <= int(difference.found or 0) <= max(counts)
        if difference.found is None:
            return None in seen
        lines = [set(lines_of(each)) for each in seen if each is not None]
        return len(lines) < 2 or set.intersection(*lines) <= set(lines_of(difference.found))

    def _learn_masks(self, step: int) -> None:
        """Compare the later clean runs with the first one."""
        snapshots = self._snapshots[step]
        runs = [self._naming(each).objects() for each in snapshots]
        self._clean[step] = runs[0]
        self._equal_secrets[step] = self._equal_secrets_in(runs)
        self._histories[step] = [history_of(self._naming(each)) for each in snapshots]
        for later in snapshots[1:]:
            equivalence = self._equivalence(step, later)
            for each in differences(*self._sides(step, later), self._is_relevant):
                if equivalence.explains(each) and not equivalence.follows_pod(each):
                    continue
                seen = self._varying.setdefault((step, each.object, each.field), {each.clean: None})
                seen[each.found] = None

    def _equal_secrets_in(self, runs: Sequence[Objects]) -> list[list[Place]]:
        """Only Secrets count: other random values may be equal by chance, as two times are."""
        by_values = defaultdict[tuple[str | None, ...], list[Place]](list)
        secrets = [each for each in sorted(runs[0]) if self._names.kind_in(each) == SECRET]
        for title in secrets:
            for field in runs[0][title][0]:
                if field.startswith("data") and not self.is_ignored(title, field):
                    values = tuple(_value(run, (title, field)) for run in runs)
                    by_values[values].append((title, field))
        return [it for values, it in by_values.items() if all(values) and len(set(values)) > 1]

    def _learn_names(self, step: int, snapshot: Snapshot) -> None:
        """An extra object and a missing one of the same kind have a random name."""
        found, clean = (self._naming(it).objects() for it in (snapshot, self._snapshots[step][0]))
        names = defaultdict[tuple[GroupKind, str], list[str]](list)
        for each in differences(found, clean, self._is_relevant):
            if not each.field:
                names[self._names.kind_in(each.object), each.kind].append(_name_in(each.object))
        for (kind, side), own in names.items():
            others = names.get((kind, "missing" if side == "extra" else "extra"), ())
            for name in own:
                prefixes = [_fixed_part(name, other) for other in others if other != name]
                if prefixes and ANY not in name:
                    random = RandomName(kind, max(prefixes, key=len), len(name))
                    self._random_names[random][f'"{name}"'] = None


def _value(objects: Objects, place: Place) -> str | None:
    """Return a field of an object that has its title to itself."""
    group = objects.get(place[0], ())
    return group[0].get(place[1]) if len(group) == 1 else None


def _unequal(objects: Objects, places: Sequence[Place]) -> Iterator[Difference]:
    first, *others = places
    for place in others:
        if (value := _value(objects, place)) != _value(objects, first):
            yield Difference("wrong", *place, value, f"equal to {' '.join(first)}")


def _name_in(title: str) -> str:
    return title.partition(" ")[2].rpartition("/")[2]


def _fixed_part(name: str, other: str) -> str:
    """Return the whole words with which two names begin."""
    return re.sub(r"[A-Za-z0-9]*$", "", common_start([name, other]))
