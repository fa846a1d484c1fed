"""The order of a search's runs, and what the time limit allows for each.

A run belongs to the first row of `row_of` that applies. Runs are sorted by their row's tier, then
by their turn in `shares`, then by their row, and last by the plan.

"Order of the runs" in docs/reference/searches.md says what users can rely on.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, auto
from typing import NamedTuple

from conclave.tools.explore.verdict.queue.source import Order, Purpose, Room
from conclave.tools.explore.verdict.task import Lead, Task


class Limit(Enum):
    """What the time limit means for a run."""

    NONE = auto()
    GRACE = auto()
    """The run may begin and go on until the grace period is over."""
    MUST_FIT = auto()
    """As `GRACE`, but the run begins only if its result is likely to come before the limit."""

    def allows(self, order: Order, room: Room) -> bool:
        """Whether a run may begin or go on."""
        if self is Limit.MUST_FIT and not order.has_begun:
            return order.fits(room)
        return self is Limit.NONE or not room.is_up


class Facts(NamedTuple):
    """What the rows need to know about the search."""

    first: Task | None
    """The first task that has not failed in an earlier search."""
    leads: Mapping[Task, Lead]
    swept: Collection[Task]
    """A sweep has injected their fault, or is about to."""
    first_crashes: Collection[Task]
    """In a search with sweeps: the crashes at the different writes of the first step."""


class Row(NamedTuple):
    """One class of runs."""

    tier: int
    limit: Limit
    number: int = 0
    """Within its tier."""
    is_pressing: bool = False
    """Its runs may exceed the usual time of their share."""


def row_of(order: Order, facts: Facts) -> Row:
    """Return the class of a run."""
    task, is_follow_up = order.task, order.purpose is Purpose.FOLLOW_UP
    # A suspect that may be a new finding decides the exit code.
    if (task.outlasts_limit or task.is_urgent) and order.confirms:
        return Row(1, Limit.NONE)
    # A failure of an earlier search must not get lost.
    if task.is_urgent:
        return Row(2, Limit.NONE)
    # Each search performs one other task, so that resumed searches make progress.
    if task is facts.first and (is_follow_up or order.purpose is Purpose.SURVEY):
        return Row(3, Limit.NONE)
    # A suspect, or a new field or write that has begun, is worth nothing until it is decided.
    if order.confirms or (is_follow_up and task.is_new):
        return Row(4, Limit.GRACE)
    # A field or write that the earlier report lacks comes from the latest change.
    if task.is_new:
        return Row(5, Limit.MUST_FIT)
    # The work on a task or batch that has begun is lost unless it is decided in time.
    if is_follow_up:
        return Row(6, Limit.GRACE, 1, is_pressing=True)
    # A fault of a failed sweep probably fails by itself too.
    if task in facts.leads:
        return Row(6, Limit.MUST_FIT, 2, is_pressing=True)
    # The first step creates the objects, so even a short search crashes at each of its writes.
    if task in facts.first_crashes and task not in facts.swept:
        return Row(6, Limit.MUST_FIT, 3, is_pressing=True)
    # A fault of the first pass is more likely to fail if no sweep has passed with it.
    return Row(6, Limit.MUST_FIT, 4 if task.is_first_pass and task not in facts.swept else 5)


def place_in_row(order: Order, facts: Facts) -> tuple[float, ...]:
    """Return the key that sorts the runs of one row."""
    task = order.task
    return (
        task.turn,
        facts.leads[task].rank if task in facts.leads else 0,
        task.place,
        -len(order.tasks),  # a sweep precedes the own run of its first fault
        order.purpose is not Purpose.EARLY_IDLE,  # a later idle run would have to be alone
    )
