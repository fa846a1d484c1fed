"""Decides whether to restart a node that has ended: exit classes, restart policy and back-off.

A restart helps after a kill, and perhaps after a crash. It does not help a node that refused its
configuration, could not write to its disk, does not trust its data or broke an invariant. Nor does
it help after a signal that would come again, such as SIGXFSZ or SIGILL. Those nodes are FAILED
until the user runs `conclave start`.
"""

from __future__ import annotations

import signal
from dataclasses import dataclass
from enum import Enum

from conclave.cluster.model.state import RestartPolicy

BACKOFF_FIRST_MS = 100
BACKOFF_MAX_MS = 10_000
FAILURES_MAX = 8
"""Consecutive exits, each before STEADY_MS of service, after which restarts end."""
STEADY_MS = 10_000


class ExitClass(Enum):
    """Why a node's process ended, by its exit status. The value is the word that documents show."""

    CLEAN = "clean"
    CONFIG = "config"
    STORAGE = "storage-write"
    QUARANTINE = "quarantine"
    INVARIANT = "invariant"
    REMOVED = "removed"
    """The node is no longer a member of the cluster."""
    HELD = "directory-held"
    """Another process uses its data directory and did not release it in time."""
    KILLED = "killed"
    CRASH = "crash"
    UNKNOWN = "unknown"
    """The status is not known, for example because the zygote, the node's parent, ended first."""


UNKNOWN_STATUS = 255
"""The status that the zygote's pipe yields in that case."""

_CODES = {
    0: ExitClass.CLEAN,
    64: ExitClass.CONFIG,
    70: ExitClass.STORAGE,
    71: ExitClass.QUARANTINE,
    72: ExitClass.INVARIANT,
    75: ExitClass.HELD,
    76: ExitClass.REMOVED,
    UNKNOWN_STATUS: ExitClass.UNKNOWN,
}
_NO_RESTART = frozenset(
    {
        ExitClass.CONFIG,
        ExitClass.STORAGE,
        ExitClass.QUARANTINE,
        ExitClass.INVARIANT,
        ExitClass.REMOVED,
    }
)
_PERSISTENT_SIGNALS = frozenset(
    {signal.SIGBUS, signal.SIGILL, signal.SIGSYS, signal.SIGXCPU, signal.SIGXFSZ}
)
"""Signals caused by disk, processor, filter or limit. The next process would get the same."""


def classify(status: int) -> ExitClass:
    """The class of an exit status; negative = the process was ended by signal -status."""
    if status < 0:
        return ExitClass.KILLED if -status == signal.SIGKILL else ExitClass.CRASH
    return _CODES.get(status, ExitClass.CRASH)


@dataclass(frozen=True, slots=True)
class Restart:
    """Restart after this back-off."""

    after_ms: int


@dataclass(frozen=True, slots=True)
class StayDown:
    """Do nothing: the policy restarts no node after this exit."""


@dataclass(frozen=True, slots=True)
class GiveUp:
    """Restarts would not help, or have not helped."""

    reason: str


Decision = Restart | StayDown | GiveUp


def decide(policy: RestartPolicy, status: int, failures: int, *, killed: bool = False) -> Decision:
    """The reaction to an exit that was not ordered by `stop`.

    Args:
        failures: consecutive earlier exits without a steady time in between.
        killed: `conclave kill` sent the signal. Many programs then end with exit code 0.
    """
    kind = classify(status)
    if kind in _NO_RESTART or (-status in _PERSISTENT_SIGNALS and not killed):
        return GiveUp(kind.value)
    if policy == "never" or (policy == "on-failure" and kind is ExitClass.CLEAN and not killed):
        return StayDown()
    if failures >= FAILURES_MAX:
        return GiveUp(f"{failures + 1} consecutive failures")
    return Restart(min(BACKOFF_FIRST_MS << failures, BACKOFF_MAX_MS))
