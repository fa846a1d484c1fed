"""Lets the server apply a write, and replaces its response by a timeout.

A lost response to a read is the same as a rejection.
"""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import WRITES
from conclave.tools.explore.model.server import Server


class Lost(Fault):
    """The fault `lost`."""

    name = "lost"
    cause = (
        "A response can time out after the server has applied the write; the usual fix is a"
        " write that is safe to repeat, by a fixed name or a precondition."
    )

    def fits(self, point: Point) -> bool:
        return point.verb in WRITES and not point.before

    def is_planned(self, site: Site) -> bool:
        return site.record is not None and site.record.outcome == "ok"

    def trap(self, point: Point) -> TrapFault | None:
        return "lost"

    def inject(self, run: Actions, replica: str) -> Recover:
        run.write_unrelated_key()  # as in a busy cluster: some bugs need the new revision
        return run.release

    def wording(self, point: Point, server: Server) -> Wording:
        return Wording(
            "{service} loses the response to {its}", "applied, but the response is a timeout"
        )
