"""Removes the history that a watch needs, so that its client has to read everything again."""

from __future__ import annotations

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT, FROM_NOW, WATCH
from conclave.tools.explore.faults.fault import Fault, Recover, Site, Wording
from conclave.tools.explore.model.server import ETCD, Server
from conclave.tools.explore.output.spellings import COMPACTED, SERVER_ERROR


class Gap(Fault):
    name = "gap"
    cause = (
        "The server discards old history while a client is disconnected; the usual fix is to"
        " read the whole state again."
    )
    trap = "gap"
    only_at = (WATCH, EVENT)
    drops_event = True
    errors = (COMPACTED, SERVER_ERROR)

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        """A watch without a start revision needs no history."""
        return site.record is not None and FROM_NOW not in site.record.request

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        """Only etcd compacts. On Kubernetes, the watch just expires."""
        expired = "replaced by the error 410: the watch has expired"
        if point.verb == WATCH:
            effect = "held until its start revision was compacted" if server is ETCD else expired
            return Wording("the history is compacted before {owned}", effect)
        if server is not ETCD:
            return Wording("a watch of {service} expires before {the}", expired)
        return Wording(
            "{service} is disconnected before {the}, which is then compacted",
            "disconnected before the event arrived, which was then compacted",
        )

    def inject(self, replica: str) -> Recover:
        self.run.cluster.expire_history()
        return self.run.cluster.release_trap
