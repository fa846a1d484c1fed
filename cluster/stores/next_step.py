"""Chooses the next step of a committed replacement of all stores from the actual state. Pure.

    STOP ─► MOVE ─► START ─► WAIT ─► FINISH or FAIL

No progress is stored, so the operation can continue after an interruption at any point.
`members.next_step` does the same for a membership change.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto


class Step(Enum):
    STOP = auto()
    """Kill all nodes, and prevent their start."""
    MOVE = auto()
    """Set the old stores aside, and move the new ones into their places."""
    START = auto()
    """Record the new IDs, and start the nodes with them."""
    WAIT = auto()
    FINISH = auto()
    FAIL = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Actual:
    """The state of the stores and the nodes."""

    is_held: bool = False
    """No node runs, and none can start."""
    is_moved: bool = False
    """All new stores are in their places."""
    is_adopted: bool = False
    """The supervisor starts its nodes with the new stores and IDs."""
    is_ready: bool = False
    """A leader commits writes."""
    is_starting: bool = False
    """A node is starting."""
    is_hopeless: bool = False
    """The time is over, or too many nodes have failed for a quorum."""


def next_step(actual: Actual) -> Step:
    """The step that brings the cluster closer to serving its new data."""
    if not actual.is_adopted:
        if not actual.is_held:
            return Step.STOP
        return Step.START if actual.is_moved else Step.MOVE
    if actual.is_hopeless:
        return Step.FINISH if actual.is_ready else Step.FAIL
    return Step.FINISH if actual.is_ready and not actual.is_starting else Step.WAIT
