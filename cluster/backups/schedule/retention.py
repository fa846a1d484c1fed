"""Decides which scheduled backups and changes may be deleted. Pure. The reasons are in ADR 51."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from conclave.cluster.backups.changes.layout import ChangeFile, current, ms_of
from conclave.cluster.backups.label import Backup, Label, SnapshotName

HOUR_S: Final = 3_600
DAY_S: Final = 24 * HOUR_S
TIERS: Final = ((HOUR_S, 24), (DAY_S, 7), (7 * DAY_S, 5))
"""The first backup of each period stays: of the present one, and of so many earlier ones. Only
periods with a backup count, so neither an outage nor a wrong clock deletes the old ones."""
CHANGES_TIER: Final = TIERS[1]
"""The changes stay as long as the daily backups."""
NEWEST: Final = 3
"""These stay too, and so an older backup needs at least as many successors."""
CHANGES_BYTES_MAX: Final = 8 << 30
"""Beyond that, the oldest changes go early. Those since the newest backup always stay."""
HISTORY_S: Final = 7 * DAY_S
"""A snapshot from before the compaction of a repair stays for this long."""
HISTORY_BYTES_MAX: Final = 8 << 30
"""Beyond that, the oldest of those go early."""
HISTORY_S_MIN: Final = HOUR_S
"""None goes earlier. A person needs that time to notice a wrong write."""


class Kept(NamedTuple):
    """A snapshot from before a compaction."""

    path: str
    time_s: float
    size_bytes: int


def expired(kept: Sequence[Kept], now_s: float, bytes_max: int = HISTORY_BYTES_MAX) -> set[str]:
    """The paths of those that have stayed long enough. `kept` has the oldest first."""
    total_bytes, result = 0, set[str]()
    for each in reversed(kept):
        total_bytes += each.size_bytes
        if now_s - each.time_s > (HISTORY_S if total_bytes <= bytes_max else HISTORY_S_MIN):
            result.add(each.path)
    return result


def expendable(found: Iterable[Backup], newest: Backup, keep: int) -> list[Backup]:
    """The backups that have `keep` successors, the oldest first. With 0, they are thinned out.

    A successor has the same writer, continues the same history, and is usable. If a quorum
    has confirmed a backup, only confirmed ones succeed it. If it has keys, only those with keys do.

    Args:
        newest: a backup that was just verified on disk. Later ones are ignored.
    """
    tip, series = newest.label, _series(found, newest)
    stay = _with_history(series) | (set() if keep else _thinned(series))
    later, result = Counter([_worth(tip)]), list[Backup]()
    for each in reversed(series[:-1]):
        worth = _worth(each.label)
        successors = sum(count for other, count in later.items() if other >= worth)
        if _worth(tip) >= worth and successors >= (keep or NEWEST) and each.path not in stay:
            result.insert(0, each)
        later[worth] += 1
    return result


def expendable_changes(
    left: Iterable[Backup],
    newest: Backup,
    keep: int,
    changes: Mapping[str, Sequence[ChangeFile]],
    unread: Sequence[SnapshotName] = (),
) -> list[ChangeFile]:
    """The files that continue none of the backups whose changes stay, the oldest first.

    Args:
        left: the backups that stay. All changes of another history stay too.
        changes: the files of the writer's recordings, in order.
        unread: the writer's snapshots that cannot be read. Their changes stay as if they could.
            Each may be of another history.
    """
    left = list(left)
    series = _series(left, newest)
    spared = {each.label.recording for each in left if each not in series and not each.is_damaged}
    spared |= {name for name in changes if any(each.may_be_in(name) for each in unread)}
    spared -= {each.label.recording for each in series}
    files = [each for name in sorted(changes.keys() - spared) for each in changes[name]]
    longest = {each for name in changes for each in current(changes[name])}
    bases = series if keep else _with_changes(series)
    unread = _unexpired(unread, series, keep)[:1]
    while True:
        begins = {each.label.recording: each.label.revision for each in reversed(bases)}
        needed = {
            each
            for each in files
            if each in longest and each.recording in begins
            if each.last >= begins[each.recording] or any(each.time_ms >= e.time_ms for e in unread)
        }
        is_last = len(bases) == 1 and not unread
        if is_last or sum(each.size_bytes for each in needed) <= CHANGES_BYTES_MAX:
            return [each for each in files if each not in needed]
        bases, unread = bases if unread else bases[1:], ()


def _unexpired(
    unread: Sequence[SnapshotName], series: list[Backup], keep: int
) -> list[SnapshotName]:
    """Those whose changes would stay if they were in the series."""
    if keep:
        sequences = [each.label.sequence for each in series] + [each.sequence for each in unread]
        return [each for each in unread if each.sequence in sorted(sequences)[-keep:]]
    period_s, count = CHANGES_TIER
    first_s = (_seconds(series[-1].label) // period_s - count) * period_s
    return [each for each in unread if each.time_ms >= first_s * 1000]


def _series(found: Iterable[Backup], newest: Backup) -> list[Backup]:
    """The usable backups of one history, up to the newest."""
    tip = newest.label
    earlier = [
        each
        for each in found
        if (each.label.writer, each.label.history) == (tip.writer, tip.history)
        and each.label.sequence < tip.sequence
        and each.is_usable
    ]
    return [*sorted(earlier, key=lambda each: each.label.sequence), newest]


def _with_history(series: list[Backup]) -> set[str]:
    """The paths of the backups that stay for the history which a repair has compacted."""
    kept = [
        Kept(each.path, _seconds(each.label), each.file_bytes)
        for each in series
        if each.label.before_compaction
    ]
    return {each.path for each in kept} - expired(kept, _seconds(series[-1].label))


def _thinned(series: list[Backup]) -> set[str]:
    """The paths of the backups that stay. Changes need the first one after each gap."""
    best = max((_worth(each.label) for each in series), key=len)
    full = [each for each in series if _worth(each.label) == best]
    tiers = (each for tier in TIERS for part in (series, full) for each in _firsts(part, *tier))
    after_gaps = {each.label.recording: each for each in reversed(_with_changes(series))}
    after_gaps.pop("", None)
    return {each.path for each in (*tiers, *after_gaps.values())}


def _with_changes(series: list[Backup]) -> list[Backup]:
    return series[series.index(_firsts(series, *CHANGES_TIER)[0]) :]


def _firsts(series: list[Backup], period_s: int, count: int) -> list[Backup]:
    firsts: dict[int, Backup] = {}
    for each in series:
        firsts.setdefault(_seconds(each.label) // period_s, each)
    return list(firsts.values())[-1 - count :]


def _seconds(label: Label) -> int:
    return ms_of(label.time) // 1000


def _worth(label: Label) -> frozenset[str]:
    """The qualities that each successor of a backup must have too."""
    qualities = {"quorum": label.quorum, "keys": label.keys}
    return frozenset(name for name, has in qualities.items() if has)
