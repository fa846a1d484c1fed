"""A history: the revisions of one cluster, from its creation or a restore to the next. Pure.

A history *follows* an earlier one if it has begun with a restore, and the earlier one has saved
nothing since. That applies to the histories of its own machine. If its data is from another
machine, it applies to the whole *family* that parents and machines connect. So a restore ends
neither a cluster that only shares the name, nor the parent of a rehearsal.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from conclave.cluster.backups.changes.layout import ChangeFile, following, ms_of
from conclave.cluster.backups.label import Backup, Label


class Span(NamedTuple):
    """The revisions that one snapshot gives with its own history and the changes after it."""

    snapshot: Backup
    files: list[ChangeFile]
    is_whole: bool
    """No later file of its recording is left out."""

    @property
    def first(self) -> int:
        return max(self.snapshot.label.compacted, 1)

    @property
    def last(self) -> int:
        return max([self.snapshot.label.revision, *(each.last for each in self.files[-1:])])

    @property
    def changed_ms(self) -> int:
        """When its last revision was saved."""
        changes = (each for each in reversed(self.files) if each.last > each.after)
        return next((each.time_ms for each in changes), ms_of(self.snapshot.label.time))


@dataclass(slots=True, eq=False)
class History:
    """The files that one writer has saved of it."""

    snapshots: list[Backup]
    """The oldest first. There is at least one, which may be damaged."""
    recordings: Mapping[str, list[ChangeFile]] = field(default_factory=dict)
    """The `current` files of each recording that a snapshot names."""
    cut_off: str | None = None
    """Why its end cannot be restored, although no file of `recordings` is missing."""

    @property
    def label(self) -> Label:
        """That of the newest snapshot."""
        return self.snapshots[-1].label

    @property
    def id(self) -> str:
        return self.label.history_id

    @property
    def last_revision(self) -> int:
        """The highest one that any file has, also behind a damaged one."""
        return max([self.label.revision, *(each.last for each in self._last_files())])

    @property
    def began_ms(self) -> int:
        return min(ms_of(each.label.time) for each in self.snapshots)

    @property
    def ended_ms(self) -> int:
        """When its last file was written."""
        return max([ms_of(self.label.time), *(each.time_ms for each in self._last_files())])

    def _last_files(self) -> list[ChangeFile]:
        return self.recordings.get(self.label.recording, [])[-1:]

    def spans(self, damaged: Collection[str]) -> Iterator[Span]:
        """One for each intact snapshot, the oldest first. `damaged` has names of files."""
        intact = {
            name: [each for each in files if not damaged or each.name not in damaged]
            for name, files in self.recordings.items()
        }
        for snapshot in self.snapshots:
            label = snapshot.label
            if not snapshot.is_usable or label.name in damaged:
                continue
            files = self.recordings.get(label.recording, [])
            chain = following(intact.get(label.recording, []), label.revision)
            is_ahead = not files or files[-1].last < label.revision or label.has(files[-1])
            yield Span(snapshot, chain, is_ahead or chain[-1:] == files[-1:])


# Whether one history has taken the place of another.

Line = tuple[History, ...]
"""The histories that several supervisors have recorded of one cluster, the furthest first."""


def has_ended(line: Line, others: Sequence[Line], lines: Sequence[Line]) -> bool:
    """Whether some of the `others` follow a line. `lines` are all of the destination."""
    family, homes = _family_of(line, lines), _homes(line)

    def may_end(history: History, other: Line) -> bool:
        parents = (e for each in lines for e in each if e.id == history.label.parent)
        has_moved = any(each.label.home != history.label.home for each in parents)
        return history.label.home in homes or (has_moved and other in family)

    later = [(each, may_end(each, other)) for other in others for each in other]
    return all(any(_follows(each, earlier, may) for each, may in later) for earlier in line)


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


def was_rehearsal(line: Line, current: Line, lines: Sequence[Line], time_ms: float) -> bool:
    """Whether a line began with data from the current one's machine, and had ended by a time."""
    parents = (each for each in lines if _homes(each) & _homes(current))
    is_over = all(each.ended_ms < time_ms for each in line)
    return is_over and any(_is_child(line, each) for each in parents)


def ancestors_of(own: Sequence[Line], lines: Sequence[Line]) -> list[Line]:
    """The further lines whose data those have begun with, directly or not."""
    found = list(own)
    for child in found:
        found += [line for line in lines if line not in found and _is_child(child, line)]
    return found[len(own) :]


def _is_child(line: Line, parent: Line) -> bool:
    return any(each.label.parent == other.id for each in line for other in parent)


def _homes(line: Line) -> set[str]:
    return {each.label.home for each in line}


def _family_of(line: Line, lines: Sequence[Line]) -> list[Line]:
    def is_kin(one: Line, other: Line) -> bool:
        return bool(_homes(one) & _homes(other)) or _is_child(one, other) or _is_child(other, one)

    family = [line]
    for member in family:
        family += [each for each in lines if each not in family and is_kin(member, each)]
    return family


def _follows(history: History, earlier: History, may_end: bool) -> bool:
    if not has_outlasted(history, earlier):
        return False
    if history.label.found is not None:
        return may_end and history.label.parent is not None
    first = history.snapshots[0].label  # without a parent, only the jump of a restore shows
    is_bumped = first.compacted > earlier.last_revision
    return first.keys > 0 and (is_bumped or first.writer == earlier.label.writer)
