"""Responds to a write with a timeout, and applies it after later writes (`run.inject.late`)."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import CHANGES, is_change
from conclave.tools.explore.model.server import Server


class Late(Fault):
    """The fault `late`."""

    name = "late"
    cause = (
        "A write that has timed out can still wait in the network or in a slow server; the"
        " usual fix is a transaction on the revision, or a precondition on the version."
    )
    is_default = False

    def fits(self, point: Point) -> bool:
        return point.verb in CHANGES and not point.before

    def is_planned(self, site: Site) -> bool:
        return site.record is not None and is_change(site.record)

    def trap(self, point: Point) -> TrapFault | None:
        return "late"

    def inject(self, run: Actions, replica: str) -> Recover:
        return run.release

    def wording(self, point: Point, server: Server) -> Wording:
        return Wording(
            "{owned} times out, and is applied late", "the response is a timeout; applied later"
        )
