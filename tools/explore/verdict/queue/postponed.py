"""Finds the runs that would hold up the survey. They come after it, whatever their rank is."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.tools.explore.run.kinds import Sweep, is_long
from conclave.tools.explore.verdict.queue.source import Order, Purpose, Room


def with_one_job(orders: Sequence[Order], room: Room, *, has_finding: bool) -> set[Order]:
    """Only the first finding is worth a long wait, until the suspects need the remaining time."""
    if not has_finding or room.is_short:
        return set()
    return {it for it in orders if it.confirms and (it.alone or is_long(it.kind))}


def with_jobs(orders: Sequence[Order], room: Room, *, has_finding: bool) -> set[Order]:
    """A run alone stops all jobs. So it precedes the survey only for a finding, and only after the
    slow runs that are active. Short runs fill that time, and no further slow one begins."""
    alone = {it for it in orders if it.alone}
    is_pressing = room.is_short or not has_finding
    idling = {it.task for it in orders if it.purpose is Purpose.EARLY_IDLE}
    ready = {it for it in alone if it.confirms and it.task not in idling}
    ready = {it for it in ready if is_pressing or it.task.outlasts_limit}
    if not ready:
        return alone
    slow = {it for it in orders if is_long(it.kind) or isinstance(it.kind, Sweep)} - alone
    return slow | (alone if any(it.has_begun for it in slow) else alone - ready)


def without_job(orders: Sequence[Order], room: Room) -> set[Order]:
    """Return the confirmations that would take the survey's last job."""
    confirming = [it for it in orders if it.confirms and not it.alone]
    waiting = {it for it in confirming if not it.has_begun}
    return waiting if len(confirming) - len(waiting) >= max(1, room.jobs - 1) else set()
