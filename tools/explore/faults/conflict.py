"""Keeps another client's finalizer on an object until the held write, or its retry, is applied."""

from __future__ import annotations

from typing import Final

from conclave.cluster.model.document import Event
from conclave.cluster.model.point import Point
from conclave.tools.explore.faults.fault import Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import (
    is_change,
    resource_of,
)
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.server import API_SERVER, Server
from conclave.tools.explore.model.waits import (
    FAULT_QUIET_S,
    RETRY_S,
)
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.kube.errors import Refused

OTHER_FINALIZER: Final = "conclave.test/other-client"


class Conflict(Fault):
    """The fault `conflict`."""

    name = "conflict"
    cause = (
        "Other controllers add their finalizers at any time; the usual fix is a precondition on"
        " the resourceVersion, and a retry after a conflict."
    )
    trap = "delay"
    only_on = API_SERVER
    only_at = ("update", "patch")
    is_default = False
    blocks = True
    shows_response = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        """The API server accepts no new finalizer for an object that is being deleted."""
        return site.record is not None and site.record.revision in site.clean.live_updates

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        return Wording(
            "another client adds a finalizer just before {owned}",
            "held while another client added its finalizer",
        )

    def at_held_call(self, held: Event) -> None:
        self._path = held["path"]
        super().at_held_call(held)

    def inject(self, replica: str) -> Recover:
        run = self.run
        try:
            run.kube.set_finalizer(self._path, OTHER_FINALIZER, is_present=True)
        except Refused as error:
            run.miss(f"another client could not add its finalizer: {error.message}")
            return run.cluster.release_trap
        run.cluster.release_trap()
        run.timeline.wait_until(self.count_changes, RETRY_S)
        return self._end

    def _end(self) -> None:
        run = self.run
        run.timeline.sleep(FAULT_QUIET_S)
        writes = run.kube.store.writes()
        revisions = {it.revision for it in writes if _has(it.before) and not _has(it.after)}
        if any(map(_has, run.kube.store.snapshot().present)):
            run.kube.set_finalizer(self._path, OTHER_FINALIZER, is_present=False)
        # A step may remove it too, but has no record.
        for write in filter(is_change, run.cluster.records()):
            if write.revision in revisions:
                service, resource = run.point.service, resource_of(write)
                raise Failed(
                    "finalizer",
                    f"{service} removes another client's finalizer from {resource}",
                    f"its {write.verb} of {write.key} has overwritten metadata.finalizers",
                )


def _has(stored: Stored | None) -> bool:
    """Most objects need not be parsed."""
    if stored is None or OTHER_FINALIZER not in stored.text:
        return False
    return OTHER_FINALIZER in stored.finalizers
