"""The record of an executed step: its time, and the nodes and faults that it affected. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

import msgspec

from conclave.cluster.model.document import NOT_CUT, StatusDocument
from conclave.cluster.model.state import DOWN, State
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.step import (
    Command,
    InjectFault,
    Kill,
    Pause,
    Restart,
    Restore,
    Shell,
    Step,
    Transfer,
)

ALL_RUNNING: Final[Mapping[str, str]] = MappingProxyType({})
INACTIVE: Final = frozenset({*DOWN, State.PAUSED})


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
    is_fault: bool = False
    """It could cause an outage. A repair, and a command that has changed nothing, could not."""
    inactive: frozenset[str] = frozenset()
    """The nodes and services that were down or paused before it."""
    failed: bool = False
    """It is a command that has failed, as it was allowed to."""


def states_in(status: StatusDocument) -> dict[str, str]:
    """Return the state of each node and service."""
    return {row["name"]: row["state"] for row in (*status["nodes"], *status["services"])}


def done_step(
    step: Step,
    answer: Mapping[str, Any],
    at_ms: float,
    returned_ms: float,
    request: str = "",
    states: Mapping[str, str] = ALL_RUNNING,
) -> DoneStep:
    """Combine a step with the supervisor's answer, and with the states before the step."""
    nodes = answer.get("done", answer.get("resolved"))
    if nodes is None:
        nodes = [answer[name] for name in ("node", "from", "to") if answer.get(name)]
    if isinstance(step, Transfer) and len({*nodes}) == 1:  # that node led already
        nodes = []
    faults = tuple(fault["id"] for fault in answer.get("faults", ()))
    names = tuple(dict.fromkeys(nodes))
    before = [State(states.get(name, State.RUNNING.value)) for name in names]
    return DoneStep(
        step=step,
        nodes=names,
        faults=faults,
        at_ms=at_ms,
        returned_ms=returned_ms,
        output=answer.get("output", ""),
        warning=answer.get("warning", "").partition(NOT_CUT)[2],
        request=request,
        is_fault=_is_fault(step, before),
        inactive=frozenset(name for name, state in states.items() if State(state) in INACTIVE),
        failed=isinstance(step, Shell) and answer.get("failed", False),
    )


def _is_fault(step: Step, before: Sequence[State]) -> bool:
    """Return whether a step could cause an outage, from the states of the nodes that it changed."""
    match step:
        case InjectFault() | Restore():  # they also affect a node that starts later
            return True
        case Kill() if step.is_harmless:
            return False
        case Restart() | Pause():
            return not {*before} <= INACTIVE
        case _:
            return isinstance(step, Command) and step.harmful and not {*before} <= DOWN


def text_of(done: DoneStep) -> str:
    """Return a text such as `kill leader → n1`, or `transfer → n2` with the new leader. Names that
    the step already has are not repeated."""
    text = describe_step(done.step)
    if done.output:
        return f"{text} → {done.output}"
    nodes = done.nodes[-1:] if isinstance(done.step, Transfer) else done.nodes
    named = ",".join(nodes)
    return text if not named or named in text.split() else f"{text} → {' '.join(nodes)}"
