"""Tells whether one history has taken the place of another. Pure.

A history *follows* an earlier one if it has begun with a restore, both are of one *family*, and the
earlier one has saved nothing since. Parents and machines connect a family. So the restore of one
cluster does not end another cluster that only shares its name.
"""

from __future__ import annotations

from collections.abc import Sequence

from conclave.cluster.operations.backups.histories.history import History

Line = tuple[History, ...]
"""The histories that several supervisors have recorded of one cluster, the furthest first."""


def has_ended(line: Line, others: Sequence[Line], lines: Sequence[Line]) -> bool:
    """Whether some of the `others` follow a line. `lines` are all of the destination."""
    family = _family_of(line, lines)
    later = [(each, other in family) for other in others for each in other]
    return all(any(_follows(each, earlier, is_kin) for each, is_kin in later) for earlier in line)


def has_outlasted(history: History, earlier: History) -> bool:
    """Whether another history has not gone on since this one began."""
    label, old = history.label, earlier.label
    if label.writer == old.writer:
        return old.history < label.history
    if label.found is None:  # it is from before 0.12.0
        return earlier.ended_ms <= history.began_ms
    revision, time_ms = label.found.get(earlier.id, (0, 0))
    return earlier.last_revision <= revision and earlier.ended_ms <= time_ms


def is_new_after(line: Line, earlier: Line) -> bool:
    """Whether a cluster has begun empty after another one had stopped, as after its loss."""
    roots = (each for each in line if each.label.found is not None and each.label.parent is None)
    return any(all(has_outlasted(root, each) for each in earlier) for root in roots)


def was_rehearsal(line: Line, parent: Line, time_ms: float) -> bool:
    """Whether a line began with the data of one that has gone on, and had ended by a time."""
    return _is_child(line, parent) and all(each.ended_ms < time_ms for each in line)


def ancestors_of(own: Sequence[Line], lines: Sequence[Line]) -> list[Line]:
    """The further lines whose data those have begun with, directly or not."""
    found = list(own)
    for child in found:
        found += [line for line in lines if line not in found and _is_child(child, line)]
    return found[len(own) :]


def _is_child(line: Line, parent: Line) -> bool:
    return any(each.label.parent == other.id for each in line for other in parent)


def _family_of(line: Line, lines: Sequence[Line]) -> list[Line]:
    def is_kin(one: Line, other: Line) -> bool:
        homes = {each.label.home for each in one}.intersection(each.label.home for each in other)
        return bool(homes) or _is_child(one, other) or _is_child(other, one)

    family = [line]
    for member in family:
        family += [each for each in lines if each not in family and is_kin(member, each)]
    return family


def _follows(history: History, earlier: History, is_kin: bool) -> bool:
    if not has_outlasted(history, earlier):
        return False
    if history.label.found is not None:
        return is_kin and history.label.parent is not None
    first = history.snapshots[0].label  # without a parent, only the jump of a restore shows
    is_bumped = first.compacted > earlier.last_revision
    return first.keys > 0 and (is_bumped or first.writer == earlier.label.writer)
