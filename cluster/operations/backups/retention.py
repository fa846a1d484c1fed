"""Decides which scheduled backups may be deleted. Pure. The reasons are in ADR 51."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from conclave.cluster.operations.backups.label import Backup, Label


def expendable(found: Iterable[Backup], newest: Backup, keep: int) -> list[Backup]:
    """The backups that have `keep` successors, the oldest first.

    A successor has the same writer, continues the same history, and is not damaged. If a quorum
    has confirmed a backup, only confirmed ones succeed it. If it has keys, only those with keys do.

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
    later, result = Counter([_worth(tip)]), list[Backup]()
    for each in sorted(earlier, key=lambda each: -each.label.sequence):
        worth = _worth(each.label)
        successors = sum(count for other, count in later.items() if other >= worth)
        if _worth(tip) >= worth and successors >= keep:
            result.insert(0, each)
        later[worth] += 1
    return result


def _worth(label: Label) -> frozenset[str]:
    """The qualities that each successor of a backup must have too."""
    qualities = {"quorum": label.quorum, "keys": label.keys}
    return frozenset(name for name, has in qualities.items() if has)
