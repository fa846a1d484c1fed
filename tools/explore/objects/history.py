"""Compares what a step does to the values that masks hide.

A password or a timestamp differs between the clean runs, but they agree on whether a step changes
it. A run that deviates from this has a difference in four cases, and otherwise gets a note:

    a pod template keeps all its values    its pods are not restarted
    a value of a Secret changes            its users are locked out. A certificate may be renewed
    a value of a Secret stays              its rotation is lost
    an object that holds data is replaced  the data is lost
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

from conclave.tools.explore.objects.certificates import renewed_keys
from conclave.tools.explore.objects.compare import CHANGED, KEPT, UID, Difference
from conclave.tools.explore.objects.fields import path_to, stored_fields
from conclave.tools.explore.objects.kinds import CLAIM, CORE, DEFINITION, POD, SECRET, GroupKind
from conclave.tools.explore.objects.snapshot import TEXTS_MAX, Naming, Snapshot
from conclave.tools.explore.objects.stored import Stored

HOLDS_DATA: Final = frozenset(
    {
        CLAIM,
        DEFINITION,
        GroupKind(CORE, "Namespace"),
        GroupKind(CORE, "PersistentVolume"),
        GroupKind("snapshot.storage.k8s.io", "VolumeSnapshot"),
        GroupKind("snapshot.storage.k8s.io", "VolumeSnapshotContent"),
    }
)
"""Deleting a namespace or a definition deletes all objects in it."""
POD_TEMPLATE: Final = re.compile(r"(.+\.)spec\.containers\[")


class FieldHistory(NamedTuple):
    """What a step has done to a field that has a value before and after it."""

    has_changed: bool
    is_damage: bool
    """Whether this is a difference if all clean runs do the opposite."""


History = Mapping[tuple[str, str], FieldHistory]
"""By object and field."""


def history_of(naming: Naming) -> History:
    """Return the history of the step that has led to a snapshot. A status has none."""
    before = naming.by_title(each for each in naming.snapshot.before if each.is_compared)
    dropped = naming.by_title(each for each in naming.snapshot.dropped if each.is_compared)
    after = naming.by_title(each for each in naming.snapshot.present if each.is_compared)
    found = dict[tuple[str, str], FieldHistory]()
    for title, present in after.items():
        found |= _history_of_title(title, tuple(before[title]), tuple(present))
        if present[0].kind in HOLDS_DATA:
            # An object has data if it existed before the step, or is a bound claim.
            old = {each.uid for each in before[title]}
            is_replaced = any(each.uid in old or _is_bound(each) for each in dropped[title])
            found[title, UID] = FieldHistory(is_replaced, is_damage=is_replaced)
    return found


def deviations(found: History, clean: Sequence[History]) -> Iterator[tuple[Difference, bool]]:
    """Yield where a run does the opposite of all clean runs, and whether that is damage."""
    for place, change in sorted(found.items() - clean[0].items()):
        if all(place in it and it[place].has_changed != change.has_changed for it in clean):
            values = (CHANGED, KEPT) if change.has_changed else (KEPT, CHANGED)
            yield Difference("wrong", *place, *values), change.is_damage


def replacements(
    before: Snapshot, after: Snapshot, title_of: Callable[[Stored], str]
) -> Iterator[Difference]:
    """Yield the run's pods, Secrets and claims that are gone, and the new values of its Secrets."""
    new, present = {it.uid for it in before.created}, {it.uid: it for it in after.present}
    for old in (each for each in before.present if each.uid in new):
        if old.kind not in (POD, SECRET, CLAIM) or _ends_by_itself(old):
            continue
        if old.uid not in present or "deletionTimestamp" in present[old.uid].document["metadata"]:
            yield Difference("wrong", title_of(old), UID, CHANGED, KEPT)
        elif old.kind == SECRET:
            history = _history_of_title(title_of(old), (old,), (present[old.uid],))
            changed = (place for place, it in history.items() if it.has_changed and it.is_damage)
            yield from (Difference("wrong", *place, CHANGED, KEPT) for place in sorted(changed))


def _ends_by_itself(stored: Stored) -> bool:
    document = stored.document
    is_task = stored.kind == POD and document["spec"].get("restartPolicy", "Always") != "Always"
    return is_task or "deletionTimestamp" in document["metadata"]


def has_template_with(stored: Stored, texts: Sequence[str]) -> bool:
    """Whether a value in one of an object's pod templates contains one of these texts."""
    fields = stored_fields(stored.kind, stored.text)
    templates = _templates(fields)
    values = [value for path, value in fields.items() if path.startswith(templates)]
    return any(text in value for value in values for text in texts)


@lru_cache(maxsize=TEXTS_MAX)
def _history_of_title(title: str, before: tuple[Stored, ...], after: tuple[Stored, ...]) -> History:
    old, new = _values(before), _values(after)
    changed = {path for path in old.keys() | new.keys() if old.get(path) != new.get(path)}
    # Any change of a template restarts its pods. So only one without a change is damage.
    kept = tuple(it for it in _templates(new) if not any(path.startswith(it) for path in changed))
    is_secret = after[0].kind == SECRET
    renewed = set[str]()
    if is_secret and changed:
        for pair in zip(before, after, strict=False):
            renewed |= {path_to("data", key) for key in renewed_keys(*pair)}
    found = dict[tuple[str, str], FieldHistory]()
    for path in old.keys() & new.keys():
        is_secret_value = is_secret and path.startswith("data") and path not in renewed
        is_damage = is_secret_value or path.startswith(kept)
        found[title, path] = FieldHistory(not old[path] <= new[path], is_damage)
    return found


def _values(objects: Iterable[Stored]) -> Mapping[str, set[str]]:
    """Objects with generated names share a title, so a field may have several values."""
    found = dict[str, set[str]]()
    for each in objects:
        for path, value in stored_fields(each.kind, each.text).items():
            found.setdefault(path, set()).add(value)
    return found


def _templates(paths: Iterable[str]) -> tuple[str, ...]:
    return tuple({found[1] for found in map(POD_TEMPLATE.match, paths) if found})


def _is_bound(stored: Stored) -> bool:
    return "spec.volumeName" in stored_fields(stored.kind, stored.text)
