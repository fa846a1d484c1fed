"""Words for the verdict of one run."""

from __future__ import annotations

from typing import Final

from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.progress import KEEP_RUNNING
from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.verdict import reasons
from conclave.tools.explore.verdict.rule import ATTEMPTS, RunVerdict

NEXT_STEPS: Final = {
    "obstacle": "give the controller what it lacks, with 'images' or in 'setup'",
    "purpose": "check whether the controller does that on purpose",
    "finished": KEEP_RUNNING,
}
"""By the cause of a doubt."""
OTHER_RUNS: Final = {
    "idle": "in a clean run that idles as long, ",
    "reference": "with the controller down, ",
}
NO_WEBHOOK: Final = "the steps need a webhook while the controller is down"


def reason_text(verdict: RunVerdict, *, is_of_property: bool) -> str:
    """Return `RunRow.reason`."""
    text, remark = verdict.symptom.text if verdict.symptom else "", verdict.remark
    match verdict.reason:
        case reasons.Accepted(reason):
            return reason
        case reasons.Waited(waited_s) if verdict.outcome == "passed":
            return f"the {'controller' if is_of_property else 'recovery'} took {waited_s:.0f} s"
        case reasons.Waited(waited_s):
            waited = f" {waited_text(waited_s)}" if waited_s else ""
            return f"{text}{waited}, and the search ended before confirming it"
        case reasons.Unrepeated(symptom, failed, runs, revoked):
            text = f"{symptom.text} in {failed} of {runs} runs" + (revoked and f", after {revoked}")
            return text if is_of_property else f"{text}: {_last_line(symptom)}"
        case reasons.FailsOtherwise(symptom, run, other):
            return f"{symptom.text}, but {OTHER_RUNS[run] + other.text if other else NO_WEBHOOK}"
        case reasons.Untested(Symptom() as symptom, is_injected):
            when = "" if is_injected else f" before the {'check' if is_of_property else 'fault'}"
            return f"{symptom.text}{when}: {_last_line(symptom)}"
        case reasons.Untested(missed=missed):
            return missed or f"the fault was not injected in {ATTEMPTS} runs"
        case Panic() as panic:
            return f"{panic.replica} {panic.text} in a clean run: {panic.message}"
    if remark is None or verdict.outcome == "passed":
        return text
    if remark.kind == "not-performed":
        return "conclave's own request has failed, so nothing was checked"
    return f"{remark.text} {waited_text(remark.waited_ms / 1e3)}" if remark.choice else remark.text


def waited_text(waited_s: float) -> str:
    """Return how long a child has stayed wrong. A controller may correct it later."""
    return f"(the search waited {max(1, waited_s):.0f} s)"


def output_lines(verdict: RunVerdict) -> tuple[str, ...]:
    """Return `RunRow.output`."""
    if not isinstance(doubt := verdict.reason, reasons.Doubt):
        return verdict.output
    lines = (each for each in verdict.output if each != doubt.sign)
    return *lines, f"It may not be a bug: {doubt.sign}", f"To decide it, {NEXT_STEPS[doubt.cause]}."


def withdrawal_text(verdict: RunVerdict, reason: str) -> str:
    """Return why a suspect is not a finding. `reason` is that of the verdict's row."""
    if verdict.outcome == "accepted":
        return f"the scenario accepts it: {reason}"
    if verdict.outcome == "unclear" and verdict.symptom:
        return "it is unclear, and the summary says why"
    if verdict.outcome == "injected-error":
        return "with more time, the test shows only the injected error"
    if verdict.outcome in ("flaky", "not-reached"):
        return "the failure did not repeat, or occurs without the fault too"
    return reason or "it passed when it was repeated"


def _last_line(symptom: Symptom) -> str:
    """Return the line that says most about a failure."""
    if symptom.output and symptom.kind != "objects":
        return symptom.output
    return symptom.detail[0].splitlines()[0] if symptom.detail else ""
