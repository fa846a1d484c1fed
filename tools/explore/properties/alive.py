"""`alive`: the controller never panics or exits, in any run."""

from __future__ import annotations

from collections.abc import Iterator

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.result import CleanResult, Symptom
from conclave.tools.explore.properties.cases import Case, CleanObjects
from conclave.tools.explore.properties.property import Actions, Property
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts


class Alive(Property):
    """Its own case performs only the steps."""

    name = "alive"
    cause = "A controller must not panic or exit; the usual fix is to return an error."
    point_pattern = "in all steps"
    observes_steps = True
    needs_reaction = False

    def cases(self, clean: CleanObjects) -> Iterator[Case]:
        yield Case(name=self.name, after=clean.last_step)

    def point(self, case: Case, clean: CleanResult) -> tuple[str, str]:
        return "in", "all steps"

    def act(self, run: Actions, case: Case) -> Iterator[Observation]:
        yield Observation()

    def check_any(self, seen: Observation, hide: Hide) -> Symptom | None:
        if seen.panic is None:
            return None
        symptom = panic_symptom(hidden_texts(seen.panic, hide))
        text = f"{symptom.text} {hide(seen.when)}"
        return symptom._replace(text=text, detail=tuple(map(hide, seen.commands)))


def panic_symptom(panic: Panic) -> Symptom:
    """Return a panic or an exit as a failure of this property."""
    text = f"{panic.replica} {panic.text}"
    return Symptom(Alive.name, text, facts=panic.message, group=panic.identity)
