"""The clean runs that idle like a failed run, to show that time alone is not its cause. Pure.

One such run serves all suspects of its step. It says nothing about another step, because time acts
on the state that the step has left.
"""

from __future__ import annotations

from dataclasses import replace

from conclave.tools.explore.model.result import Injection, RunResult
from conclave.tools.explore.model.waits import IDLE_MARGIN_S
from conclave.tools.explore.run.kinds import RunSpec


def idle_like(spec: RunSpec, run: RunResult, injection: Injection, lasted_s: float) -> RunSpec:
    """Return the clean run that idles for a run's fault, and for its wait for the objects."""
    if mismatch := run.mismatch:
        idle = mismatch.step, lasted_s + run.recovery_s + mismatch.waited_s
        return RunSpec(clean=spec.clean, idle=idle, resync=True)
    at_step = spec.planned.step if spec.planned else 0
    step = at_step - 1 if at_step else run.step_at(injection.time_ms)
    keeps = run.symptom is not None and run.symptom.kind == "deletes"
    return RunSpec(
        clean=spec.clean, idle=(step, lasted_s), idle_at_end_s=run.renewal_s, keeps=keeps
    )


def idle_place(spec: RunSpec) -> tuple[int, bool, bool]:
    """Runs that idle at the same place can replace each other."""
    return spec.idle[0], spec.resync, spec.keeps


class IdleRuns:
    """The idle runs that have passed, and those that the suspects will probably need."""

    def __init__(self) -> None:
        self._passed: list[RunSpec] = []
        self._foreseen: list[RunSpec] = []

    def foresee(self, spec: RunSpec) -> None:
        """Take a suspect's need. Its next runs may take a little longer."""
        step, idle_s = spec.idle
        at_end_s = spec.idle_at_end_s and spec.idle_at_end_s + IDLE_MARGIN_S
        longer = replace(spec, idle=(step, idle_s + IDLE_MARGIN_S), idle_at_end_s=at_end_s)
        self._foreseen.append(longer)

    def shared(self, spec: RunSpec) -> RunSpec:
        """Return the run that also serves the other suspects of its step."""
        same = [spec, *(it for it in self._foreseen if idle_place(it) == idle_place(spec))]
        return replace(
            spec,
            idle=max(each.idle for each in same),
            idle_at_end_s=max(each.idle_at_end_s for each in same),
        )

    def take(self, spec: RunSpec, run: RunResult) -> None:
        """Take a result. After a failure, each suspect gets a run of its own length."""
        if run.symptom is None:
            self._passed.append(spec)
        else:
            self._foreseen = [it for it in self._foreseen if idle_place(it) != idle_place(spec)]

    def covers(self, spec: RunSpec) -> bool:
        """Whether a run that idled at least as long has passed."""
        same = (each for each in self._passed if idle_place(each) == idle_place(spec))
        return any(it.idle >= spec.idle and it.idle_at_end_s >= spec.idle_at_end_s for it in same)
