"""Derives from the first clean run how long to wait for a controller's reaction. Pure."""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from conclave.cluster.model.trace import WATCH
from conclave.tools.explore.model.records import is_change, is_routine
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.waits import (
    CLEAN_S,
    LEARN_QUIET_S,
    PAUSE_SLOWDOWN,
    PENDING_S,
    POLLING_QUIET_S,
    REACTION_QUIET_S,
    UNFINISHED_QUIET_S,
)


class Pace(NamedTuple):
    """The silence that ends a reaction."""

    quiet_s: float
    unfinished_s: float
    """While a status says that more is to come."""

    @property
    def is_of_polls(self) -> bool:
        """Whether the controller takes as long as one without a watch."""
        return self.quiet_s >= POLLING_QUIET_S

    @property
    def careful(self) -> Pace:
        """The pace of a clean run, for a result that counts as evidence."""
        return Pace(max(self.quiet_s, LEARN_QUIET_S), max(self.unfinished_s, UNFINISHED_QUIET_S))


def pace_of(clean: CleanResult, *, reports_progress: bool, has_programs: bool) -> Pace:
    """Return the pace of the survey: a silence has to outlast the controller's usual pauses.

    Args:
        reports_progress: its status says when it has finished, so its pauses count only until then.
        has_programs: pods may need time.
    """
    if not any(each.verb == WATCH for each in clean.records):
        return Pace(POLLING_QUIET_S, UNFINISHED_QUIET_S)
    pause_s = min(CLEAN_S / 2, PAUSE_SLOWDOWN * _longest_pause_s(clean))
    quiet_s = REACTION_QUIET_S if reports_progress else max(REACTION_QUIET_S, pause_s)
    return Pace(quiet_s, max(pause_s, UNFINISHED_QUIET_S if has_programs else PENDING_S))


def _longest_pause_s(clean: CleanResult) -> float:
    """Return the longest silence within a step after which a service has changed something."""
    changes = [each for each in clean.records if is_change(each) and clean.step_at(each.time_ms)]
    ends_ms = {clean.action_at(each.time_ms): each.time_ms for each in changes}
    longest_ms = 0.0
    for earlier, later in pairwise(each for each in clean.records if not is_routine(each)):
        step = clean.action_at(earlier.time_ms)
        if later.time_ms <= ends_ms.get(step, 0.0):
            longest_ms = max(longest_ms, later.time_ms - earlier.time_ms)
    return longest_ms / 1e3
