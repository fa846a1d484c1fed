"""`updates`: a changed sample has the same children as one that was created that way, and undoing
the change restores them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Final

from conclave.tools.explore.model.observation import UNDO, Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.objects.children import Children, kind_in
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.kinds import POD
from conclave.tools.explore.properties.cases import Case, CleanObjects, schema_of
from conclave.tools.explore.properties.commands import patch_command
from conclave.tools.explore.properties.desired import (
    desired_of,
    patch_between,
    value_at,
    with_value,
)
from conclave.tools.explore.properties.differences import is_digest, is_immutable
from conclave.tools.explore.properties.kept import is_kept_after_change, without_kept
from conclave.tools.explore.properties.property import (
    Actions,
    NotApplied,
    Property,
    Wanted,
    Words,
    value_lines,
)
from conclave.tools.explore.properties.schema.fields import fields_in
from conclave.tools.kube.client import Document

IMMUTABLE: Final = re.compile(r"is immutable|Forbidden: (?:pod )?updates|may not (?:be )?change")
"""In the API server's response to an update."""
OWNER_KIND: Final = re.compile(r"metadata\.ownerReferences\[.*\]\.kind")
LABEL: Final = re.compile(r"(?:^|\.)metadata\.(?:annotations|labels)\b")


class Updates(Property):
    """Has a case for each field of each sample, also if the field has no edit."""

    name = "updates"
    cause = "The children must follow the desired state, except where that would delete data."
    noun = "field"
    lacks = "no step creates a custom resource"
    may_be_declined = True
    shares_runs = True
    needs_creations = True

    def cases(self, clean: CleanObjects) -> Iterator[Case]:
        for sample in clean.samples:
            case, state = clean.case_of(self.name, sample), clean.state_of(sample.origin)
            current = state.current(sample.first) or sample.first
            schema = schema_of(current, state.snapshot) or {}
            for field in fields_in(schema, desired_of(current.document)):
                yield replace(case, field=field)

    def act(self, run: Actions, case: Case) -> Iterator[Observation]:
        """Yield the state before the first edit, after each valid one, and after the undo."""
        assert case.field is not None
        first = last = Observation(children=run.children(), desired=_desired(run, case))
        yield first
        rejection = Remark("rejected", "the API server does not store it")
        for number, edit in enumerate(case.field.edits):
            is_needless = edit.is_variant and last is not first and last.children == first.children
            if number not in run.differences if run.differences else is_needless:
                continue
            is_set = value_at(last.desired, edit.path) is None
            verb = "removed" if edit.value is None else "set" if is_set else "changed"
            desired = with_value(first.desired, edit.path, edit.value)
            wanted = {each.place: each.clean for each in run.differences.get(number, ())}
            seen = _change(run, case, desired, wanted, last.commands)
            if seen is None or _is_rejected(seen):
                rejection = (seen.remark if seen else None) or rejection
                continue
            yield (last := replace(seen, edit=number, when=f"after {case.field.name} is {verb}"))
            if last.panic or last.wrong or last.remark:
                return
            if last.trouble.has_stopped or last.endless:
                break
        if last is first:
            raise NotApplied(rejection)
        yield from _undo(run, case, first, last.commands)

    def check(self, case: Case, seen: Observation) -> Observation:
        if not (seen.is_received or seen.wrong):
            return replace(seen, remark=Remark("stuck", "no service has received the change"))
        immutable = list(filter(is_immutable, seen.wrong))
        field = " ".join(immutable[0].place) if immutable else ""
        if seen.wrong and IMMUTABLE.search(seen.trouble.refusal):
            remark = Remark("immutable", field or f"a field: {seen.trouble.refusal}")
            return replace(seen, wrong=(), remark=remark)
        if immutable:
            blocked = {each.object for each in immutable}
            wrong = [each for each in seen.wrong if each.object not in blocked]
            seen = replace(seen, wrong=wrong, remark=Remark("immutable", field))
        return without_kept(seen, partial(is_kept_after_change, case.title, seen.children))

    def choice(self, case: Case, seen: Observation, difference: Difference) -> str:
        if LABEL.search(difference.field):
            # A hash or a copy of the child's labels stays with them.
            own = (each for each in seen.wrong if each.object == difference.object)
            has_kept = any(LABEL.search(each.field) and each.clean is None for each in own)
            if difference.clean is None or (has_kept and is_digest(difference.found)):
                return "a removed label or annotation stays"
        if difference.field and _belongs_to_pod(difference.object, seen.children):
            return "only new pods get a change"  # as in a ReplicaSet
        if difference.field == "spec.replicas" and case.field:
            is_unset = all(value_at(seen.desired, it.path) is None for it in case.field.edits)
            if is_unset:  # Kubernetes advises that for a workload with an autoscaler
                return "the replicas stay if their field is removed"
        return ""

    def words(self, case: Case, seen: Observation, first: Difference) -> Words:
        state, other = "is not restored", "before"
        if seen.edit != UNDO:
            state = "is not updated"
            other = f"if the {case.title.partition(' ')[0]} is created that way"
        state = {"extra": "is not removed", "missing": "is missing"}.get(first.kind, state)
        return Words(state, value_lines(first, other))


def _undo(
    run: Actions, case: Case, first: Observation, commands: Sequence[str]
) -> Iterator[Observation]:
    """A repetition waits until each place that was ever wrong has its first value again."""
    assert case.field is not None
    places = (each.place for each in chain(*run.differences.values()))
    wanted = {place: first.children.get(place) for place in places}
    seen = _change(run, case, first.desired, wanted, commands, first.children)
    if seen is None:  # the last edit has had the first value
        seen = replace(run.observe(wanted), commands=commands, desired=_desired(run, case))
    if _is_rejected(seen):  # some changes are final
        return
    if not (run.confirms or seen.panic or seen.endless) and _keeps_label(first, seen):
        # A choice is not repeated. But a controller may try to remove the label without end.
        later = run.observe(carefully=True)
        seen = replace(
            seen,
            children=later.children,
            panic=later.panic,
            endless=later.endless,
            waited_s=seen.waited_s + later.waited_s,
        )
    yield replace(seen, edit=UNDO, when=f"after a change of {case.field.name} is undone")


def _belongs_to_pod(title: str, children: Children) -> bool:
    """Whether a child is a pod, or is owned by one. It is then replaced with that pod."""
    own = ((field, value) for (each, field), value in children.items() if each == title)
    owners = (value.strip('"') for field, value in own if OWNER_KIND.fullmatch(field))
    return POD.kind in (kind_in(title), *owners)


def _keeps_label(first: Observation, last: Observation) -> bool:
    return any(LABEL.search(field) for _, field in last.children.keys() - first.children.keys())


def _change(
    run: Actions,
    case: Case,
    desired: Document,
    wanted: Wanted,
    commands: Sequence[str],
    restored: Children | None = None,
) -> Observation | None:
    """Patch the sample, and return the reaction; None = the stored sample is the same."""
    sample = run.find(case.title)
    old = desired_of(sample.document)
    patch = patch_between(old, desired)
    commands = [*commands, patch_command(sample, patch)]
    try:
        if desired_of(run.patch(sample, patch)) == old:
            return None
    except NotApplied as error:  # a webhook may have panicked
        return replace(run.glance(), commands=commands, desired=old, remark=error.remark)
    # A change of labels or annotations is not a new generation, so no status can confirm it.
    seen = run.observe(wanted, changed="" if "metadata" in patch else case.title, restored=restored)
    return replace(seen, commands=commands, desired=_desired(run, case))


def _is_rejected(seen: Observation) -> bool:
    return seen.remark is not None and seen.remark.kind == "rejected" and not seen.panic


def _desired(run: Actions, case: Case) -> Document:
    return desired_of(run.find(case.title).document)
