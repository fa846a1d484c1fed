"""Seeds that failed once, repeated with the tests.

The meaning of a seed changes with the simulator's tables. A saved run therefore also contains the
settings that caused the failure, as far as they are known. Bugs of a single part have their own
tests beside that part.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from tests.simulator.equipment import plan_of
from tests.simulator.plan import Plan


@dataclass(frozen=True)
class Saved:
    """A saved run."""

    seed: int
    steps: int
    why: str
    """The bug, in a few words."""
    family: str | None = None
    overrides: Mapping[str, Any] = field(default_factory=dict)
    """Fields of the plan that replace the drawn ones. `limits` and `weights` are merged."""

    def plan(self) -> Plan:
        """The plan to run."""
        plan = plan_of(self.seed, self.steps, self.family)
        changed = dict(self.overrides)
        if "weights" in changed:
            changed["weights"] = {**plan.weights, **changed["weights"]}
        return replace(plan, **changed)


DARK = {"weights": {"crash_at_boot": 2.0, "crash_at_write": 2.0, "power_loss": 2.0}}

SAVED: tuple[Saved, ...] = (
    Saved(6, 1_500, "a mark that came back at 0 made a start begin anew", overrides=DARK),
    Saved(269, 1_500, "a mark that was moved and not synced came back at 0", overrides=DARK),
    Saved(7_200_082, 5_000, "the calm took a member that starts late for the loss of its leader"),
    Saved(637, 5_000, "an early commit was checked against a leader's disk after its damage"),
    Saved(285, 5_000, "a follower that received a snapshot had to end its leases on time"),
    Saved(611, 5_000, "that follower had too little time for a snapshot in tiny chunks"),
    Saved(136, 5_000, "a leader overlooked a stalled disk whose queue was full of effects"),
)
