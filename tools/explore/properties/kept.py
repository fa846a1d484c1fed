"""Recognises what a controller keeps on purpose: data, an earlier version, a shared object, and a
pod's record of its origin. These get a note, and are never a finding."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.objects.children import Children, kind_in, titles_in
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.history import HOLDS_DATA
from conclave.tools.explore.objects.kinds import CLAIM, POD, SECRET
from conclave.tools.explore.objects.snapshot import Snapshot, whole_names
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.cases import is_named_in, owners_of
from conclave.tools.explore.properties.desired import MARKED
from conclave.tools.explore.properties.differences import is_metadata

DATA_KINDS: Final = frozenset(each.kind for each in HOLDS_DATA)
PASSIVE_KINDS: Final = frozenset({"ConfigMap", "Secret", "PodTemplate"})
"""An old object of another kind goes on running, serving or granting something."""
NUMBERED_PART: Final = re.compile(r"[a-z]*[0-9][a-z0-9]*")


def remains(titles: Iterable[str]) -> Remark | None:
    """Return the remark for some kept objects, if there are any."""
    listed = ", ".join(first_few(sorted(set(titles))))
    return Remark("remains", listed) if listed else None


def without_kept(seen: Observation, is_kept: Callable[[Difference], bool]) -> Observation:
    """Return an observation with a remark instead of some differences."""
    kept = list(filter(is_kept, seen.wrong))
    remark = seen.remark or remains(" ".join(each.place).strip() for each in kept)
    return replace(seen, wrong=[each for each in seen.wrong if each not in kept], remark=remark)


def kept_after_deletion(sample: Stored, before: Snapshot, after: Snapshot) -> list[Stored]:
    """Return the children that the controller has released from their owner, and the Secrets
    beside remaining data. A database does not open without its password."""
    earlier = {each.uid: each for each in before.present}
    has_data = any(each.kind == CLAIM and is_named_in(sample, each) for each in after.present)
    kept = list[Stored]()
    for each in after.present:
        old = earlier.get(each.uid, each)
        was_owned = old != each and bool(owners_of(old))
        if (was_owned or (has_data and each.kind == SECRET)) and not owners_of(each):
            kept.append(each)
    return kept


def shared_with_copy(own: Iterable[str], left: Sequence[str], of_copy: Iterable[str]) -> list[str]:
    """Return the leftovers of a sample that a copy with another name does not get for itself. They
    have the sample's name only by chance. All arguments are titles."""
    needed = Counter(kind_in(each) for each in own if each not in left)
    created = Counter(map(kind_in, of_copy))
    if not (needed and created >= needed):  # nothing shows that the copy has got its children
        return []
    return [each for each in left if created[kind_in(each)] == needed[kind_in(each)]]


def is_kept_after_change(sample: str, found: Children, difference: Difference) -> bool:
    """Whether a difference is data, a shared object, or a pod's record. `sample` is a title."""
    kind = kind_in(difference.object)
    if difference.kind == "extra":
        return kind in DATA_KINDS or _is_shared(difference.object, sample, found)
    # The controller has computed such a value when it made the pod. It is not the user's text.
    values = difference.found, difference.clean
    is_computed = all(each is not None and not MARKED.search(each) for each in values)
    return kind == POD.kind and is_metadata(difference.place) and is_computed


def is_earlier_version(
    created: Sequence[Children], found: Children, difference: Difference
) -> bool:
    """Whether a difference is in an object that a change has superseded, such as `settings-7f3a`.

    A creation has as many such objects for each value of the field, and changes add more. That
    tells versions from the members that a scale-down should remove.

    Args:
        created: the children of a creation with each value.
    """
    title, field = difference.place
    if kind_in(title) not in PASSIVE_KINDS and found.get((title, "spec.replicas")) != "0":
        return False
    counts = {_count(_versions_of(title, each), each) for each in created}
    versions = _versions_of(title, found)
    if len(counts) > 1 or not 0 < min(counts) < _count(versions, found):
        return False
    if any(map(MARKED.search, versions)):  # the user has renamed it
        return False
    if field:  # the versions are counted, so a creation has the new value under the first name
        return any(found.get((each, field)) == difference.clean for each in versions)
    return difference.kind == "extra"


def _versions_of(title: str, children: Children) -> list[str]:
    """Return the titles that differ from this one only in a number or a hash."""
    stem = NUMBERED_PART.sub("", title)
    return [each for each in titles_in(children) if NUMBERED_PART.sub("", each) == stem]


def _count(titles: Iterable[str], children: Children) -> int:
    return sum(int(children[each, ""]) for each in titles)


def _is_shared(title: str, sample: str, found: Children) -> bool:
    """A shared object has no owner, and has neither the sample's name nor a value of its spec."""
    fields = {field: value for (own, field), value in found.items() if own == title}
    if any(each.startswith("metadata.ownerReferences") for each in fields):
        return False
    labels = (value for field, value in fields.items() if is_metadata((title, field)))
    is_named = whole_names([_name_in(sample)]).search(" ".join([_name_in(title), *labels]))
    return not (is_named or MARKED.search(" ".join([title, *fields, *fields.values()])))


def _name_in(title: str) -> str:
    return re.split("[ /]", title)[-1]
