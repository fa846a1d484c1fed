"""Restarts a controller after a step, and lets its first list of one resource show the state after
an earlier step (`run.inject.stale`). Only a list with `resourceVersion=0` allows that.
"""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Wording
from conclave.tools.explore.model.server import Server


class Stale(Fault):
    """The fault `stale`."""

    name = "stale"
    cause = (
        "A restarted controller can reach an API server whose cache is behind; the usual fix is"
        " to check the owner's UID, or to read the current object before a deletion."
    )
    is_default = False
    has_own_findings = True
    blocks = True

    def is_supported(self, server: Server) -> bool:
        return server.has_controllers

    def fits(self, point: Point) -> bool:
        return point.as_of is not None and not point.before

    def trap(self, point: Point) -> TrapFault | None:
        return "stale"

    def inject(self, run: Actions, replica: str) -> Recover:
        run.let_last()
        return run.release

    def wording(self, point: Point, server: Server) -> Wording:
        earlier = f"after step {point.as_of}" if point.as_of else "before step 1"
        return Wording(
            f"{{service}} restarts after step {point.step}, and {{its}} shows the state {earlier}",
            f"shows the state {earlier}, and the watch then replays the history",
        )
