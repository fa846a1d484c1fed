"""Tells the result of a race from that of two steps that a controller sees at once. Pure.

A controller need not see each state. One that records the first size of an object is correct,
although a race changes its result. So a race has a second baseline, its *reference run*, in which
the controller is down during both steps.
"""

from __future__ import annotations

from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.run.kinds import RunSpec


def reference_place(spec: RunSpec) -> tuple[str, int] | None:
    """Return what the races with the same reference run share; None = the run is not a race."""
    if spec.planned and spec.planned.fault == "race" and spec.clean and spec.record:
        return spec.planned.point.service, spec.clean.action_at(spec.record.time_ms)
    return None


def explains(reference: RunResult, run: RunResult) -> bool:
    """Whether each field of a failed run is as in the clean runs or as in its reference run, or
    both runs fail the same step in the same way."""
    if not (reference.injection and reference.symptom and run.symptom):
        return False
    if not (reference.mismatch and run.mismatch):
        return run.symptom.kind == "fails" and run.symptom.identity == reference.symptom.identity
    own, usual = run.mismatch, reference.mismatch
    return own.step == usual.step and {*own.differences} <= {*usual.differences}


def lacked_webhook(reference: RunResult) -> bool:
    """Whether a step had to wait for the controller, so that the run shows nothing."""
    return any("webhook" in each.output for each in reference.retries)
