"""Finds the steps of a drill that lose data or history, and checks their order. Pure."""

from __future__ import annotations

from typing import Final

from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.step import (
    Compact,
    DataStep,
    Kill,
    Recover,
    Remove,
    Replace,
    Restore,
    Shell,
    Snapshot,
    Step,
    single_steps,
)

CONSENT_HINT: Final = "add --own for a temporary cluster, or --allow-data-loss for the running one"


def loses_data(step: Step) -> bool:
    """Return whether a step takes data away from a cluster."""
    return isinstance(step, Restore | Recover) or (isinstance(step, Kill) and step.lose_disk)


def has_data_loss(drill: Drill) -> bool:
    """Return whether a drill has a step that loses data. The steps of Python drills are unknown."""
    return any(loses_data(step) for _, step in single_steps(drill.steps, "steps"))


def compacts(drill: Drill) -> bool:
    """Return whether a drill has a step that compacts the history."""
    steps = single_steps((*drill.setup, *drill.steps, *drill.always), "steps")
    return any(isinstance(step, Compact) for _, step in steps)


def validate_data_steps(drill: Drill) -> None:
    """Refuse a restore without its snapshot, and a lost disk that no step repairs.

    Raises:
        BadDrill: with the step and the reason.
    """
    for path, step in single_steps(drill.always, "always"):
        if isinstance(step, DataStep) or loses_data(step):
            raise _refusal(path, step, "not allowed in 'always'", "move it to 'steps'")
    taken, unrepaired = set[str](), None
    for path, step in (*single_steps(drill.steps, "steps"), *single_steps(drill.always, "always")):
        match step:
            case Snapshot():
                taken |= {"", step.name}
            case Restore() if step.name not in taken:
                hint = f"add the step '{f'snapshot: {step.name}'.removesuffix(': ')}' before it"
                raise _refusal(path, step, "no earlier step takes this snapshot", hint)
            case Kill(lose_disk=True):
                unrepaired = path, step
            case Restore() | Recover() | Replace() | Remove() | Shell():
                unrepaired = None
    if unrepaired:
        hint = "add the step 'replace: down', 'recover' or 'restore' after it"
        raise _refusal(*unrepaired, "a node cannot start again without its disk", hint)


def _refusal(path: str, step: Step, why: str, hint: str) -> BadDrill:
    return BadDrill(f"{path} {describe_step(step)}: {why}", hint=hint, data={"key": path})
