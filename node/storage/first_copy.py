"""Decides whether a new member may start with a copy of another member's state (`store.donor`).

Without a copy, the member starts empty, and the leader sends it records (`node.storage.snapshots`).
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

from conclave.node.machine.alarm import Alarms
from conclave.node.metrics.event_log import Reporter
from conclave.node.raft.membership import members_of
from conclave.node.storage.disk import decode_conf
from conclave.store.donor import Donor, EngineT, Unsuitable
from conclave.store.overlay import StateSnapshot


def donor_for(
    member_id: int,
    donor_id: int,
    copy: Callable[[], AbstractContextManager[EngineT]],
    reporter: Reporter,
) -> Donor[EngineT]:
    """The donor of a new member. `copy` is that of `Donor`."""

    def report_use(index: int) -> None:
        reporter.report("raft.snapshot_installed", index=index, copied_from=f"{donor_id:x}")

    def report_refusal(reason: str) -> None:
        reporter.report("raft.copy_discarded", reason=reason)

    check = partial(check_state, member_id, donor_id)
    return Donor(donor_id, copy, check, report_use, report_refusal)


def check_state(member_id: int, donor_id: int, state: StateSnapshot) -> None:
    """A member that its own configuration lacks would take itself for removed.

    Raises:
        Unsuitable: the state is too old, or may be corrupt.
    """
    if member_id not in members_of(decode_conf(state.conf)):
        raise Unsuitable("it is from before this member was added")
    alarms = Alarms(state, donor_id)
    if alarms.member_corrupt or alarms.cluster_corrupt:
        raise Unsuitable("it has a CORRUPT alarm")
