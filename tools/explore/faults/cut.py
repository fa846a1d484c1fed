"""Ends the stream of a watch, and keeps its history. The stream stalls first, so that there is a
backlog.
"""

from __future__ import annotations

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT, WATCH
from conclave.tools.explore.faults.fault import Fault, Recover, Wording
from conclave.tools.explore.model.server import Server


class Cut(Fault):
    """The fault `cut`."""

    name = "cut"
    cause = (
        "A watch ends whenever a server or a load balancer restarts; the usual fix is to watch"
        " from the revision after the last read or event that was handled."
    )
    trap = "cut"
    only_at = (WATCH, EVENT)
    is_default = False
    drops_event = True

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        if point.verb == WATCH:
            return Wording(
                "{owned} ends as soon as it is created", "delayed, created, then disconnected"
            )
        return Wording(
            "a watch of {service} ends before {the}", "disconnected before the event arrived"
        )

    def inject(self, replica: str) -> Recover:
        self.let_last()
        return self.run.cluster.release_trap
