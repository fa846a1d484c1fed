"""Chooses the next step of a membership change from its intent and the actual state. Pure.

    remove    REMOVE ─► RETIRE
    add                           JOIN ─► START ─► CATCH_UP ─► PROMOTE
    replace   REMOVE ─► RETIRE ─► JOIN ─► START ─► CATCH_UP ─► PROMOTE

No progress is stored, so a change can continue after an interruption at any point. A new node
starts as a learner. As a voter it would count for the quorum before it has any data.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Literal

from conclave.cluster.members.changes.change import Change

Progress = Literal["startable", "down", "catching-up", "has-data"]
"""`down`: the node was stopped or keeps failing, so only the user starts it."""


class Step(Enum):
    REMOVE = auto()
    """Remove the old member from the Raft configuration."""
    RETIRE = auto()
    """Stop its node, and set the data aside."""
    JOIN = auto()
    """Add a learner, and register its node."""
    START = auto()
    CATCH_UP = auto()
    PROMOTE = auto()
    BLOCKED = auto()
    DONE = auto()


@dataclass(frozen=True, slots=True)
class Actual:
    """The state of the cluster, as far as it concerns one node's name."""

    members: Mapping[int, bool]
    """All members by ID, and whether each is a learner."""
    node_id: int = 0
    """The member ID that `cluster.json` has for the name; 0 = none."""
    unstarted_id: int = 0
    """A member that was added for the name, and has never run; 0 = none."""
    progress: Progress = "startable"


def next_step(change: Change, actual: Actual) -> Step:
    """The step that brings the actual state closer to the intent."""
    if change.old_id in actual.members:
        return Step.REMOVE
    if actual.node_id and actual.node_id not in actual.members:
        return Step.RETIRE
    if change.command == "remove":
        return Step.DONE
    if not actual.node_id:
        return Step.JOIN
    if not actual.members[actual.node_id]:
        return Step.DONE
    return {
        "startable": Step.START,
        "down": Step.BLOCKED,
        "catching-up": Step.CATCH_UP,
        "has-data": Step.DONE if change.learner else Step.PROMOTE,
    }[actual.progress]


def has_begun(change: Change, actual: Actual) -> bool:
    """Whether a change has had an effect. If not, it is cancelled when its command has failed."""
    if change.command == "add":
        return bool(actual.node_id or actual.unstarted_id)
    return change.old_id not in actual.members or change.old_id != actual.node_id
