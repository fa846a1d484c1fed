"""The clean runs that idle like a failed run, to show that time alone is not its cause.

One such run serves all suspects of its step. It says nothing about another step, because time acts
on the state that the step has left.
"""

from __future__ import annotations

from dataclasses import replace

from conclave.tools.explore.model.result import FaultResult, Injection, RunResult
from conclave.tools.explore.model.waits import IDLE_MARGIN_S
from conclave.tools.explore.run.kinds import FaultRun, Idle, IdleAfterResync, IdleWithoutDeletion


def idle_like(kind: FaultRun, run: FaultResult, injection: Injection, lasted_s: float) -> Idle:
    """Return the clean run that idles for a run's fault, and for its wait for the objects."""
    if mismatch := run.mismatch:
        idle_s = lasted_s + run.recovery_s + mismatch.waited_s
        return IdleAfterResync(clean=kind.clean, step=mismatch.step, idle_s=idle_s)
    at_step = kind.target.planned.step
    step = at_step - 1 if at_step else run.step_at(injection.time_ms)
    has_deleted = run.symptom is not None and run.symptom.kind == "deletes"
    idle = IdleWithoutDeletion if has_deleted else Idle
    return idle(clean=kind.clean, step=step, idle_s=lasted_s, at_end_s=run.renewal_s)


def is_alike(first: Idle, second: Idle) -> bool:
    """Whether the longer of two runs can replace the other."""
    return type(first) is type(second) and first.step == second.step


class IdleRuns:
    """The idle runs that have passed, and those that the suspects will probably need."""

    def __init__(self) -> None:
        self._passed: list[Idle] = []
        self._foreseen: list[Idle] = []

    def foresee(self, idle: Idle) -> None:
        """Take a suspect's need. Its next runs may take a little longer."""
        at_end_s = idle.at_end_s + IDLE_MARGIN_S if idle.at_end_s else 0.0
        self._foreseen.append(replace(idle, idle_s=idle.idle_s + IDLE_MARGIN_S, at_end_s=at_end_s))

    def shared(self, idle: Idle) -> Idle:
        """Return the run that also serves the other suspects of its step."""
        alike = [idle, *(each for each in self._foreseen if is_alike(each, idle))]
        idle_s, at_end_s = max(it.idle_s for it in alike), max(it.at_end_s for it in alike)
        return replace(idle, idle_s=idle_s, at_end_s=at_end_s)

    def take(self, idle: Idle, run: RunResult) -> None:
        """Take a result. After a failure, each suspect gets a run of its own length."""
        if run.symptom is None:
            self._passed.append(idle)
        else:
            self._foreseen = [each for each in self._foreseen if not is_alike(each, idle)]

    def covers(self, idle: Idle) -> bool:
        """Whether a run that idled at least as long has passed."""
        alike = (each for each in self._passed if is_alike(each, idle))
        return any(it.idle_s >= idle.idle_s and it.at_end_s >= idle.at_end_s for it in alike)
