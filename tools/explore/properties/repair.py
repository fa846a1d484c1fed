"""`repair`: a deleted or edited child comes back, at the latest after a restart."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.waits import LEARN_QUIET_S
from conclave.tools.explore.objects.children import OF_HISTORY
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.history import HOLDS_DATA
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.cases import Case, CleanObjects, owners_of
from conclave.tools.explore.properties.commands import delete_command, patch_command
from conclave.tools.explore.properties.desired import value_at
from conclave.tools.explore.properties.differences import is_metadata
from conclave.tools.explore.properties.edits import edits_of
from conclave.tools.explore.properties.property import Actions, Property, Wanted, Words, value_lines


class Repair(Property):
    """Has a deletion and an edit for each child. A deleted claim has lost its data anyway."""

    name = "repair"
    cause = "A controller must restore its children; the usual fix is to watch and compare them."
    lacks = "no step makes the controller create an object"
    shares_runs = True

    def cases(self, clean: CleanObjects) -> Iterator[Case]:
        seen = set[str]()
        for step in clean.steps:
            state = clean.state_of(step)
            for child in filter(None, map(state.current, step.of_services)):
                title = clean.titles(state.snapshot)(child)
                if title in seen or not _is_lasting(child) or clean.is_masked(title, ""):
                    continue
                if not (step.of_user or owners_of(child)):  # such as the record of a deletion
                    continue
                seen.add(title)
                yield Case(name=self.name, after=state.end, title=title)
                edits = edits_of(child, clean.updated(child, state))
                if edit := next((it for it in edits if not clean.is_masked(title, it.field)), None):
                    yield Case(name=self.name, after=state.end, title=title, edit=edit)

    def act(self, run: Actions, case: Case) -> Iterator[Observation]:
        child, before, edit = run.find(case.title), run.children(), case.edit
        if edit:
            places = [(case.title, edit.field)]
            when, command = f"after its {edit.field} is edited", patch_command(child, edit.patch)
            run.patch(child, edit.patch)
        else:
            places = [it for it in before if it[0] == case.title and not is_metadata(it)]
            when, command = "after it is deleted", delete_command(child)
            run.delete(child)
        seen = _await_repair(run, {place: before.get(place) for place in places})
        is_kept = any(each.uid == child.uid for each in run.snapshot().present)
        if is_kept and not (edit or seen.wrong):
            seen = replace(seen, remark=Remark("rejected", "a finalizer keeps it"))
        yield replace(seen, when=when, commands=[command])

    def choice(self, case: Case, seen: Observation, difference: Difference) -> str:
        return f"{_damage(case)} is not restored"

    def words(self, case: Case, seen: Observation, first: Difference) -> Words:
        return Words("is not restored", value_lines(first, "before"), _damage(case))


def _is_lasting(child: Stored) -> bool:
    has_ended = value_at(child.document, ("status", "phase")) in ("Succeeded", "Completed")
    return child.kind not in HOLDS_DATA | OF_HISTORY and not has_ended


def _await_repair(run: Actions, wanted: Wanted) -> Observation:
    seen = run.observe(wanted)
    if not seen.wrong or seen.panic or seen.endless:
        return seen
    run.restart()
    later = run.observe(wanted, most_s=LEARN_QUIET_S)
    if not later.wrong:
        return replace(later, remark=Remark("restart", f"{seen.waited_s:.0f} s"))
    reached = {*seen.reached, *later.reached}
    return replace(seen, wrong=later.wrong, panic=later.panic, reached=reached)


def _damage(case: Case) -> str:
    return "an edited child" if case.edit else "a deleted child"
