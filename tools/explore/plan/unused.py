"""Finds the keys of a scenario that have no effect in a search. The report names them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from conclave.tools.drill.plan.drill import Drill
from conclave.tools.drill.plan.step import Shell, step_name

OF_DRILLS: Final = ("workload", "steady", "budget", "abort", "seed", "hold_fresh_ms")
UNUSED_CHECKS: Final = ("probe", "probes", "writes", "fresh")
"""Their requests come at random times, so no two runs would agree."""
OF_LEADERS: Final = frozenset({"two_leaders_max_ms", "no_leader_max_ms"})


def unused_keys(drill: Drill) -> Iterator[str]:
    """Yield the keys that only drills use, as a file spells them."""
    usual = Drill(name="", steps=())
    for key in OF_DRILLS:
        if getattr(drill, key) != getattr(usual, key):
            yield key.removesuffix("_ms")
    for step in () if drill.always == usual.always else drill.always:
        if not isinstance(step, Shell):
            yield f"'{step_name(step)}' in always"
    for name, plan in drill.services.items():
        yield from (f"services.{name}.{key}" for key in UNUSED_CHECKS if getattr(plan, key))
        for key in plan.budget.limits:
            if not (plan.leads and key in OF_LEADERS):
                yield f"services.{name}.budget.{key.removesuffix('_ms')}"
