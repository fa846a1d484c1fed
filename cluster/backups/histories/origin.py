"""Finds how a new history relates to those in its destination, for the labels of its snapshots.

`stores.contents.last_restore` names the source of a restore. Without that record, only the
content can show where the data is from, and an encrypted backup hides that from its writer.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from conclave.cluster.backups.histories.history import History
from conclave.cluster.backups.label import Backup
from conclave.cluster.stores.contents.last_restore import Restored

FOUND_MAX: Final = 32
"""A label has room for so many histories."""
COMPARED_MAX: Final = 3


class Origin(NamedTuple):
    """The fields of a `Label` that all snapshots of a history share."""

    parent: str | None
    found: dict[str, tuple[int, int]] | None


class First(NamedTuple):
    """The first snapshot of a history."""

    writer: str
    cluster_id: int
    revision: int
    is_seeded: bool
    """It has more revisions than its log has entries, so it has begun with a snapshot."""


def origin_of(
    first: First,
    restored: Restored | None,
    histories: Sequence[History],
    is_related: Callable[[Backup], bool | None],
) -> Origin:
    """`is_related` compares the new snapshot with another; None = that cannot be read."""
    found = {each.id: (each.last_revision, each.ended_ms) for each in histories[-FOUND_MAX:]}
    own = [each for each in histories if each.label.writer == first.writer][-1:]
    for each in histories:
        if restored and any(e.label.name == restored.source for e in each.snapshots):
            return Origin(each.id, found)
    others = [each for each in reversed(histories) if each not in own]
    for each in [*own, *others][:COMPARED_MAX]:
        has_gone_on = 1 < each.last_revision <= first.revision
        is_same_cluster = has_gone_on and first.cluster_id == each.label.cluster_id != 0
        related = is_related(each.snapshots[-1])
        if related or (is_same_cluster and related is None):
            return Origin(each.id, found)
    return Origin(own[0].id if own and (restored or first.is_seeded) else None, found)
