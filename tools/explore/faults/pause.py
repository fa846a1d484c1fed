"""Pauses a replica until its leases have expired."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.model.server import Server


class Pause(Fault):
    """The fault `pause`."""

    name = "pause"
    cause = (
        "Garbage collection or a suspended machine can stop a process past its lease; the usual"
        " fix is a transaction that checks the lock in each write."
    )
    blocks = True

    def fits(self, point: Point) -> bool:
        return not point.before

    def is_planned(self, site: Site) -> bool:
        if site.point.verb == STEP:
            return site.holds_lease and (site.is_action or site.point.key == "1")
        return site.holds_lease and site.is_running

    def trap(self, point: Point) -> TrapFault | None:
        return None if point.verb == STEP else "pause"

    def is_supported(self, server: Server) -> bool:
        return server.has_leases

    def can_begin(self, run: Actions, replica: str) -> bool:
        return run.await_lease(replica)

    def inject(self, run: Actions, replica: str) -> Recover:
        resume = run.pause(replica)
        run.release()
        return resume

    def wording(self, point: Point, server: Server) -> Wording:
        paused, effect = "{service} is paused past its lease", "paused until its lease had expired"
        if point.verb == STEP:
            return Wording(paused + " at {the}", effect)
        if point.verb == EVENT:
            return Wording(
                paused + " before it receives {the}", f"{effect}, before the event arrived"
            )
        return Wording(paused + " after {its}", f"applied, then {effect}")
