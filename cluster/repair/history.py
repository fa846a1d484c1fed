"""Saves the history before a repair compacts it.

Scheduled backups have the place that the user has chosen. etcd does not need that place to accept
writes again, so the snapshot stays on this machine while it is away.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from conclave.cluster.backups.schedule.schedule import BackupSchedule, text_of
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import ClusterError, Interrupted, Stopping

if TYPE_CHECKING:
    from conclave.cluster.backups.schedule.before_compaction import SavedHistory

IDLE_MS: Final = 5_000
"""A destination that makes no progress for this long counts as away."""
LAST_RESORT_IDLE_MS: Final = 60_000
"""The same, after this machine has refused the snapshot too."""


async def save_history(backups: BackupSchedule) -> SavedHistory:
    """Take a snapshot, with the encryption of the backups.

    Raises:
        ClusterError: no place has taken it. The message has the reason of each.
    """
    if (schedule := backups.document()) and not schedule["error"]:
        with suppress(ClusterError):
            return await backups.take_now(Deadline(IDLE_MS))
    try:
        return await backups.take_locally()
    except (Interrupted, Stopping):
        raise
    except ClusterError as error:
        reasons, hint = [text_of(error)], error.hint
    if schedule:
        try:
            return await backups.take_now(Deadline(LAST_RESORT_IDLE_MS))
        except ClusterError as error:
            reasons.append(error.message)
    text = "; ".join(dict.fromkeys(reasons))
    raise ClusterError(f"nothing was compacted, because no snapshot was saved: {text}", hint=hint)
