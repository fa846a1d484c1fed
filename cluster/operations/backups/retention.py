"""Decides which scheduled backups may be deleted. Pure. The reasons are in ADR 51."""

from __future__ import annotations

from collections.abc import Iterable

from conclave.cluster.operations.backups.label import Backup


def expendable(found: Iterable[Backup], newest: Backup, keep: int) -> list[Backup]:
    """The backups that have `keep` successors, the oldest first.

    A successor has the same writer, continues the same history, and is not damaged. If a quorum
    has confirmed a backup, only confirmed ones succeed it.

    Args:
        newest: a backup that was just verified on disk. Later ones are ignored.
    """
    tip = newest.label
    earlier = [
        each
        for each in found
        if (each.label.writer, each.label.history) == (tip.writer, tip.history)
        and each.label.sequence < tip.sequence
        and not each.is_damaged
    ]
    successors, confirmed, result = 1, int(tip.quorum), list[Backup]()
    for each in sorted(earlier, key=lambda each: -each.label.sequence):
        if (tip.quorum and confirmed >= keep) if each.label.quorum else successors >= keep:
            result.insert(0, each)
        successors, confirmed = successors + 1, confirmed + each.label.quorum
    return result
