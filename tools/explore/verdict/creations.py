"""Finds out which children a sample has if it is created with a changed field.

One run has changed several fields, one after the other. One more creates the sample with all of
these changes. If its children are the sum of the single effects, each change has had its whole
effect. Otherwise the changes are split, until one is created alone.

Changes without any effect are created apart from the others. So no other change can hide theirs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from conclave.tools.drill.plan.hiding import Secrets
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.records import without_numbers
from conclave.tools.explore.objects.children import Children, Place, changed_places, titles_in
from conclave.tools.explore.properties.desired import MARKED, patch_between, with_change
from conclave.tools.explore.properties.differences import has_other_objects, rebased, unexplained
from conclave.tools.explore.run.kinds import Creation, PropertyTest, Wait
from conclave.tools.explore.verdict.rule import ATTEMPTS, Needed, Rule


@dataclass(eq=False)
class Change:
    """One value of one field."""

    before: Observation
    """The unchanged sample, just before the field's first change."""
    after: Observation
    mark: str
    """As in its field."""
    wanted: Children | None = None
    """The children that it should have had; None = they are unknown."""
    remark: Remark | None = None
    """Why no creation could show them."""
    complaints: tuple[str, ...] = ()
    """Of a creation that lacks children. The controller may have stopped before them."""

    @property
    def patch(self) -> dict[str, Any]:
        """It as a merge patch of the unchanged sample."""
        return patch_between(self.before.desired, self.after.desired)

    @property
    def effect(self) -> set[Place]:
        """The places that it has changed."""
        return changed_places(self.before.children, self.after.children)

    @property
    def is_special(self) -> bool:
        """Whether it would spoil the creation of others."""
        is_troubled = self.after.trouble.has_stopped or self.after.trouble.complaints
        return bool(is_troubled) or has_other_objects(self.before.children, self.after.children)


class Creations:
    """The creations of one sample."""

    def __init__(self, test: PropertyTest, unchanged: Observation) -> None:
        self._test = test
        self._unchanged = unchanged
        self._plain: Observation | None = None
        """A creation without any change. It shows what differs between the two kinds of runs."""
        self.secrets = Secrets()
        """Those of its runs."""

    def explain(self, changes: Sequence[Change]) -> Rule[None]:
        """Give each change its wanted children, or a remark. Their fields are different."""
        plain = self._plain or (yield from self.create([]))
        if remark := _remark_of(plain):
            if plain.remark:  # the user's own step has created the same sample
                remark = Remark("not-performed", remark.text)
            elif remark.kind == "rejected":
                remark = Remark("stuck", remark.text)
            for change in changes:
                change.remark = remark
            return
        self._plain = plain
        usual = [each for each in changes if not each.is_special]
        groups = [[it for it in usual if it.effect], [it for it in usual if not it.effect]]
        for group in filter(None, [*groups, *([it] for it in changes if it.is_special)]):
            yield from self._narrow(group, plain.children)

    def create(self, changes: Sequence[Change], wait: Wait = Wait.SHORTEST) -> Rule[Observation]:
        """Ask for a run that creates the sample with some changes."""
        states = [each.after.children for each in changes] or [self._unchanged.children]
        titles = set.intersection(*map(titles_in, states))
        kind = Creation(
            clean=self._test.clean,
            planned=self._test.planned,
            cases=self._test.cases[:1],
            wait=wait,
            desired=self._desired_with(changes),
            titles=sorted(titles),
        )
        for _ in range(ATTEMPTS):
            run = yield Needed(kind)
            self.secrets |= run.secrets
            if run.observations:
                return run.observations[0][0]
        if run.panics:
            return Observation(panic=run.panics[0])
        text = run.symptom.text if run.symptom else "the run has ended early"
        is_of_value = changes and run.symptom and run.symptom.kind != "unknown"
        return Observation(remark=Remark("stuck" if is_of_value else "not-performed", text))

    def assess(self, change: Change, created: Observation) -> None:
        """Give a change the remark and the complaints of the creation that has only this change."""
        assert self._plain is not None
        titles, usual = titles_in(created.children), titles_in(self._plain.children)
        lacking = (usual & titles_in(change.after.children)) - titles
        known = set(map(without_numbers, _complaints_of(self._plain)))
        new = (each for each in _complaints_of(created) if without_numbers(each) not in known)
        change.complaints = tuple(new) if lacking else ()
        change.remark = _remark_of(created)
        if lacking and titles < usual and not change.remark and self._has_stopped(change, created):
            text = f"a creation with this value stops before {min(lacking)}"
            change.remark = Remark("stuck", "; ".join([text, *change.complaints[:1]]))

    def _has_stopped(self, change: Change, created: Observation) -> bool:
        """A value that turns a child off leaves the others. A made-up text turns none off, unless
        another child gets the text instead. It rather names something that does not exist."""
        own = self._test.cases[0].own
        if len(own) > 1 and titles_in(created.children).isdisjoint(own):
            return True
        made_up = set(MARKED.findall(str(change.patch)))
        return bool(made_up) and made_up.isdisjoint(MARKED.findall(str(created.children)))

    def _desired_with(self, changes: Sequence[Change]) -> dict[str, Any]:
        desired = self._unchanged.desired
        for each in changes:
            desired = with_change(desired, each.before.desired, each.after.desired)
        return desired

    def _narrow(self, changes: Sequence[Change], plain: Children) -> Rule[None]:
        desired = self._desired_with(changes)
        if overwritten := [
            it for it in changes[:-1] if self._desired_with([*changes, it]) != desired
        ]:
            yield from self._narrow(overwritten, plain)
            changes = [each for each in changes if each not in overwritten]
        created = yield from self.create(changes)
        remark, of_creation = _remark_of(created), changed_places(plain, created.children)
        if len(changes) == 1:
            (only,) = changes
            self.assess(only, created)
            if only.remark is None:
                only.wanted = rebased(only.before.children, plain, created.children, of_creation)
            return
        alone = [rebased(plain, it.before.children, it.after.children, it.effect) for it in changes]
        places = unexplained(plain, created.children, alone)
        if not (remark or places):
            for each in changes:  # an effect that no creation has is a record of the change
                before, after = each.before.children, each.after.children
                each.wanted = rebased(before, before, after, each.effect & of_creation)
            return
        for part in _parts(changes, () if remark else places, created.children):
            yield from self._narrow(part, plain)


def _complaints_of(created: Observation) -> list[str]:
    texts = created.trouble.connection, *created.trouble.complaints
    return [f"after a creation, {each}" for each in texts if each]


def _remark_of(created: Observation) -> Remark | None:
    """Return why the children of a creation are no measure."""
    if created.remark:
        return created.remark
    if created.trouble.refusal:
        return Remark("rejected", f"also after a creation, {created.trouble.refusal}")
    if created.panic:
        return Remark("stuck", f"{created.panic.replica} {created.panic.text} after a creation")
    sign = created.trouble.pods or created.trouble.condition
    return Remark("stuck", f"after a creation, {sign}") if sign else None


def _parts(
    changes: Sequence[Change], places: Collection[Place], created: Children
) -> Iterator[Sequence[Change]]:
    """Yield each change that the places point to, and then the others. Or else yield two halves."""
    text = " ".join(f"{title} {field} {created.get((title, field))}" for title, field in places)
    text = text.lower().replace("_", "-")
    named = [it for it in changes if it.mark in text or not it.effect.isdisjoint(places)]
    if not named:
        yield from (changes[: len(changes) // 2], changes[len(changes) // 2 :])
        return
    yield from ([each] for each in named)
    if others := [each for each in changes if each not in named]:
        yield others
