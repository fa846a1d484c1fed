"""Holds a write or an event while the next step is performed (`run.inject.race`)."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import EVENT, KUBERNETES_WRITES
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import is_routine
from conclave.tools.explore.model.server import Server


class Race(Fault):
    """The fault `race`."""

    name = "race"
    cause = (
        "A user can change or replace an object while the controller is still at work; the"
        " usual fix is a precondition on the UID or the resourceVersion."
    )
    is_default = False
    has_own_findings = True
    blocks = True
    shows_response = True

    def is_supported(self, server: Server) -> bool:
        return server.has_controllers

    def fits(self, point: Point) -> bool:
        return point.verb in {*KUBERNETES_WRITES, EVENT} and not point.before

    def is_planned(self, site: Site) -> bool:
        return site.has_next_action and site.record is not None and not is_routine(site.record)

    def trap(self, point: Point) -> TrapFault | None:
        return "delay"

    def inject(self, run: Actions, replica: str) -> Recover:
        return run.release

    def wording(self, point: Point, server: Server) -> Wording:
        effect = "held while the next step was performed"
        if point.verb == EVENT:
            return Wording("{the} reaches {service} only after the next step", effect)
        return Wording("the next step overtakes {owned}", effect)
