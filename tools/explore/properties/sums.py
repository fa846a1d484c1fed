"""Compares a creation that has several changes with the *sum* of their single effects.

Several changes may reach one text or one list. A text is then compared by its words, and a list by
its items. One change may also *override* another, as a whole image overrides a version.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeAlias

from conclave.tools.explore.objects.children import Children, Place, changed_places
from conclave.tools.explore.objects.snapshot import A_TIME
from conclave.tools.explore.properties.differences import HASH, is_digest, is_metadata

Items: TypeAlias = Sequence[frozenset[tuple[str, str]]]
"""Of a list: the fields and values of each item."""

IN_LIST: Final = re.compile(r"(?P<list>.*?)\[(?P<position>[0-9]+)\](?P<rest>.*)")
"""Such as `rules[2].verbs`."""
SEPARATORS: Final = re.compile(r'(?:\\[nrt"]|[\s",:;=\[\]{}])+')
"""Between the words of a value in JSON, such as `"size = 3\\nport = 80"`."""


def unexplained(base: Children, created: Children, changed: Sequence[Children]) -> set[Place]:
    """Return the places at which a creation with several changes is not the sum of their effects.

    Args:
        changed: the children after each change alone.
    """
    effects = [changed_places(base, each) for each in changed]
    of_creation, found = changed_places(base, created), set[Place]()
    for place in of_creation.union(*effects):
        values = [it.get(place) for it, own in zip(changed, effects, strict=True) if place in own]
        if not values:
            if place in created or not _is_time_stamp(place, base[place]):
                found.add(place)
        elif not (is_metadata(place) and is_digest(*values, created.get(place))):
            # Several changes may reach one place, such as the text of a configuration file.
            is_right = values[0] == created.get(place)
            if values[1:]:
                is_right = place in of_creation and _is_sum(
                    base.get(place), created.get(place), values
                )
            found.update(() if is_right else [place])
    for whole in set(filter(None, map(list_around, found))):
        # The items that several changes add to one list move each other.
        adding = [
            _items_of(whole, it)
            for it, own in zip(changed, effects, strict=True)
            if whole in map(list_around, own)
        ]
        if adding[1:] and _has_all_items(_items_of(whole, base), _items_of(whole, created), adding):
            found = {each for each in found if list_around(each) != whole}
    return found


def _is_time_stamp(place: Place, value: str) -> bool:
    """A creation may lack such a record by chance, because it takes a further write."""
    return place[1].startswith("metadata.annotations") and A_TIME in value


def list_around(place: Place) -> Place | None:
    """Return the outermost list around a place whose items have only a position."""
    match = IN_LIST.fullmatch(place[1])
    return (place[0], match["list"]) if match else None


def _items_of(whole: Place, children: Children) -> Items:
    items = defaultdict[int, set[tuple[str, str]]](set)
    for (title, field), value in children.items():
        if (match := IN_LIST.fullmatch(field)) and (title, match["list"]) == whole:
            items[int(match["position"])].add((match["rest"], value))
    return [frozenset(items[position]) for position in sorted(items)]


def _has_all_items(base: Items, created: Items, changed: Sequence[Items]) -> bool:
    """Whether a list has gained exactly the items of the single changes, and has their order."""
    total = Counter(base)
    for each in changed:
        total.update(each)
        total.subtract(base)
    return total == Counter(created) and all(_is_subsequence(it, created) for it in changed)


def _is_subsequence(part: Items, whole: Items) -> bool:
    rest = iter(whole)
    return all(each in rest for each in part)


def _is_sum(base: str | None, created: str | None, values: Iterable[str | None]) -> bool:
    """Whether a single change has also added each word that a creation adds to a text, and removed
    each that it removes. Otherwise the other changes would hide one that misses this text."""
    old, new = _words_in(base), _words_in(created)
    added, removed = new - old, old - new
    for words in map(_words_in, values):
        added -= words - old
        removed -= old - words
    return not (added or removed)


def loses_words(before: str | None, after: str | None) -> bool:
    """Whether a part of a text is replaced or removed."""
    return bool(_words_in(before) - _words_in(after))


def replaces_value(before: Children, after: Children) -> bool:
    """Whether a change does more than add to the children."""
    return any(_words_at(it, before) - _words_at(it, after) for it in _readable(before, after))


def is_overridden(base: Children, created: Children, changed: Children) -> bool:
    """Whether a creation with several changes lacks a word that one of them brings by itself."""
    return any(
        _words_at(it, changed) - _words_at(it, base) - _words_at(it, created)
        for it in _readable(base, changed)
    )


def _readable(before: Children, after: Children) -> Iterator[Place]:
    """Yield the changed places, except for labels and annotations that may be computed."""
    for place in changed_places(before, after):
        if not (is_metadata(place) and is_digest(before.get(place), after.get(place))):
            yield place


def _words_at(place: Place, children: Children) -> set[str]:
    """An item may move, so the words of its whole list count."""
    if whole := list_around(place):
        values = (value for item in _items_of(whole, children) for _, value in item)
        return set(_words_in(" ".join(values)))
    return set(_words_in(children.get(place)))


def _words_in(value: str | None) -> Counter[str]:
    return Counter(filter(None, SEPARATORS.split(HASH.sub("", value or ""))))
