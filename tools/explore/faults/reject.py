"""Fails a request and its retries, because clients hide a single error."""

from __future__ import annotations

from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.faults.fault import Fault, Recover, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.output.spellings import HTTP_ERROR, SERVER_ERROR


class Reject(Fault):
    name = "reject"
    cause = (
        "An overloaded or leaderless server rejects requests for seconds; the usual fix is to"
        " retry with a backoff."
    )
    words = Wording("{server} rejects {owned}", "rejected, as are its retries for a short time")
    never_at = (EVENT, STEP)
    errors = (SERVER_ERROR, HTTP_ERROR)

    def set_trap(self, step: int) -> None:
        self.run.arm(step, "reject", reject_s=self.duration_s)

    def inject(self, replica: str) -> Recover:
        self.run.cluster.release_trap()
        return self.let_last
