"""Fails a request and its retries, because clients hide a single error."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.model.server import Server


class Reject(Fault):
    """The fault `reject`."""

    name = "reject"
    cause = (
        "An overloaded or leaderless server rejects requests for seconds; the usual fix is to"
        " retry with a backoff."
    )
    rejects_retries = True

    def fits(self, point: Point) -> bool:
        return point.verb not in (EVENT, STEP) and not point.before

    def trap(self, point: Point) -> TrapFault | None:
        return "reject"

    def inject(self, run: Actions, replica: str) -> Recover:
        run.release()
        return run.let_last

    def wording(self, point: Point, server: Server) -> Wording:
        return Wording("{server} rejects {owned}", "rejected, as are its retries for a short time")
