"""The record of an executed step: its time, and the nodes and faults that it affected. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from conclave.cluster.model.document import NOT_CUT
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.step import Step, Transfer


class DoneStep(msgspec.Struct, frozen=True, kw_only=True):
    """A step that was executed. Times as in the report."""

    step: Step
    nodes: tuple[str, ...]
    faults: tuple[int, ...] = ()
    """The IDs that the supervisor gave to the faults."""
    at_ms: float
    returned_ms: float
    output: str = ""
    """The last line that a command of the user has printed."""
    warning: str = ""
    request: str = ""


def done_step(
    step: Step, answer: Mapping[str, Any], at_ms: float, returned_ms: float, request: str = ""
) -> DoneStep:
    """Combine a step with the supervisor's answer."""
    nodes = answer.get("done", answer.get("resolved"))
    if nodes is None:
        nodes = [answer[name] for name in ("node", "from", "to") if answer.get(name)]
    faults = tuple(fault["id"] for fault in answer.get("faults", ()))
    names = tuple(dict.fromkeys(nodes))
    return DoneStep(
        step=step,
        nodes=names,
        faults=faults,
        at_ms=at_ms,
        returned_ms=returned_ms,
        output=answer.get("output", ""),
        warning=answer.get("warning", "").partition(NOT_CUT)[2],
        request=request,
    )


def text_of(done: DoneStep) -> str:
    """Return a text such as `kill leader → n1`, or `transfer → n2` with the new leader. Names that
    the step already has are not repeated."""
    text = describe_step(done.step)
    if done.output:
        return f"{text} → {done.output}"
    nodes = done.nodes[-1:] if isinstance(done.step, Transfer) else done.nodes
    named = ",".join(nodes)
    return text if not named or named in text.split() else f"{text} → {' '.join(nodes)}"
