"""The *children* of a custom resource: the objects that its controller writes, as flat values.

    ("ConfigMap default/db", "")             "1", the number of such objects
    ("ConfigMap default/db", "data.size")    "\\"2\\""

They have no status, and none of the objects that Kubernetes derives from them, such as pods.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from typing import Final, TypeAlias

from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.kinds import JOB, GroupKind
from conclave.tools.explore.objects.snapshot import Objects, Snapshot

Place: TypeAlias = tuple[str, str]
"""The title of an object, and a field."""
Children: TypeAlias = Mapping[Place, str]
OF_HISTORY: Final = frozenset({JOB, GroupKind("apps", "ControllerRevision")})
"""Objects of these kinds record what has happened, and not what is desired."""


def only_children(snapshot: Snapshot, parents: Collection[str]) -> Snapshot:
    """Return a snapshot in which only children are compared. `parents` are UIDs."""
    skipped = {*parents, *(each.uid for each in snapshot.created if each.is_of_kubernetes)}
    return snapshot._replace(
        present=[
            it._replace(is_compared=False) if it.uid in skipped or it.kind in OF_HISTORY else it
            for it in snapshot.present
        ]
    )


def flat(objects: Objects) -> dict[Place, str]:
    """Return the values of objects. Those with a generated name share their places."""
    values = defaultdict[Place, set[str]](set)
    for title, group in objects.items():
        values[title, ""].add(str(len(group)))
        for fields in group:
            for field, value in fields.items():
                if not field.startswith(("status.", "status[")):
                    values[title, field].add(value)
    return {place: " or ".join(sorted(each)) for place, each in values.items()}


def titles_in(children: Children) -> set[str]:
    """Return the titles of the objects."""
    return {title for title, field in children if not field}


def kind_in(title: str) -> str:
    """Return the kind in a title, without its group."""
    return title.partition(" ")[0].partition(".")[0]


def changed_places(first: Children, second: Children) -> set[Place]:
    """Return the places that differ."""
    return {place for place, _ in first.items() ^ second.items()}


def outermost(places: Collection[Place]) -> Iterator[Place]:
    """Yield the places that are not within an extra or missing object."""
    return (each for each in places if not each[1] or (each[0], "") not in places)


def difference_at(place: Place, found: Children, wanted: Children) -> Difference:
    """Return the difference at a place. Its `clean` is the wanted value."""
    has, needs = found.get(place), wanted.get(place)
    if place[1]:
        return Difference("wrong", *place, has, needs)
    return Difference("extra" if int(has or 0) > int(needs or 0) else "missing", *place, has, needs)


def unmet(wanted: Mapping[Place, str | None], found: Children) -> list[Difference]:
    """Return the places that lack their wanted value; None = the place must not exist."""
    values = {place: value for place, value in wanted.items() if value is not None}
    places = {place: None for place in wanted if found.get(place) != wanted[place]}
    return [difference_at(each, found, values) for each in outermost(places)]
