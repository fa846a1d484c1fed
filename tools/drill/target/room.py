"""Keeps the load of a drill from filling the database of a target (an etcd that others run). Pure.

Each write stays in the database until a compaction, also after its key is deleted. A database that
reaches its quota refuses the writes of all clients. So a drill may use half of the *room*, the
bytes that are free below the quota.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from conclave.tools.drill.run.runner import SCRIPT_MS
from conclave.tools.drill.run.script import Script
from conclave.tools.drill.target.survey import LiveMember
from conclave.tools.scenario.plan.drill import Drill, Workload
from conclave.tools.scenario.plan.step import longest_ms
from conclave.wording import format_bytes

DEFAULT_QUOTA_BYTES: Final = 2 << 30
REVISION_BYTES: Final = 128
"""The key and the numbers that are stored with each value."""
LOAD_MIN_S: Final = 30
"""No drill begins without room for this much of its load."""


def room_bytes(member: LiveMember) -> int:
    """Return how far the database of a member is from its quota."""
    return max(0, (member.quota_bytes or DEFAULT_QUOTA_BYTES) - member.database_bytes)


def allowance_bytes(members: Sequence[LiveMember]) -> int:
    """Return by how much the databases may grow during the drills."""
    return min(map(room_bytes, members)) // 2


def bytes_per_s(workload: Workload) -> float:
    """Return how fast a load fills the database at most. A page may be half empty."""
    return 2 * (workload.rate + workload.leases + 1) * (workload.value_bytes + REVISION_BYTES)


def lack_of_room(members: Sequence[LiveMember], workload: Workload) -> str:
    """Return why there is no room for a load; "" = there is."""
    needed = LOAD_MIN_S * bytes_per_s(workload)
    if needed <= allowance_bytes(members):
        return ""
    fullest = min(members, key=room_bytes)
    return (
        f"{fullest.name}'s database has only {format_bytes(room_bytes(fullest))} free below its "
        f"quota, but the load needs {format_bytes(2 * needed)}"
    )


def history_text(members: Sequence[LiveMember], drills: Sequence[Drill]) -> str:
    """Return what the plan says about the history that drills add."""
    fastest = max(bytes_per_s(drill.workload) for drill in drills)
    most = sum(bytes_per_s(drill.workload) * _longest_s(drill) for drill in drills)
    allowance = allowance_bytes(members)
    return (
        f"the load adds up to {format_bytes(fastest)} of history per second, "
        f"{format_bytes(min(most, allowance))} at most; "
        f"{format_bytes(min(map(room_bytes, members)))} is free below the quota"
    )


def _longest_s(drill: Drill) -> float:
    steps_ms = SCRIPT_MS if isinstance(drill, Script) else drill.repeat * longest_ms(drill.steps)
    steady_ms = drill.steady.patience_ms + drill.steady.for_ms
    return (steady_ms + steps_ms + longest_ms(drill.always)) / 1e3
