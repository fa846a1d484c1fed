"""Derives the cases of all properties from the objects of the first clean run.

A *sample* is a custom resource that a step creates. A case performs the steps up to that one, and
those after it that only create more objects, because the sample may need them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from conclave.tools.explore.model.properties import PropertyName
from conclave.tools.explore.objects.children import OF_HISTORY
from conclave.tools.explore.objects.history import HOLDS_DATA
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.objects.snapshot import Snapshot, whole_names
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.desired import MAPS, desired_of
from conclave.tools.explore.properties.edits import ChildEdit, edits_of
from conclave.tools.explore.properties.schema import Field, fields_in
from conclave.tools.kube.client import Document


class StepObjects(NamedTuple):
    """The objects after a step, and after the steps behind it that only wait."""

    action: int
    end: int
    """The numbers of the first and the last of these steps."""
    snapshot: Snapshot
    of_user: Sequence[Stored]
    of_services: Sequence[Stored]
    """The first version of each object that the step itself, or a service, has created."""


class Sample(NamedTuple):
    """A custom resource of the user."""

    title: str
    first: Stored
    """Its first version."""
    origin: StepObjects
    """The step that creates it."""


@dataclass(frozen=True, eq=False, kw_only=True)
class Case:
    """One planned run of a property."""

    name: PropertyName
    after: int
    """Its actions follow this step."""
    title: str = ""
    """Of the object that they concern."""
    sample: Sample | None = None
    field: Field | None = None
    """Of `updates`."""
    edit: ChildEdit | None = None
    """Of `repair`; None = the child is deleted."""
    own: Sequence[str] = ()
    others: Sequence[str] = ()
    """Of `cleanup`: the titles of the children that must go, and of those that may stay."""
    peers: Sequence[str] = ()
    """Of `cleanup`: the titles of the other samples, which may still use this one."""

    @property
    def subject(self) -> str:
        """Its object, and its field if it has one."""
        field = self.field.name if self.field else self.edit.field if self.edit else ""
        return f"{self.title} {field}".strip()


class Cases:
    """The cases of one search.

    Args:
        steps: without the start of the services.
        titles: returns the function that names the objects of a snapshot.
        is_masked: whether a search does not compare a field of an object; "" = the whole object.
    """

    def __init__(
        self,
        steps: Sequence[StepObjects],
        titles: Callable[[Snapshot], Callable[[Stored], str]],
        is_masked: Callable[[str, str], bool],
    ) -> None:
        self._steps = steps
        self._titles = titles
        self._is_masked = is_masked
        samples = dict[str, Sample]()
        for step in steps:
            for first in step.of_user:
                title = titles(step.snapshot)(first)
                if _schema_of(first, step.snapshot) is not None and _current(first, step):
                    samples.setdefault(title, Sample(title, first, step))
        self.samples = list(samples.values())

    def of_quiet(self) -> Iterator[Case]:
        """Yield a case for each step."""
        return (Case(name="quiet", after=each.end) for each in self._steps)

    def of_cleanup(self) -> Iterator[Case]:
        """Yield a case for each sample."""
        for sample in self.samples:
            state = self._state_of(sample.origin)
            own, others = self._children_of(sample, state)
            yield Case(
                name="cleanup",
                after=state.end,
                title=sample.title,
                sample=sample,
                own=own,
                others=others,
                peers=[it.title for it in self._living(state) if it is not sample],
            )

    def of_repair(self) -> Iterator[Case]:
        """Yield a deletion and an edit for each child. A deleted claim has lost its data anyway."""
        seen = set[str]()
        for step in self._steps:
            state = self._state_of(step)
            for child in filter(None, (_current(each, state) for each in step.of_services)):
                title = self._titles(state.snapshot)(child)
                is_lasting = child.kind not in HOLDS_DATA | OF_HISTORY and not _has_ended(child)
                if title in seen or not is_lasting or self._is_masked(title, ""):
                    continue
                if not (step.of_user or _owners(child)):  # such as the record of a deletion
                    continue
                seen.add(title)
                yield Case(name="repair", after=state.end, title=title)
                edits = edits_of(child, self._updated(child, state))
                if edit := next((it for it in edits if not self._is_masked(title, it.field)), None):
                    yield Case(name="repair", after=state.end, title=title, edit=edit)

    def of_updates(self) -> Iterator[Case]:
        """Yield a case for each field of each sample, also if it has no edit."""
        for sample in self.samples:
            state = self._state_of(sample.origin)
            current = _current(sample.first, state) or sample.first
            schema = _schema_of(current, state.snapshot) or {}
            for field in fields_in(schema, desired_of(current.document)):
                yield Case(
                    name="updates", after=state.end, title=sample.title, sample=sample, field=field
                )

    def leftovers(self) -> Iterator[tuple[int, str, str]]:
        """Yield each step that deletes a sample, with its title and that of a child that stays."""
        for sample in self.samples:
            own, _ = self._children_of(sample, self._state_of(sample.origin))
            later = self._steps[self._steps.index(sample.origin) :]
            for step in later:
                titles = set(map(self._titles(step.snapshot), step.snapshot.present))
                if sample.title not in titles:
                    yield from ((step.action, sample.title, each) for each in own if each in titles)
                    break

    def _living(self, state: StepObjects) -> list[Sample]:
        return [each for each in self.samples if _current(each.first, state)]

    def _updated(self, child: Stored, state: StepObjects) -> Iterator[Stored]:
        """Yield a child after each later step that changes a sample."""
        for before, step in pairwise(self._steps[self._steps.index(state) :]):
            changes = (
                _desired(it.first, before) != _desired(it.first, step) for it in self.samples
            )
            if (current := _current(child, step)) and any(changes):
                yield current

    def _state_of(self, origin: StepObjects) -> StepObjects:
        """Return the last of the steps from this one on that only add objects."""
        state = origin
        for step in self._steps[self._steps.index(origin) + 1 :]:
            changes = (_desired(it, step) != _desired(it, state) for it in origin.of_user)
            if not step.of_user or any(changes):
                break
            state = step
        return state

    def _children_of(self, sample: Sample, state: StepObjects) -> tuple[list[str], list[str]]:
        """Return the titles of a sample's own children, and of the claims and shared objects."""
        steps = self._steps[self._steps.index(sample.origin) : self._steps.index(state) + 1]
        created = (_current(each, state) for step in steps for each in step.of_services)
        title_of = self._titles(state.snapshot)
        children = [it for it in created if it and not self._is_masked(title_of(it), "")]
        living = [each.first for each in self._living(state)]
        own, others = {sample.first.uid: ""}, dict[str, None]()
        for child in children:  # an owner is older than its children
            owners = _owners(child)
            named = _named_by(child, living)
            is_own = owners <= own.keys() if owners else named == [sample.first]
            if is_own and child.kind not in HOLDS_DATA:
                own[child.uid] = title_of(child)
            elif is_own or not (owners or named):
                others[title_of(child)] = None
        return list(dict.fromkeys(filter(None, own.values()))), list(others)


def _current(first: Stored, step: StepObjects) -> Stored | None:
    """Return an object as it is after a step; None = it is gone."""
    return next((each for each in step.snapshot.present if each.uid == first.uid), None)


def _desired(first: Stored, step: StepObjects) -> Document | None:
    current = _current(first, step)
    return desired_of(current.document) if current else None


def _owners(child: Stored) -> set[str]:
    return {each["uid"] for each in child.document["metadata"].get("ownerReferences") or ()}


def _has_ended(child: Stored) -> bool:
    status = child.document.get("status")
    return isinstance(status, dict) and status.get("phase") in ("Succeeded", "Completed")


def is_named_in(sample: Stored, other: Stored) -> bool:
    """Whether a sample's name is in another object's name, labels or annotations."""
    return bool(_named_by(other, [sample]))


def _named_by(child: Stored, samples: Sequence[Stored]) -> list[Stored]:
    """Of samples such as `db` and `db-old`, only the longer one counts."""
    metadata = child.document["metadata"]
    values = (value for name in MAPS for value in (metadata.get(name) or {}).values())
    text = " ".join([child.name, *(each for each in values if not re.search("[{ ]", each))])
    names = set(whole_names([each.name for each in samples]).findall(text))
    return [each for each in samples if each.name in names]


def _schema_of(stored: Stored, snapshot: Snapshot) -> Document | None:
    """Return the schema of a custom resource; None = its kind is built in."""
    version = stored.document["apiVersion"].rpartition("/")[2]
    of_group = (each for each in snapshot.present if each.name.endswith(f".{stored.kind.group}"))
    for definition in (each for each in of_group if each.is_definition):
        spec = definition.document["spec"]
        if GroupKind(spec["group"], spec["names"]["kind"]) == stored.kind:
            # The API server stores definitions as v1beta1, which has a schema in two places.
            own = (each.get("schema") for each in spec["versions"] if each["name"] == version)
            found = next(own, None) or spec.get("validation") or {}
            return dict(found.get("openAPIV3Schema") or {})
    return None
