"""The two halves of `updates`: changing a sample's field, and creating a sample that way."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import NamedTuple

from conclave.tools.explore.model.observation import UNDO, Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.objects.health import Health
from conclave.tools.explore.properties.cases import Case, Sample
from conclave.tools.explore.properties.commands import patch_command
from conclave.tools.explore.properties.desired import (
    desired_of,
    patch_between,
    to_create,
    value_at,
    with_value,
)
from conclave.tools.explore.run.cases.reactions import Reactions, Wanted
from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import Refused


class _Sent(NamedTuple):
    """A patch, with the API server's response."""

    command: str
    is_stored: bool
    rejection: str = ""
    """From the schema or from a webhook."""


def change_and_undo(run: Reactions, case: Case) -> Iterator[Observation]:
    """Yield the state before the first edit of a field, after each valid one, and after the undo.

    The last one has a remark instead if no edit is valid.
    """
    assert case.field is not None
    first = last = Observation(children=run.children(), desired=_desired(run, case))
    yield first
    rejection = "the API server does not store it"
    for number, edit in enumerate(case.field.edits):
        is_needless = edit.is_variant and last is not first and last.children == first.children
        if number not in run.kind.doubts if run.kind.doubts else is_needless:
            continue
        is_set = value_at(last.desired, edit.path) is None
        verb = "removed" if edit.value is None else "set" if is_set else "changed"
        when = f"after {case.field.name} is {verb}"
        sent = _patch(run, case, with_value(first.desired, edit.path, edit.value))
        commands, rejection = [*last.commands, sent.command], sent.rejection or rejection
        if sent.rejection and (seen := run.glance(run.cluster.clock.now_ms())).panic:
            yield replace(seen, edit=number, when=when, commands=commands)  # in a webhook
            return
        if not sent.is_stored:
            continue
        wanted = {each.place: each.clean for each in run.kind.doubts.get(number, ())}
        last = _reaction(run, case, wanted, commands)
        yield replace(last, edit=number, when=when)
        if last.panic or last.wrong:
            return
        if last.sign or last.refusal or last.endless:
            break
    if last is first:
        yield replace(first, remark=Remark("rejected", rejection))
    else:
        yield from _undo(run, case, first, last.commands)


def create_sample(run: Reactions, sample: Sample, desired: Document) -> Remark | None:
    """Create the objects of a sample's step. Returns a remark if the API server refuses one."""
    try:
        for each in sample.origin.of_user:
            run.cluster.user.create(
                to_create(each.document, desired if each == sample.first else None)
            )
    except Refused as error:
        return Remark("rejected", error.message)
    return None


def _undo(
    run: Reactions, case: Case, first: Observation, commands: Sequence[str]
) -> Iterator[Observation]:
    """A repetition waits until each place that was ever in doubt has its first value again."""
    assert case.field is not None
    sent = _patch(run, case, first.desired)
    if sent.rejection:  # some changes are final
        return
    places = (each.place for each in chain(*run.kind.doubts.values()))
    wanted = {place: first.children.get(place) for place in places}
    seen = _reaction(run, case, wanted, [*commands, sent.command])
    yield replace(seen, edit=UNDO, when=f"after a change of {case.field.name} is undone")


def _desired(run: Reactions, case: Case) -> Document:
    return desired_of(run.find(case.title).document)


def _patch(run: Reactions, case: Case, desired: Document) -> _Sent:
    sample = run.find(case.title)
    old = desired_of(sample.document)
    patch = patch_between(old, desired)
    command = patch_command(sample, patch)
    try:
        return _Sent(command, desired_of(run.cluster.user.patch(sample.document, patch)) != old)
    except Refused as error:
        return _Sent(command, False, error.message)


def _reaction(run: Reactions, case: Case, wanted: Wanted, commands: Sequence[str]) -> Observation:
    seen = run.observe(wanted, acknowledged=partial(_is_acknowledged, run, case))
    return replace(seen, commands=commands, desired=_desired(run, case))


def _is_acknowledged(run: Reactions, case: Case) -> bool:
    """A change of labels or annotations is not a new generation, so no status can confirm it."""
    assert case.field is not None
    uid, health = run.find(case.title).uid, Health(run.cluster.store.snapshot())
    is_current = any(each.stored.uid == uid and each.is_observed for each in health.resources)
    is_busy = any(health.unfinished(has_programs=False))
    return is_current and not (is_busy or case.field.name.startswith("metadata."))
