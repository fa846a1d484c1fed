"""A history: the revisions of one cluster, from its creation or a restore to the next. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from conclave.cluster.backups.changes.layout import ChangeFile, following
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
            if snapshot.is_damaged or label.name in damaged:
                continue
            files = self.recordings.get(label.recording, [])
            chain = following(intact.get(label.recording, []), label.revision)
            is_ahead = not files or files[-1].last < label.revision
            yield Span(snapshot, chain, is_ahead or chain[-1:] == files[-1:])


def began_ms_of(recording: str) -> int:
    """The time in its name."""
    return ms_of(recording.rsplit("-", 2)[1])


def ms_of(time: str) -> int:
    """The time in a label; 0 = it is invalid."""
    with suppress(ValueError):
        return round(datetime.fromisoformat(time).timestamp() * 1e3)
    return 0
