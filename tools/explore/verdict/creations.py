"""Finds out which children a sample has if it is created with a changed field.

Runs have changed several fields, one after the other. One more creates the sample with all of
these changes. If its children are the sum of the single effects, each change has had its whole
effect. Otherwise the changes are split, until one is created alone.

`Change.group` says which changes share a creation. Those without any effect, for example, are
created apart from the others. So no other change can hide theirs.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any, Final

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.records import without_numbers
from conclave.tools.explore.model.result import PropertyResult
from conclave.tools.explore.objects.children import Children, Place, changed_places, titles_in
from conclave.tools.explore.properties.desired import MARKED
from conclave.tools.explore.properties.differences import rebased
from conclave.tools.explore.properties.sums import is_overridden, list_around, unexplained
from conclave.tools.explore.run.kinds import Creation, PropertyTest, Wait
from conclave.tools.explore.verdict.change import Change
from conclave.tools.explore.verdict.rule import ATTEMPTS, Needed, Rule
from conclave.tools.scenario.secret.hiding import Secrets

FEW: Final = 3
"""So many likely causes are created one by one. More are halved."""


class Creations:
    """The creations of one sample."""

    def __init__(self, test: PropertyTest, unchanged: Observation) -> None:
        self._test = test
        self._unchanged = unchanged
        self._plain: Observation | None = None
        """A creation without any change. It shows what differs between the two kinds of runs."""
        self._alone: dict[str, Observation] = {}
        """The creations with one change, by their desired state. A field may be tried twice."""
        self._shared: dict[str, Change] = {}
        """The changes that a shared creation has explained, by their desired state."""
        self.secrets = Secrets()
        """Those of its runs."""

    def explain(self, changes: Sequence[Change]) -> Rule[None]:
        """Ask for the next creation that a group needs. A change that then has neither its wanted
        children nor a remark needs another call, perhaps in a smaller group."""
        if (plain := self._plain) is None:
            self._take_plain(changes, (yield from self.create([])))
            return
        desired = self._desired_with(changes)
        changes = [it for it in changes if it is changes[-1] or it.applied_to(desired) == desired]
        created = yield from self.create(changes)
        if len(changes) == 1:
            self._take_alone(changes[0], created)
        else:
            _take_shared(changes, created, plain.children)
            self._shared |= {self._key_of(it): it for it in changes if it.wanted is not None}

    def recall(self, change: Change) -> bool:
        """Explain a change by an earlier creation. Return whether there is one."""
        key = self._key_of(change)
        if created := self._alone.get(key):
            self._take_alone(change, created)
            return True
        earlier = self._shared.get(key)
        if earlier and earlier.wanted is not None and earlier.has_effect_of(change):
            before = change.before.children
            change.wanted = rebased(before, before, earlier.wanted, change.effect)
        return change.wanted is not None

    def create(self, changes: Sequence[Change], wait: Wait = Wait.SHORTEST) -> Rule[Observation]:
        """Ask for a run that creates the sample with some changes."""
        states = [each.after.children for each in changes] or [self._unchanged.children]
        titles = set.intersection(*map(titles_in, states))
        is_declined = wait is Wait.SHORTEST and any(each.is_declined for each in changes)
        if changes and not (is_declined or any(each.effect for each in changes)):
            wait = Wait.SHORT  # the effect may only be late, and must not be missed twice
        kind = Creation(
            clean=self._test.clean,
            planned=self._test.planned,
            cases=self._test.cases[:1],
            wait=wait,
            desired=self._desired_with(changes),
            titles=sorted(titles),
            complaints=changes[0].after.trouble.wordings() if is_declined else (),
        )
        for _ in range(ATTEMPTS):
            run: PropertyResult = yield Needed(kind)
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
            desired = each.applied_to(desired)
        return desired

    def _key_of(self, change: Change) -> str:
        return repr(self._desired_with([change]))

    def _take_plain(self, changes: Sequence[Change], plain: Observation) -> None:
        if self._plain is not None:  # another job was faster
            return
        if (remark := _remark_of(plain)) is None:
            self._plain = plain
            return
        if plain.remark:  # the user's own step has created the same sample
            remark = Remark("not-performed", remark.text)
        elif remark.kind == "rejected":
            remark = Remark("stuck", remark.text)
        for change in changes:
            change.remark = remark

    def _take_alone(self, change: Change, created: Observation) -> None:
        assert self._plain is not None
        self.assess(change, created)
        change.breaks_operator = bool(created.panic or created.endless)
        if change.remark is None:
            self._alone[self._key_of(change)] = created
            plain, found = self._plain.children, created.children
            change.is_surprise = bool(_unexplained(found, [change], plain))
            change.wanted = rebased(
                change.before.children, plain, found, changed_places(plain, found)
            )


def _take_shared(changes: Sequence[Change], created: Observation, plain: Children) -> None:
    if all(each.may_block_pods for each in changes) and created.trouble.pods:
        created = replace(created, trouble=created.trouble._replace(pods="", condition=""))
    if remark := _remark_of(created):
        _split(changes, (), " ".join([remark.text, *_complaints_of(created)]))
    elif places := _unexplained(created.children, changes, plain):
        texts = (f"{' '.join(each)} {created.children.get(each)}" for each in places)
        _split(changes, places, " ".join(texts))
    else:
        _take_sum(changes, created.children, plain)


def _take_sum(changes: Sequence[Change], created: Children, plain: Children) -> None:
    """A creation says nothing about a change that another one has overridden."""
    shown = [it for it in changes if not is_overridden(plain, created, it.alone(plain))]
    of_creation = changed_places(plain, created)
    lists = set(filter(None, map(list_around, of_creation)))  # their items may have moved
    for each in shown:  # an effect that no creation has is a record of the change
        before, after = each.before.children, each.after.children
        asked = (it for it in each.effect if it in of_creation or list_around(it) in lists)
        each.wanted = rebased(before, before, after, asked)
    if not shown:
        _split(changes, (), "")


def _unexplained(created: Children, changes: Sequence[Change], plain: Children) -> set[Place]:
    """A place says nothing if the two runs differ there without any change."""
    places = unexplained(plain, created, [each.alone(plain) for each in changes])
    starts = [each.before.children for each in changes]
    return {it for it in places if any(each.get(it) == plain.get(it) for each in starts)}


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
    if created.endless:
        return Remark("stuck", f"the writes to {created.endless.key} do not end after a creation")
    sign = created.trouble.pods or created.trouble.condition
    return Remark("stuck", f"after a creation, {sign}") if sign else None


def _split(changes: Sequence[Change], places: Collection[Place], text: str) -> None:
    """Take the changes that some places or a text point to out of their group."""
    text = text.lower().replace("_", "-")
    named = [it for it in changes if re.search(rf"{it.mark}(?!-?[a-z])", text)]
    near = [it for it in changes if not it.effect.isdisjoint(places)]
    likely = min(filter(None, (named, near, changes)), key=len)
    parts: Sequence[Sequence[Change]] = [[each] for each in likely]
    if len(likely) > FEW:  # alternatives exclude each other, so fields of one parent stay together
        likely = sorted(likely, key=lambda it: str(it.patch))
        parts = likely[: len(likely) // 2], likely[len(likely) // 2 :]
    for part in parts:
        identity = object()
        for each in part:
            each.part = identity
            each.looks_wrong |= bool(places)
