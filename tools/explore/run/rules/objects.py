"""What follows from a look at the objects of Kubernetes after a step.

    look ──► they differ ─────────► WAIT, and WRONG when the time is up
       ├───► a watch is missing ──► AWAIT_WATCH, and NO_WATCH when the time is up
       └───► they are right ──────► WAIT, and ACCEPT when the services are quiet

Equal objects are not enough, because a controller may still spoil them. So the services have to
watch what they watch in a clean run, and to be *quiet* for a time: no new kind of request, and no
change of an object.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple

from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import (
    CLEAN_S,
    FAULT_QUIET_S,
    LEARN_QUIET_S,
    POLLING_QUIET_S,
    QUIET_S,
    QUIET_TIMES_MAX,
    SHORT_WAIT_S,
    UNFINISHED_QUIET_S,
)


class Next(Enum):
    """The decision."""

    WAIT = auto()
    AWAIT_WATCH = auto()
    """The quiet time begins again."""
    ACCEPT = auto()
    RESTLESS = auto()
    """A clean run accepts objects that still change."""
    WRONG = auto()
    NO_WATCH = auto()


class Look(NamedTuple):
    """What one look has shown. The functions cost requests, so a rule calls them last."""

    waited_s: float
    silent_s: float
    """Since the last new kind of request, or the last change of an object."""
    unchanged_s: float
    """Since the last change of an object."""
    is_right: bool
    """The objects are those of the clean runs. False in the first one."""
    has_watch: bool
    lacks_watch: bool
    """A watch that all clean runs had at this step is not open."""
    is_late: Callable[[float], bool]
    """Whether the wait has exceeded a limit, without the time of the fault and of starts."""
    is_idle: Callable[[], bool]
    """Neither the services nor Kubernetes are at work."""
    has_lost_watch: Callable[[], bool]
    """A service has given a watch up for good."""
    is_unfinished: Callable[[], bool]
    """A status says that more is to come, and no earlier wait for that was in vain."""
    is_explained: bool = False
    """The objects differ only in fields that the clean runs have masked after an earlier step."""
    is_pending: bool = False
    """A timer of Kubernetes runs, or a clean run is not yet in the state of another one."""
    pending_s: float = 0.0
    """The part of the wait in which that was so. It extends the limits."""


def decide_clean(look: Look, usual_s: float) -> Next:
    """Decide in a run without a fault. `usual_s` is how long the earlier ones were active."""
    if look.lacks_watch and look.waited_s < CLEAN_S:
        return Next.AWAIT_WATCH
    if look.is_pending:
        return Next.WAIT
    if look.is_right or (look.is_explained and look.waited_s > usual_s):
        return Next.ACCEPT if _is_quiet(look, QUIET_S) else Next.WAIT
    if look.waited_s - look.pending_s > CLEAN_S:
        return Next.RESTLESS
    # These objects will be the measure, or teach a mask. So they must not be a state on the way.
    quiet_s = LEARN_QUIET_S if look.has_watch else POLLING_QUIET_S
    if look.waited_s <= usual_s or not _is_at_rest(look, quiet_s):
        return Next.WAIT
    is_early = look.unchanged_s < UNFINISHED_QUIET_S and look.is_unfinished()
    return Next.WAIT if is_early else Next.ACCEPT


def decide(look: Look, usual_s: float, limit_s: float, phase: Phase, *, is_first: bool) -> Next:
    """Decide in a run with a fault. `is_first`: no comparison has followed the fault yet."""
    if not look.is_right:
        is_late = not look.is_pending and look.is_late(limit_s + max(usual_s, look.pending_s))
        return Next.WRONG if is_late else Next.WAIT
    if look.lacks_watch:
        # Some libraries open a watch only on first use, so a restart may not bring it back.
        is_over = phase is Phase.OVER
        if not look.is_late(min(limit_s, SHORT_WAIT_S) if is_over else limit_s):
            return Next.AWAIT_WATCH
        if is_over and look.has_lost_watch():
            return Next.NO_WATCH if look.is_late(limit_s) else Next.AWAIT_WATCH
    if is_first:  # a retry of the request that the fault has hit may still come
        return Next.ACCEPT if _is_at_rest(look, FAULT_QUIET_S) else Next.WAIT
    return Next.ACCEPT if _is_quiet(look, QUIET_S) else Next.WAIT


def _is_quiet(look: Look, quiet_s: float) -> bool:
    return look.silent_s >= quiet_s or _is_overdue(look, quiet_s)


def _is_at_rest(look: Look, quiet_s: float) -> bool:
    return _is_overdue(look, quiet_s) or (look.silent_s >= quiet_s and look.is_idle())


def _is_overdue(look: Look, quiet_s: float) -> bool:
    """Some services never stop sending or computing, although the objects stay the same."""
    return look.unchanged_s >= QUIET_TIMES_MAX * quiet_s
