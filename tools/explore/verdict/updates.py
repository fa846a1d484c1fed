"""Completes the observations of `updates` with the differences that `creations` reveal."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise, product, takewhile
from typing import NamedTuple

from conclave.tools.explore.model.observation import UNDO, Observation, Trouble
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.objects.children import Children, kind_in, titles_in
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.differences import (
    following_children,
    is_count_in_text,
    is_left_to_autoscaler,
    is_metadata,
    is_restored,
    with_followed_children,
    wrong_after,
)
from conclave.tools.explore.properties.kept import is_earlier_version, without_kept
from conclave.tools.explore.run.kinds import PropertyTest, Wait
from conclave.tools.explore.verdict.change import Change
from conclave.tools.explore.verdict.creations import Creations
from conclave.tools.explore.verdict.rule import Rule
from conclave.tools.scenario.secret.hiding import Secrets


class TriedField(NamedTuple):
    """A field that a run has changed."""

    case: Case
    seen: Sequence[Observation]
    changes: list[Change]

    @property
    def next_change(self) -> Change | None:
        """The first change that awaits its creation. None is compared after one with a remark."""
        change = next((each for each in self.changes if each.wanted is None), None)
        return None if change is None or change.remark else change

    @property
    def breaks_operator(self) -> bool:
        """Whether a creation with one of its values has a panic, or writes without end."""
        return any(each.breaks_operator for each in self.changes)


class Comparisons:
    """What the runs of one search have shown about its samples."""

    def __init__(self) -> None:
        self._creations: dict[str, Creations] = {}
        """By the title of a sample."""
        self._changes: dict[Case, list[Change]] = {}
        """Of each field that has had a difference."""
        self._following = set[str]()
        """The titles of `following_children`."""

    def secrets_of(self, case: Case) -> Secrets:
        """Return those that the wanted values of a case may contain."""
        return self._creations[case.title].secrets if case.title in self._creations else Secrets()

    def completed(self, case: Case, seen: Sequence[Observation]) -> Iterator[Observation]:
        """Yield a field's observations with all that the other runs have shown about them."""
        changes = self._changes.get(case, ())
        created = [seen[0].children, *(each.wanted for each in changes if each.wanted)]
        complaints = {each.after.edit: each.complaints for each in changes}
        for before, each in pairwise([seen[0], *with_followed_children(seen, self._following)]):
            wrong = [it for it in each.wrong if not is_left_to_autoscaler(it, created)]
            wrong = [it for it in wrong if not is_count_in_text(it, before.children)]
            is_version = partial(is_earlier_version, created, each.children)
            rest = without_kept(replace(each, wrong=wrong), is_version)
            doubts = *complaints.get(each.edit, ()), *_successors(rest, created)
            yield replace(rest, trouble=each.trouble.after(Trouble(complaints=doubts)))

    def add(self, test: PropertyTest, seen: Sequence[Observation]) -> TriedField:
        """Take the observations of a field."""
        (case,) = test.cases
        self._creations.setdefault(case.title, Creations(test, seen[0]))
        self._following.update(following_children(seen))
        return TriedField(case, seen, list(_changes_in(case, seen)))

    def create(self, fields: Sequence[TriedField]) -> Rule[None]:
        """Ask for one creation with the next change of each field."""
        changes = [each.next_change for each in fields if each.next_change]
        return self._creations[fields[0].case.title].explain(changes)

    def compare(self, field: TriedField) -> list[Observation] | None:
        """Return a field's observations with their differences; None = it needs a creation."""
        while change := field.next_change:
            if not self._creations[field.case.title].recall(change):
                return None
        compared = _compared(field.seen, field.changes)
        if any(each.wrong for each in compared) or field.breaks_operator:
            self._changes[field.case] = field.changes
        return compared

    def create_again(self, test: PropertyTest) -> Rule[PropertyTest | Remark]:
        """Return a test with only the differences that a second creation supports."""
        case, wrong = test.cases[0], dict(test.differences)
        changes = self._changes[case]
        for change in changes:
            edit, undone = change.after.edit, wrong.get(UNDO, ()) if change is changes[-1] else ()
            if not (wrong[edit] or undone):
                continue
            created = yield from self._creations[case.title].create([change], Wait.SHORT)
            self._creations[case.title].assess(change, created)
            if change.remark:
                return change.remark
            wrong[edit] = [each for each in wrong[edit] if _has_wanted_value(created, each)]
            if undone:  # an annotation that the change does not ask for is a record of it
                wrong[UNDO] = [
                    it
                    for it in undone
                    if not (is_metadata(it.place) and _has_wanted_value(created, it))
                ]
        return replace(test, differences=wrong)


def _successors(seen: Observation, created: Sequence[Children]) -> Iterator[str]:
    """A child that no creation has may take the place of another, as in a blue-green deployment."""
    new = titles_in(seen.children).difference(*map(titles_in, created))
    for title, wrong in product(sorted(new), seen.wrong):
        if kind_in(title) == kind_in(wrong.object) and wrong.kind != "extra":
            yield f"{title} may have replaced {wrong.object}"


def _changes_in(case: Case, seen: Sequence[Observation]) -> Iterator[Change]:
    """Yield the changes that a creation can be compared with."""
    assert case.field is not None

    def is_comparable(each: Observation) -> bool:
        is_stuck = each.trouble.pods and not each.trouble.refusal
        return not (each.edit == UNDO or each.remark or each.panic or each.endless or is_stuck)

    change, looks_wrong = None, _looks_wrong(seen)
    for each in takewhile(is_comparable, seen[1:]):
        change = Change(seen[0], each, case.field.mark, previous=change, looks_wrong=looks_wrong)
        yield change


def _looks_wrong(seen: Sequence[Observation]) -> bool:
    """A controller that complains may have declined the undo on purpose."""
    if any(each.panic or each.endless for each in seen):
        return True
    has_complained = any(each.trouble.complaints or each.trouble.refusal for each in seen)
    return not (has_complained or is_restored(seen[0].children, seen[-1].children))


def _compared(seen: Sequence[Observation], changes: Sequence[Change]) -> list[Observation]:
    """Return a field's observations with their differences. The first that has no measure gets the
    reason, and a field without any effect gets that remark."""
    first, known = seen[0], list(takewhile(lambda it: it.wanted is not None, changes))
    wanted = [first.children, *(each.wanted or {} for each in known)]
    rest = list(seen[len(wanted) :])
    if rest and rest[0].edit == UNDO and rest[0].desired == first.desired:
        wanted.append(first.children)
        del rest[0]
    elif changes[len(known) :]:
        rest[0] = replace(rest[0], remark=changes[len(known)].remark)
    elif rest and rest[0].trouble.pods and not rest[0].remark:
        rest[0] = replace(rest[0], remark=Remark("stuck", rest[0].trouble.pods))
    wrong = wrong_after([each.children for each in seen[: len(wanted)]], wanted)
    compared = [first, *(replace(it, wrong=own) for it, own in zip(seen[1:], wrong, strict=False))]
    compared += rest
    if not (compared[-1].remark or any(each.effect for each in changes)):
        compared[-1] = replace(compared[-1], remark=Remark("no-effect"))
    return compared


def _has_wanted_value(created: Observation, difference: Difference) -> bool:
    return created.children.get(difference.place) == difference.clean
