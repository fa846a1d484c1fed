"""Kills the replica at a request or an event, restarts it, and waits for its old leases.

A crash can also come before a write: the service may just have changed a file or another system.
"""

from __future__ import annotations

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.faults.fault import Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import CHANGES, STEP
from conclave.tools.explore.model.server import Server


class Crash(Fault):
    name = "crash"
    cause = (
        "A process can be killed between any two requests; the usual fix is a transaction, or"
        " work that a new process can safely repeat."
    )
    never_at = (STEP,)
    blocks = True
    lists_panics = False
    kills = True
    drops_event = True

    @classmethod
    def fits(cls, point: Point) -> bool:
        return point.verb in CHANGES if point.before else super().fits(point)

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        """A controller's crash at a read leaves what one before its next write does."""
        return not site.scenario.server.has_controllers or site.point.verb in {*CHANGES, EVENT}

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        if point.before:
            return Wording(
                "{service} crashes before {its} reaches {server}",
                "killed before {server} received it",
            )
        if point.verb == EVENT:
            return Wording(
                "{service} crashes before it receives {the}", "killed before the event arrived"
            )
        return Wording("{service} crashes after {its}", "applied, then killed before the response")

    def set_trap(self, step: int) -> None:
        """The server never gets a rejected request."""
        self.run.arm(step, "reject" if self.run.point.before else "crash")

    def inject(self, replica: str) -> Recover:
        return self.run.kill(replica)
