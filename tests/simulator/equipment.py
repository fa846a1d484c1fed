"""Combines the actions, clients and checks of all modules."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from tests.simulator import backlog, coincidence, coup, invariants
from tests.simulator.actions import ACTIONS, WEIGHTS, Action
from tests.simulator.clients import CLIENT_ACTIONS, CLIENT_WEIGHTS, Clients
from tests.simulator.disks import DISK_ACTIONS, DISK_WEIGHTS
from tests.simulator.plan import Plan, draw
from tests.simulator.situations import SITUATION_WEIGHTS, SITUATIONS

if TYPE_CHECKING:
    from tests.simulator.world import World

ALL_ACTIONS: dict[str, Action] = {
    **ACTIONS,
    **DISK_ACTIONS,
    **CLIENT_ACTIONS,
    **SITUATIONS,
    **coup.COUPS,
    **coincidence.COINCIDENCES,
    backlog.BACKLOG: backlog.backlog,
}
ALL_WEIGHTS: dict[str, float] = {
    **WEIGHTS,
    **DISK_WEIGHTS,
    **CLIENT_WEIGHTS,
    **SITUATION_WEIGHTS,
}


def plan_of(seed: int, steps: int | None = None, family: str | None = None) -> Plan:
    """Return the plan of a seed. `family` may be REVOLT, COINCIDENCE or BACKLOG."""
    special = family in (coup.REVOLT, coincidence.COINCIDENCE, backlog.BACKLOG)
    plan = draw(seed, ALL_WEIGHTS, None if special else family)
    if family == coup.REVOLT or (family is None and coup.is_revolt(seed)):
        plan = coup.revolt(plan)
    elif family == coincidence.COINCIDENCE or (family is None and coincidence.is_coincidence(seed)):
        plan = coincidence.coincide(plan)
    if family == backlog.BACKLOG or (family is None and backlog.has_backlog(seed)):
        plan = backlog.with_backlog(plan)
    return plan if steps is None else replace(plan, steps=steps)


def observe(world: World) -> None:
    """Add the clients and all checks to a world."""
    world.clients = Clients(world)
    world.observers += invariants.all_of(world)
