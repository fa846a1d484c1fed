"""Tells which states need a file that cannot be read, such as an archived object.

The label of such a snapshot is usually unknown too, so its name and those of the changes decide.
All functions may raise `OSError`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.changes.layout import FOLDER, ChangeFile, began_ms_of, current, ms_of
from conclave.cluster.backups.histories.history import History, Span
from conclave.cluster.backups.label import SnapshotName
from conclave.cluster.model.backup import UnreadableFile
from conclave.cluster.times.lookup import time_text


class Cost(NamedTuple):
    """The bounds of the states that no readable files give."""

    first_ms: int
    last_ms: int
    revisions: range
    """Empty if no name tells them."""


class Unread(NamedTuple):
    """A snapshot that cannot be read."""

    name: SnapshotName
    text: str
    """Names the file, the reason and the next step."""
    cost: Cost | None
    """None = an earlier snapshot and its changes give its states."""


def unread_in(archive: Archive, cluster: str, histories: Sequence[History]) -> list[Unread]:
    """The snapshots of a cluster, the oldest first. `histories` are those of the cluster."""
    names, spans = archive.unread(cluster), _spans(archive, histories)
    labelled = (SnapshotName.of(e.label.name) for each in histories for e in each.snapshots)
    all_names = sorted({*names, *filter(None, labelled)})
    folders = set(archive.recordings() if names else ())

    def cost(name: SnapshotName) -> Cost | None:
        of_later = {
            e for each in histories if each.label.history > name.sequence for e in each.recordings
        }
        recording = max(filter(name.may_be_in, folders - of_later), key=began_ms_of, default="")
        files = current(archive.changes(recording))
        for span in spans:
            label = span.snapshot.label
            is_before = label.recording == recording and label.sequence < name.sequence
            if is_before and span.files and span.files[-1].time_ms >= name.latest_ms:
                return None
        later = (e.latest_ms for e in all_names if e > name and e.writer == name.writer)
        end_ms = max([name.latest_ms, *(each.time_ms for each in files[-1:])])
        return _cost(files, name.time_ms, min(end_ms, next(later, end_ms)))

    return [Unread(each, archive.why_unreadable(each.name), cost(each)) for each in names]


def unreadable_files(
    archive: Archive, cluster: str, histories: Sequence[History]
) -> Iterator[UnreadableFile]:
    """All files of a cluster that the archive has failed to read, with the times that need them."""

    def row(name: str, cost: Cost | None) -> UnreadableFile:
        error = archive.unreadable[name]
        return {
            "path": error.url,
            "reason": str(error.strerror),
            "hint": str(error.hint),
            "first_time": time_text(cost.first_ms / 1e3) if cost else None,
            "last_time": time_text(cost.last_ms / 1e3) if cost else None,
        }

    for each in unread_in(archive, cluster, histories):
        yield row(each.name.name, each.cost)
    spans = _spans(archive, histories)
    for history in histories:
        for recording, files in history.recordings.items():
            began_ms = began_ms_of(recording)
            if (folder := f"{FOLDER}/{recording}") in archive.unreadable:
                yield row(folder, _cost([], began_ms, history.ended_ms))
            labels = [e.snapshot.label for e in spans if e.snapshot.label.recording == recording]
            for file in files:
                if file.name in archive.unreadable:
                    later = (ms_of(each.time) for each in labels if each.revision >= file.last)
                    end_ms = max(file.time_ms, next(later, files[-1].time_ms))
                    yield row(file.name, _cost([], began_ms, end_ms))
                began_ms = file.time_ms


def needed_for_end(archive: Archive, cluster: str, histories: Sequence[History]) -> str | None:
    """The name of such a file without which the last state of a cluster cannot be restored."""
    last = max(histories, key=lambda each: each.label.sequence, default=None)
    for each in reversed(unread_in(archive, cluster, histories)):
        is_own = last is None or last.label.writer.startswith(each.name.writer)
        is_later = last is None or each.name.sequence > last.label.sequence
        if is_own and is_later and each.cost:
            return each.name.name
    if last is None:
        return None
    label, ends = last.label, last.spans(archive.unreadable)
    if (folder := f"{FOLDER}/{label.recording}") in archive.unreadable:
        return folder
    if any(each.is_whole and each.last == last.last_revision for each in ends):
        return None
    names = [label.name, *(each.name for each in archive.after(last.snapshots[-1]))]
    return next((each for each in names if each in archive.unreadable), None)


def _spans(archive: Archive, histories: Sequence[History]) -> list[Span]:
    known = archive.unreadable
    return [span for each in histories for span in each.spans(known)] if known else []


def _cost(files: Sequence[ChangeFile], first_ms: int, last_ms: int) -> Cost:
    later = [each for each in files if each.time_ms >= first_ms] or files[-1:]
    if not later:
        return Cost(first_ms, last_ms, range(0))
    last = next((each for each in later if each.time_ms >= last_ms), later[-1])
    return Cost(first_ms, last_ms, range(later[0].after, last.last + 1))
