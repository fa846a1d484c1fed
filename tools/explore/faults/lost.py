"""Lets the server apply a write, and replaces its response by a timeout.

A lost response to a read is the same as a rejection.
"""

from __future__ import annotations

from conclave.tools.explore.faults.fault import Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import WRITES
from conclave.tools.explore.output.spellings import HTTP_ERROR, SERVER_ERROR


class Lost(Fault):
    name = "lost"
    cause = (
        "A response can time out after the server has applied the write; the usual fix is a"
        " write that is safe to repeat, by a fixed name or a precondition."
    )
    words = Wording(
        "{service} loses the response to {its}", "applied, but the response is a timeout"
    )
    trap = "lost"
    only_at = WRITES
    errors = (SERVER_ERROR, HTTP_ERROR)
    takes_time = False

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        return site.record is not None and site.record.outcome == "ok"

    def inject(self, replica: str) -> Recover:
        self.run.cluster.write_unrelated_key()  # as in a busy cluster: some bugs need the revision
        return self.run.cluster.release_trap
