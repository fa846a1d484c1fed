"""`quiet`: the writes end when nothing changes, and a restart replaces no pod, Secret or claim."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.records import resource_of
from conclave.tools.explore.model.result import CleanResult, Symptom
from conclave.tools.explore.model.waits import NO_WRITE_S
from conclave.tools.explore.objects.children import kind_in
from conclave.tools.explore.objects.compare import UID, Difference
from conclave.tools.explore.properties.cases import Case, CleanObjects
from conclave.tools.explore.properties.property import Actions, Property, Words
from conclave.tools.scenario.secret.hiding import Hide


class Quiet(Property):
    """Has a case for each step."""

    name = "quiet"
    cause = "A controller must write only if the actual state differs from the desired one."
    noun = "step"
    point_pattern = "after step [0-9]{1,4}"
    needs_reaction = False

    def cases(self, clean: CleanObjects) -> Iterator[Case]:
        for step in clean.steps:
            yield Case(name=self.name, after=step.end, is_late=step is not clean.steps[0])

    def point(self, case: Case, clean: CleanResult) -> tuple[str, str]:
        return "after", f"step {clean.action_of(case.after)}"

    def act(self, run: Actions, case: Case) -> Iterator[Observation]:
        seen = run.await_silence(NO_WRITE_S)
        yield replace(seen, when=f"after {run.step_title}")
        if seen.endless or seen.panic:
            return
        before = run.snapshot()
        run.restart()
        seen = run.await_silence(NO_WRITE_S / 2)
        when = f"after {run.step_title} and a restart"
        yield replace(seen, when=when, wrong=run.replaced_since(before))

    def check_any(self, seen: Observation, hide: Hide) -> Symptom | None:
        if (write := seen.endless) is None:
            return None
        text = hide(f"{write.service} keeps writing {write.key}")
        detail = (
            *map(hide, seen.commands),
            f"the last write: {write.verb} {hide(write.changes or write.request)}",
            f"the writes did not end in {seen.waited_s:.0f} s",
        )
        group = f"{write.service} keeps writing {resource_of(write)}"  # with any of its keys
        return Symptom(self.name, f"{text} {hide(seen.when)}", detail, group=group)

    def words(self, case: Case, seen: Observation, first: Difference) -> Words:
        return Words(
            "is replaced" if first.field == UID else "gets a new value",
            [f"{first.object}: {first.field} changes, although the desired state is the same"],
            f"a restart replaces a {kind_in(first.object)}",
        )
