"""Holds a request or an event while the scenario continues."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.model.server import Server


class Delay(Fault):
    """The fault `delay`."""

    name = "delay"
    cause = (
        "A busy server or network delays requests and events; the usual fix is a precondition"
        " on the version, or a watch from the revision of the last read."
    )

    def fits(self, point: Point) -> bool:
        return point.verb != STEP and not point.before

    def is_planned(self, site: Site) -> bool:
        """A delayed request only makes a controller slower, because the next step waits for it."""
        return not site.server.has_controllers or site.point.verb == EVENT

    def trap(self, point: Point) -> TrapFault | None:
        return "delay"

    def inject(self, run: Actions, replica: str) -> Recover:
        run.let_last()
        return run.release

    def wording(self, point: Point, server: Server) -> Wording:
        if point.verb == EVENT:
            return Wording("{the} reaches {service} late", "delayed")
        return Wording("{owned} is delayed", "delayed")
