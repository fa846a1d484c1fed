"""What follows from a look at a service: whether it is ready, and whether it has one leader."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto

from conclave.cluster.model.document import Event, Exit, PromisesDocument, ServiceDocument
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import LED_MS, STEADY_LEADER_CHECKS, STEADY_LEADER_S
from conclave.tools.scenario.measure.events import pauses_of
from conclave.tools.scenario.measure.leaders import PromiseRun, without_pauses
from conclave.tools.scenario.plan.service import ServicePlan


class Next(Enum):
    """The decision about a replica that is not ready."""

    WAIT = auto()
    GO_ON = auto()
    START_AGAIN = auto()
    EXITS = auto()
    NOT_READY = auto()


def decide(plan: ServicePlan, row: ServiceDocument, phase: Phase, *, is_late: bool) -> Next:
    """Return what to do about a replica that is not ready."""
    if (ended := row["exit"]) is not None and not ended["expected"]:
        if not may_exit(plan, ended, phase):
            return Next.EXITS
        if ended["code"] == 0 and row["state"] == "exited":  # it has done its work
            return Next.GO_ON
    if row["state"] == "stopped":  # a step has stopped it
        return Next.GO_ON
    if is_late:
        return Next.NOT_READY
    if row["state"] == "failed" and phase is Phase.OVER:  # the fault has used its restarts up
        return Next.START_AGAIN
    return Next.WAIT


def may_exit(plan: ServicePlan, ended: Exit, phase: Phase) -> bool:
    """Many correct programs exit after a fault, and rely on an init system."""
    if plan.restart is None:
        return phase is not Phase.BEFORE
    return plan.restart != "never" or ended["code"] == 0


def steady_s(plan: ServicePlan, phase: Phase) -> float:
    """Return for how long one replica has to lead. After a fault, a second one may still appear."""
    if plan.leads is None or phase is not Phase.OVER:
        return 0.0
    return max(STEADY_LEADER_S, STEADY_LEADER_CHECKS * plan.leads.every_ms / 1e3)


def counted_answers(found: PromisesDocument, events: Sequence[Event], ttl_s: float) -> PromiseRun:
    """Return the results of `leads`, without those of replicas that cannot know better.

    A leader that was paused may go on believing that it leads for one TTL, because it counts that
    time from its last renewal. A replica that was waiting has no such excuse.
    """
    leads = tuple((each, sent, known, yes) for each, sent, known, yes in found["leads"])
    timeouts = tuple((each, at_ms) for each, at_ms in found["timeouts"])
    timed = [{**each, "at_ms": each["t_ms"]} for each in events]
    # A check that does not need the process may say that a dead replica leads.
    excused = pauses_of(timed, "service.exited", ["service.ready"])
    for pause in pauses_of(timed):
        has_led = any(
            yes and replica == pause.replica and 0 <= pause.began_ms - known_ms < LED_MS
            for replica, _, known_ms, yes in leads
        )
        grace_ms = 1e3 * ttl_s if has_led else 0.0
        excused.append(pause._replace(ended_ms=pause.ended_ms + grace_ms))
    return without_pauses(PromiseRun(leads=leads, timeouts=timeouts), excused)
