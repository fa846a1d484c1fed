"""All objects at one moment, with the same words in each run for what Kubernetes generates.

    a generated name    mine-*
    a UID               uid of Database default/mine
    an IP address       address of Service default/db
    a time near now     a time

They are replaced wherever they stand, so a reference to the wrong object still differs. An address
that is not generated stays: that of a node, and one that a Service has asked for.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cached_property, lru_cache
from typing import Final, NamedTuple, TypeAlias

from conclave.cluster.model.point import ANY
from conclave.tools.explore.objects.fields import Fields, fields_of, without_schemas
from conclave.tools.explore.objects.helm import release_prefix
from conclave.tools.explore.objects.kinds import SERVICE, GroupKind, KindNames
from conclave.tools.explore.objects.stored import Stored

UID_OR_ADDRESS: Final = re.compile(
    r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|(?<![0-9.])(?:[0-9]{1,3}\.){3}[0-9]{1,3}(?![0-9])"
)
TIME: Final = re.compile(
    r"(?P<day>[0-9]{4}-[0-9]{2}-[0-9]{2})[T ][0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]+)?"
    r"(?:Z| ?[+-][0-9]{2}:?[0-9]{2})?"
)
TOKEN_VOLUME: Final = re.compile(r"(?<=kube-api-access-)[a-z0-9]{5}")
"""The volume that the API server adds to each pod."""
ASKS_FOR_ADDRESS: Final = '"f:clusterIP"'
"""In the `managedFields` of a new Service. An address that the API server picks has no manager."""
A_TIME: Final = "a time"
TEXTS_MAX: Final = 4_096
"""A run takes many snapshots, and most objects are the same in all. So their texts are cached."""
Objects: TypeAlias = Mapping[str, Sequence[Fields]]
"""By title. Objects with generated names may share one."""


class RandomName(NamedTuple):
    """Names that a program makes itself, and that differ between clean runs."""

    kind: GroupKind
    prefix: str
    length: int


class Snapshot(NamedTuple):
    """The store at one moment of a run."""

    present: Sequence[Stored] = ()
    deleted: Sequence[Stored] = ()
    """In this run. Other objects may still name them."""
    created: Sequence[Stored] = ()
    """In this run, whether or not they are present."""
    days: Collection[str] = ()
    """Dates around now, such as `2026-01-31`. A time on another day may come from the user."""
    before: Sequence[Stored] = ()
    """The objects that were present before the current step."""
    dropped: Sequence[Stored] = ()
    """Those of `deleted` that the current step has deleted."""
    revision: int = 0
    """Of the last write in the current step; 0 = there is none."""
    raised: Collection[tuple[str, str]] = ()
    """The conditions that were true when they first appeared, as a UID and a type."""

    @property
    def kinds(self) -> set[GroupKind]:
        """The kinds of all its objects."""
        return {each.kind for each in (*self.present, *self.deleted, *self.created)}


class Naming:
    """The titles of a snapshot's objects, and the words for all that is generated in them.

    Args:
        names: gets the snapshot's kinds. Snapshots are comparable only with the same names.
        marks_deleted: write `uid of deleted …`. A value may then change without any write.
    """

    def __init__(
        self,
        snapshot: Snapshot,
        random: Collection[RandomName],
        names: KindNames,
        *,
        marks_deleted: bool = False,
    ) -> None:
        names.add(snapshot.kinds)
        self.snapshot = snapshot
        self._names = names
        self._deleted = "deleted " if marks_deleted else ""
        self._prefixes = dict[str, str]()
        """By name: the part that is not random."""
        for each in (*snapshot.deleted, *snapshot.present):
            if each.prefix:
                self._prefixes[each.name] = each.prefix
            for kind, prefix, length in sorted(random):
                if kind == each.kind and length == len(each.name) and each.name.startswith(prefix):
                    self._prefixes[each.name] = prefix
        self._random_name = whole_names(self._prefixes)

    def objects(self, also: Collection[str] = ()) -> Objects:
        """Return the objects that are compared, and any others with the titles in `also`."""
        also_kinds = {each.partition(" ")[0].partition(".")[0] for each in also}
        found = defaultdict[str, list[Fields]](list)
        for each in _without_old_revisions(self.snapshot.present):
            if each.is_compared or each.kind.kind in also_kinds:
                title = self._title(each, self.plain)
                if each.is_compared or title in also:
                    text = without_schemas(each.text) if each.is_definition else each.text
                    found[title].append(fields_of(each.kind, self.plain(text)))
        return dict(found)

    def title_of(self, stored: Stored) -> str:
        """Return the title that an object of this run has in other runs too."""
        return UID_OR_ADDRESS.sub(ANY, self._title(stored, self._renamed))

    def by_title(self, objects: Iterable[Stored]) -> defaultdict[str, list[Stored]]:
        """Return objects of this run by their titles."""
        found = defaultdict[str, list[Stored]](list)
        for each in objects:
            found[self.title_of(each)].append(each)
        return found

    @cached_property
    def present(self) -> defaultdict[str, list[Stored]]:
        """All present objects, by title."""
        return self.by_title(self.snapshot.present)

    def plain(self, text: str) -> str:
        """Replace all that is generated in a text of JSON."""
        text = self._renamed(text)
        words = tuple(map(self._meaning, _uids_and_addresses(text)))
        return _with_words(text, words, frozenset(self.snapshot.days))

    def _title(self, stored: Stored, rename: Callable[[str], str]) -> str:
        """The kind is not renamed, although a word of its group may equal a random name."""
        return self._names.title(stored.kind, rename(stored.namespace), rename(stored.name))

    def _renamed(self, text: str) -> str:
        """Write `*` for the random part of each name in a text."""
        if not any(name in text for name in self._prefixes):
            return text
        return self._random_name.sub(lambda found: self._prefixes[found[0]] + ANY, text)

    def _meaning(self, word: str) -> str:
        if word not in self._holders:
            return word
        state, holder = self._holders[word]
        what = "uid" if word == holder.uid else "address"
        meaning = f"{what} of {state}{self._title(holder, self._renamed)}"
        return json.dumps(meaning)[1:-1]  # it goes into a string of JSON

    @cached_property
    def _holders(self) -> dict[str, tuple[str, Stored]]:
        """By UID and by generated address: the word for an object's state, and the object."""
        snapshot, holders = self.snapshot, dict[str, tuple[str, Stored]]()
        for state, group in ((self._deleted, snapshot.deleted), ("", snapshot.present)):
            for each in group:
                holders[each.uid] = holders[each.address] = state, each
        for address in _chosen_addresses(snapshot):
            holders.pop(address, None)
        return holders


def _chosen_addresses(snapshot: Snapshot) -> set[str]:
    """Return the addresses that new Services have asked for, and that no other one has had."""
    services = (each for each in snapshot.created if each.kind == SERVICE)
    chosen = {each.uid: each.address for each in services if ASKS_FOR_ADDRESS in each.text}
    return {*chosen.values()} - {it.address for it in snapshot.deleted if it.uid not in chosen}


def whole_names(names: Collection[str]) -> re.Pattern[str]:
    """Return the pattern that finds these names in a text, but not within a longer word."""
    longest_first = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    return re.compile(f"(?<![A-Za-z0-9])(?:{longest_first})(?![A-Za-z0-9])")


@lru_cache(maxsize=TEXTS_MAX)
def _uids_and_addresses(text: str) -> Sequence[str]:
    return UID_OR_ADDRESS.findall(text)


@lru_cache(maxsize=TEXTS_MAX)
def _with_words(text: str, words: tuple[str, ...], days: frozenset[str]) -> str:
    """`words` replace the text's UIDs and addresses, in their order."""
    remaining = iter(words)
    text = UID_OR_ADDRESS.sub(lambda _: next(remaining), text)
    text = TIME.sub(lambda it: A_TIME if it["day"] in days else it[0], text)
    return TOKEN_VOLUME.sub(ANY, text)


def _without_old_revisions(stored: Sequence[Stored]) -> list[Stored]:
    """Keep only the newest revision of each Helm release."""
    revisions = {each for each in stored if release_prefix(each.kind, each.name)}
    by_number = sorted(revisions, key=lambda each: (len(each.name), each.name))
    newest = {(each.kind, each.namespace, each.prefix): each for each in by_number}
    old = revisions.difference(newest.values())
    return [each for each in stored if each not in old]
