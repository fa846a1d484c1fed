"""The samples and children of the first clean run, from which each property derives its cases.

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
from conclave.tools.explore.objects.history import HOLDS_DATA
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.objects.snapshot import Snapshot, whole_names
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.desired import MAPS, desired_of
from conclave.tools.explore.properties.edits import ChildEdit
from conclave.tools.explore.properties.schema.fields import Field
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

    def current(self, first: Stored) -> Stored | None:
        """Return an object as it is after the step; None = it is gone."""
        return next((each for each in self.snapshot.present if each.uid == first.uid), None)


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
    is_late: bool = False
    """It seldom shows news, so it follows the cases of all properties."""
    title: str = ""
    """Of the object that they concern."""
    sample: Sample | None = None
    field: Field | None = None
    """Of `updates`."""
    edit: ChildEdit | None = None
    """Of `repair`; None = the child is deleted."""
    own: Sequence[str] = ()
    others: Sequence[str] = ()
    """The titles of the sample's own children, and of its claims and shared objects."""
    peers: Sequence[str] = ()
    """The titles of the other samples, which may still use this one."""

    @property
    def subject(self) -> str:
        """Its object, and its field if it has one."""
        field = self.field.name if self.field else self.edit.field if self.edit else ""
        return f"{self.title} {field}".strip()


class CleanObjects:
    """The objects of the first clean run.

    Args:
        last_step: the number of the scenario's steps.
        steps: without the start of the services.
        titles: returns the function that names the objects of a snapshot.
        is_masked: whether a search does not compare a field of an object; "" = the whole object.
    """

    def __init__(
        self,
        last_step: int,
        steps: Sequence[StepObjects],
        titles: Callable[[Snapshot], Callable[[Stored], str]],
        is_masked: Callable[[str, str], bool],
    ) -> None:
        self.last_step = last_step
        self.steps = steps
        self.titles = titles
        self.is_masked = is_masked
        samples = dict[str, Sample]()
        for step in steps:
            for first in step.of_user:
                title = titles(step.snapshot)(first)
                if schema_of(first, step.snapshot) is not None and step.current(first):
                    samples.setdefault(title, Sample(title, first, step))
        self.samples = list(samples.values())

    def case_of(self, name: PropertyName, sample: Sample) -> Case:
        """Return a case that acts on a sample."""
        state = self.state_of(sample.origin)
        own, others = self._children_of(sample, state)
        return Case(
            name=name,
            after=state.end,
            title=sample.title,
            sample=sample,
            own=own,
            others=others,
            peers=[each.title for each in self._living(state) if each is not sample],
        )

    def leftovers(self) -> Iterator[tuple[int, str, str]]:
        """Yield each step that deletes a sample, with its title and that of a child that stays."""
        for sample in self.samples:
            own, _ = self._children_of(sample, self.state_of(sample.origin))
            later = self.steps[self.steps.index(sample.origin) :]
            for step in later:
                titles = set(map(self.titles(step.snapshot), step.snapshot.present))
                if sample.title not in titles:
                    yield from ((step.action, sample.title, each) for each in own if each in titles)
                    break

    def _living(self, state: StepObjects) -> list[Sample]:
        return [each for each in self.samples if state.current(each.first)]

    def updated(self, child: Stored, state: StepObjects) -> Iterator[Stored]:
        """Yield a child after each later step that changes a sample."""
        for before, step in pairwise(self.steps[self.steps.index(state) :]):
            changes = (
                _desired(it.first, before) != _desired(it.first, step) for it in self.samples
            )
            if (current := step.current(child)) and any(changes):
                yield current

    def state_of(self, origin: StepObjects) -> StepObjects:
        """Return the last of the steps from this one on that only add objects."""
        state = origin
        for step in self.steps[self.steps.index(origin) + 1 :]:
            changes = (_desired(it, step) != _desired(it, state) for it in origin.of_user)
            if not step.of_user or any(changes):
                break
            state = step
        return state

    def _children_of(self, sample: Sample, state: StepObjects) -> tuple[list[str], list[str]]:
        """Return the titles of a sample's own children, and of the claims and shared objects."""
        steps = self.steps[self.steps.index(sample.origin) : self.steps.index(state) + 1]
        created = (state.current(each) for step in steps for each in step.of_services)
        title_of = self.titles(state.snapshot)
        children = [it for it in created if it and not self.is_masked(title_of(it), "")]
        living = [each.first for each in self._living(state)]
        own, others = {sample.first.uid: ""}, dict[str, None]()
        for child in children:  # an owner is older than its children
            owners = owners_of(child)
            named = _named_by(child, living)
            is_own = owners <= own.keys() if owners else named == [sample.first]
            if is_own and child.kind not in HOLDS_DATA:
                own[child.uid] = title_of(child)
            elif is_own or not (owners or named):
                others[title_of(child)] = None
        return list(dict.fromkeys(filter(None, own.values()))), list(others)


def _desired(first: Stored, step: StepObjects) -> Document | None:
    current = step.current(first)
    return desired_of(current.document) if current else None


def owners_of(child: Stored) -> set[str]:
    """Return the UIDs in an object's owner references."""
    return {each["uid"] for each in child.document["metadata"].get("ownerReferences") or ()}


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


def schema_of(stored: Stored, snapshot: Snapshot) -> Document | None:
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
