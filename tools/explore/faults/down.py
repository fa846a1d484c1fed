"""Kills a replica before a step, and restarts it after the step's first attempt."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.model.server import Server


class Down(Fault):
    """The fault `down`."""

    name = "down"
    cause = (
        "A service is down during each upgrade or eviction; the usual fix is to compare the"
        " whole state at its start."
    )
    blocks = True
    kills = True

    def fits(self, point: Point) -> bool:
        return point.verb == STEP and not point.before

    def is_planned(self, site: Site) -> bool:
        return site.is_action

    def trap(self, point: Point) -> TrapFault | None:
        return None

    def inject(self, run: Actions, replica: str) -> Recover:
        return run.kill(replica)

    def wording(self, point: Point, server: Server) -> Wording:
        return Wording(
            "{service} is down during {the}", "killed before the step, and restarted after it"
        )
