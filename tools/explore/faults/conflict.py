"""Lets another client add its finalizer just before a write (`run.inject.conflict`)."""

from __future__ import annotations

from conclave.cluster.model.point import Point, TrapFault
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.server import Server


class Conflict(Fault):
    """The fault `conflict`."""

    name = "conflict"
    cause = (
        "Other controllers add their finalizers at any time; the usual fix is a precondition on"
        " the resourceVersion, and a retry after a conflict."
    )
    is_default = False
    blocks = True
    shows_response = True

    def is_supported(self, server: Server) -> bool:
        return server.has_controllers

    def fits(self, point: Point) -> bool:
        return point.verb in ("update", "patch") and not point.before

    def is_planned(self, site: Site) -> bool:
        """The API server accepts no new finalizer for an object that is being deleted."""
        return site.updates_live_object

    def trap(self, point: Point) -> TrapFault | None:
        return "delay"

    def inject(self, run: Actions, replica: str) -> Recover:
        return run.release

    def wording(self, point: Point, server: Server) -> Wording:
        return Wording(
            "another client adds a finalizer just before {owned}",
            "held while another client added its finalizer",
        )
