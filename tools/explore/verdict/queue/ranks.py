"""The order of a search's runs, and what the time limit allows for each.

A run belongs to the first row of `TABLE` that applies. Runs are sorted by their row's tier, then by
their turn in `shares`, then by their row, and last by the plan.

"Order of the runs" in docs/reference/searches.md says what users can rely on.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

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
    reason: str
    applies: Callable[[Order, Facts], bool]
    is_pressing: bool = False
    """Its runs may exceed the usual time of their share."""


TABLE: Final = (
    Row(
        1,
        Limit.NONE,
        "a suspect that may be a new finding decides the exit code",
        lambda it, _: (it.task.outlasts_limit or it.task.is_urgent) and it.confirms,
    ),
    Row(
        2,
        Limit.NONE,
        "a failure of an earlier search must not get lost",
        lambda it, _: it.task.is_urgent,
    ),
    Row(
        3,
        Limit.NONE,
        "each search performs one other task, so that resumed searches make progress",
        lambda it, now: it.task is now.first and it.purpose in (Purpose.SURVEY, Purpose.FOLLOW_UP),
    ),
    Row(
        4,
        Limit.GRACE,
        "a suspect, or a new field or write that has begun, is worth nothing until it is decided",
        lambda it, _: it.confirms or (it.purpose is Purpose.FOLLOW_UP and it.task.is_new),
    ),
    Row(
        5,
        Limit.MUST_FIT,
        "a field or write that the earlier report lacks comes from the latest change",
        lambda it, _: it.task.is_new,
    ),
    Row(
        6,
        Limit.GRACE,
        "the work on a task or batch that has begun is lost unless it is decided in time",
        lambda it, _: it.purpose is Purpose.FOLLOW_UP,
        is_pressing=True,
    ),
    Row(
        6,
        Limit.MUST_FIT,
        "a fault of a failed sweep probably fails by itself too",
        lambda it, now: it.task in now.leads,
        is_pressing=True,
    ),
    Row(
        6,
        Limit.MUST_FIT,
        "the first step creates the objects, so even a short search crashes at each of its writes",
        lambda it, now: it.task in now.first_crashes and it.task not in now.swept,
        is_pressing=True,
    ),
    Row(
        6,
        Limit.MUST_FIT,
        "a fault of the first pass is more likely to fail if no sweep has passed with it",
        lambda it, now: it.task.is_first_pass and it.task not in now.swept,
    ),
    Row(
        6,
        Limit.MUST_FIT,
        "the plan has the most promising cases and faults first",
        lambda *_: True,
    ),
)


def row_of(order: Order, facts: Facts) -> int:
    """Return the index of a run's row."""
    return next(index for index, row in enumerate(TABLE) if row.applies(order, facts))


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
