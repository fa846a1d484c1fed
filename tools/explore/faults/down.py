"""Kills a replica before a step, and restarts it after the step's first attempt."""

from __future__ import annotations

from conclave.tools.explore.faults.fault import Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.model.scenario import is_action


class Down(Fault):
    name = "down"
    cause = (
        "A service is down during each upgrade or eviction; the usual fix is to compare the"
        " whole state at its start."
    )
    words = Wording(
        "{service} is down during {the}", "killed before the step, and restarted after it"
    )
    only_at = (STEP,)
    blocks = True
    kills = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        return is_action(site.scenario.drill.steps[site.step - 1])

    def inject(self, replica: str) -> Recover:
        return self.run.kill(replica)
