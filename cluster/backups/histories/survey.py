"""Reads what the choice of a state needs from a destination. All functions may raise `OSError`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.changes.layout import (
    FOLDER,
    MARK_MS,
    RECORDING,
    Batch,
    ChangeFile,
    began_ms_of,
    current,
    ms_of,
    recording_prefix,
)
from conclave.cluster.backups.histories.history import History, Line
from conclave.cluster.backups.histories.periods import last_skew_ms
from conclave.cluster.backups.label import Backup, SnapshotName
from conclave.cluster.times.entry import Entry
from conclave.cluster.times.lookup import Exact, Moment, Unknown, revision_at

NEAR_MS: Final = 2_000
"""The batches within this time of a moment have its entries, unless they were late."""
Continues = Callable[[History, History], bool]
"""Whether the second history has all that the first one has."""


def histories_in(archive: Archive, backups: Iterable[Backup]) -> list[History]:
    """Those of some snapshots of an archive, in the order in which they began."""
    by_id: dict[tuple[str, int], list[Backup]] = {}
    for each in backups:
        by_id.setdefault((each.label.writer, each.label.history), []).append(each)
    found = []
    for _, snapshots in sorted(by_id.items(), key=lambda each: each[0][::-1]):
        names = dict.fromkeys(each.label.recording for each in snapshots if each.label.recording)
        found.append(History(snapshots, {name: current(archive.changes(name)) for name in names}))
    folders = archive.recordings() if found else []
    for last in {each.label.writer: each for each in found}.values():
        without_snapshot = _unreadable_snapshot(archive, last) or _later_changes(
            archive, last, folders
        )
        last.cut_off = without_snapshot or missing_end(archive, last)
    return found


def missing_end(archive: Archive, history: History) -> str | None:
    """What shows that a copy lacks the last changes of a history; None = nothing does."""
    label = history.label
    if not label.recording:
        return None
    folder, files = (
        archive.path_of(f"{FOLDER}/{label.recording}"),
        history.recordings[label.recording],
    )
    if (closed := f"{FOLDER}/{label.recording}") in archive.unreadable:
        return archive.why_unreadable(closed)
    for name, number in archive.renamed(label.recording).items():
        if not files or number > files[-1].number:
            return f"{folder}/{name} has later changes, but it was renamed or unpacked"
    # Since 0.12.0, whose labels have that ID, each recording begins with a file.
    return (
        f"the changes in {folder} are missing"
        if not files and label.cluster_id is not None
        else None
    )


def _unreadable_snapshot(archive: Archive, history: History) -> str | None:
    """One that has lost its label may have begun another recording."""
    label = history.label
    names = archive.sizes.keys() - {each.label.name for each in archive.backups}
    for each in sorted(filter(None, map(SnapshotName.of, names)), reverse=True):
        is_own = each.cluster == label.cluster and label.writer.startswith(each.writer)
        if is_own and each.sequence > label.sequence and each.latest_ms > history.ended_ms:
            if each.name in archive.unreadable:
                return archive.why_unreadable(each.name)
            return f"{archive.path_of(each.name)} is corrupt: its label is missing or unreadable"
    return None


def _later_changes(archive: Archive, history: History, folders: Sequence[str]) -> str | None:
    """Such a recording may be of its writer, or of one whose snapshots are all gone."""
    label, named = history.label, {each.label.recording for each in archive.backups}
    unread = archive.unread()
    known = tuple(recording_prefix(e.label.cluster, e.label.writer) for e in archive.backups)
    known += tuple(recording_prefix(each.cluster, each.writer) for each in unread)
    for name in sorted(set(filter(RECORDING.fullmatch, folders)) - named):
        if name.startswith(recording_prefix(label.cluster, label.writer)):
            is_later = began_ms_of(name) >= began_ms_of(label.recording or name)
            since_ms = ms_of(label.time)
        else:
            is_later = name.rsplit("-", 3)[0] == label.cluster and not name.startswith(known)
            since_ms = history.ended_ms
        files = (e for e in archive.changes(name) if e.time_ms > since_ms and e.last > 1)
        if is_later and f"{FOLDER}/{name}" in archive.unreadable:
            return archive.why_unreadable(f"{FOLDER}/{name}")
        if is_later and any((e.after, e.last) != (history.last_revision,) * 2 for e in files):
            if leading := [e for e in unread if e.may_be_in(name) and e.sequence > label.sequence]:
                return archive.why_unreadable(leading[-1].name)
            folder = archive.path_of(f"{FOLDER}/{name}")
            return f"{folder} has later changes, but no snapshot leads to them"
    return None


def lines_of(histories: Sequence[History], continues: Continues) -> list[Line]:
    """Join the histories that several supervisors have recorded of one cluster. Only their content
    can show that: a real etcd has the same IDs after a wipe, and on another network."""
    lines: list[list[History]] = []
    for history in sorted(histories, key=lambda each: each.last_revision)[::-1]:
        alike = (line for line in lines if _may_be_same(history, line))
        if line := next((each for each in alike if continues(history, each[0])), None):
            line.append(history)
        else:
            lines.append([history])
    return sorted(map(tuple, lines), key=lambda line: max(map(histories.index, line)))


def _may_be_same(history: History, line: list[History]) -> bool:
    ids = {history.label.cluster_id, line[0].label.cluster_id} - {None}
    is_other_writer = all(each.label.writer != history.label.writer for each in line)
    return is_other_writer and len(ids) <= 1 and 0 not in ids and history.last_revision > 1


def look_up(
    history: History, recording: str, moment: Moment, read: Callable[[ChangeFile], Iterable[Batch]]
) -> Exact | Unknown | None:
    """Find a moment in a recording; None = its names show that it does not have it."""
    files = history.recordings[recording]
    time_ms, latest_ms = moment.wall_ms, last_skew_ms(files)
    skews = {each.skew_ms for each in files if each.skew_ms is not None} | {latest_ms}
    near = {
        index
        for skew_ms in skews
        for index in _near(files, began_ms_of(recording), time_ms - latest_ms + skew_ms)
    }
    if not near:
        return None
    if len(skews) > 1:  # the ends of the recording and the steps bound the meanings of a moment
        steps = (index for index, each in enumerate(files) if each.skew_ms is None)
        around = {each for index in steps for each in (index - 1, index, index + 1)}
        near |= {0, len(files) - 1} | (around & {*range(len(files))})
    labels = (each.label for each in history.snapshots if not files[0].has_times)
    entries = [Entry(e.revision, ms_of(e.time) / 1e3) for e in labels if e.recording == recording]
    for run in _runs(files, near):
        entries += _entries_in((batch for file in run for batch in read(file)), run[0].after)
    return revision_at(entries, moment)


def _near(files: Sequence[ChangeFile], began_ms: int, time_ms: float) -> Iterator[int]:
    """The indexes of the files that may have entries about a time of the wall clock."""
    skews = [each.skew_ms for each in files if each.skew_ms is not None]
    step_ms = max(skews, default=0) - min(skews, default=0)
    for index, ends in enumerate(pairwise([began_ms, *(each.time_ms for each in files)])):
        # The name of a file with a step of the clock has only the time after it.
        margin_ms = NEAR_MS + (step_ms if files[index].skew_ms is None else 0)
        if min(ends) - margin_ms <= time_ms <= max(ends) + margin_ms:
            yield from range(max(0, index - 1), index + 1)
            for late in range(index + 1, len(files)):  # a watch had to catch up first
                if not files[late - 1].has_times or files[late - 1].skew_ms is not None:
                    break
                yield late


def _runs(files: Sequence[ChangeFile], indexes: set[int]) -> Iterator[list[ChangeFile]]:
    """Those files, divided wherever one is left out."""
    run: list[ChangeFile] = []
    for file in (files[index] for index in sorted(indexes)):
        if run and not file.follows(run[-1]):
            yield run
            run = []
        run.append(file)
    yield run


def _entries_in(batches: Iterable[Batch], after: int) -> list[Entry]:
    """The batches continue the revision `after`. One from before 0.12.0 has only marks. Unless it
    was late, each of them confirms the revision before it."""
    entries = list[Entry]()
    for batch in batches:
        entries += batch.entries()
        for time_ms, revision in batch.marks:
            if batch.skew_ms is None and not batch.is_late:
                entries.append(Entry(after, time_ms / 1e3, (time_ms - MARK_MS) / 1e3))
            after = revision
    return entries
