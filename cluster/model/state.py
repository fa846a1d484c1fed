"""The states of the process of a node or a service, and the table of their transitions.

    STOPPED    a command has stopped it, or it was never started
    STARTING   it was started, and does not serve yet
    RUNNING    it serves
    PAUSED     it is suspended
    STOPPING   it was told to stop, and has not ended yet
    EXITED     it ended without `stop`. This includes `kill`, which a drill wants to see
    BACKOFF    it has exited, and waits for its automatic restart
    FAILED     it has exited, and a restart would not help
    UNKNOWN    it is a member of a connected cluster, and neither seen to run nor to have exited

The state of a whole cluster is another value, `StatusDocument.state`. There, DEGRADED means that
the cluster is unavailable.

A transition that is not in `TRANSITIONS` is an error of the caller.
"""

from __future__ import annotations

from enum import Enum
from typing import Literal

from conclave.cluster.model.errors import InvariantViolated

RestartPolicy = Literal["never", "on-failure", "always"]


class State(Enum):
    """The value is the word that documents show."""

    STOPPED = "stopped"
    STARTING = "starting"
    RUNNING = "running"
    PAUSED = "paused"
    STOPPING = "stopping"
    EXITED = "exited"
    BACKOFF = "backoff"
    FAILED = "failed"
    UNKNOWN = "unknown"


class Trigger(Enum):
    """The cause of a transition."""

    START = "start"
    SERVING = "serving"
    PAUSE = "pause"
    RESUME = "resume"
    STOP = "stop"
    DEATH = "death"
    SURVIVAL = "survival"
    """A stop has failed: the program that runs the process, such as Docker, could not end it."""
    RETRY = "retry"
    GIVE_UP = "give up"


LIVE = frozenset({State.STARTING, State.RUNNING, State.PAUSED, State.STOPPING, State.UNKNOWN})
"""States in which there may be a process."""
DOWN = frozenset(State) - LIVE

TRANSITIONS: dict[tuple[State, Trigger], State] = {
    **{(state, Trigger.START): State.STARTING for state in DOWN},
    **{(state, Trigger.STOP): State.STOPPING for state in LIVE - {State.STOPPING}},
    **{(state, Trigger.STOP): State.STOPPED for state in DOWN - {State.STOPPED}},
    **{(state, Trigger.DEATH): State.EXITED for state in LIVE - {State.STOPPING}},
    (State.STOPPING, Trigger.DEATH): State.STOPPED,
    (State.STOPPING, Trigger.SURVIVAL): State.RUNNING,
    (State.STARTING, Trigger.SERVING): State.RUNNING,
    # A report that was written before a pause or stop may be read after it.
    (State.PAUSED, Trigger.SERVING): State.PAUSED,
    (State.STOPPING, Trigger.SERVING): State.STOPPING,
    (State.RUNNING, Trigger.PAUSE): State.PAUSED,
    (State.PAUSED, Trigger.RESUME): State.RUNNING,
    (State.EXITED, Trigger.RETRY): State.BACKOFF,
    (State.EXITED, Trigger.GIVE_UP): State.FAILED,
}


def allowed(state: State, trigger: Trigger) -> bool:
    """Whether the table has this transition."""
    return (state, trigger) in TRANSITIONS


def after(state: State, trigger: Trigger) -> State:
    """The next state.

    Raises:
        InvariantViolated: the table does not have this transition.
    """
    try:
        return TRANSITIONS[state, trigger]
    except KeyError:
        raise InvariantViolated(f"{trigger.value} while {state.value}") from None
