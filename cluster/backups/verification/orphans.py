"""Finds the recorded changes that no snapshot leads to.

A schedule has such changes for a moment: a recording begins before its first snapshot, and
retention deletes a snapshot before its changes. So a finding counts only if it lasts.
A lifecycle rule that deletes by age leaves such changes too, but they are the oldest files.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from shlex import quote
from typing import Final, NamedTuple

from conclave import progress
from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.catalogue import age_ms
from conclave.cluster.backups.changes.bookmark import read_bookmark
from conclave.cluster.backups.changes.layout import (
    FOLDER,
    RECORDING,
    ChangeFile,
    current,
    ms_of,
    recording_prefix,
)
from conclave.cluster.backups.record import read_record, writer_id
from conclave.cluster.backups.shortfall import scheduled_location
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.backup import Problem
from conclave.cluster.model.hints import command

LOOK_S: Final = 1.0
SETTLE_S: Final = 3.0
"""Retention deletes a file within this time."""
FIRST_SNAPSHOT_S: Final = 15.0
"""The wait for the first snapshot of a young recording, whose supervisor may run elsewhere."""
YOUNG_MS: Final = 600_000
LATE_MS: Final = 2_000
"""A file that ends so shortly before a snapshot may have arrived after its deletions."""


class Orphans(NamedTuple):
    """The files of one recording that no snapshot leads to."""

    files: list[ChangeFile]
    are_all: bool
    """The recording has no snapshot."""


def orphan_problems(
    archive: Archive, cluster: str, data: Path, is_checked: Callable[[str], bool]
) -> list[Problem]:
    """`is_checked` chooses among the recordings. Raises `OSError`."""
    location = archive.destination.location

    def find(archive: Archive) -> dict[str, Orphans]:
        found = {k: v for k, v in _all(archive, data, is_checked) if not _have_expired(archive, v)}
        return {k: v for k, v in found.items() if not _awaits_snapshot(k, cluster, data, location)}

    found, began_s = find(archive), time.monotonic()
    changed_s = began_s
    while found:
        is_young = any(each.are_all and _is_young(name) for name, each in found.items())
        if time.monotonic() > max(
            changed_s + SETTLE_S, began_s + (FIRST_SNAPSHOT_S if is_young else 0)
        ):
            break
        progress.report("waiting for the schedule", round(time.monotonic() - began_s), 0)
        time.sleep(LOOK_S)
        before, found = found, find(Archive(archive.destination))
        found = {name: each for name, each in found.items() if name in before}
        for name, each in [*found.items()]:
            if len(each.files) < len(before[name].files):
                changed_s = time.monotonic()
            elif each.files[-1].last > before[name].files[-1].last and _is_young(name):
                del found[name]  # its supervisor runs, and the snapshot is large
    return [_problem(archive, name, each, cluster) for name, each in found.items()]


def expired_changes(
    archive: Archive, data: Path, is_checked: Callable[[str], bool]
) -> Iterator[str]:
    """A warning for each recording whose snapshot was deleted for its age. Raises `OSError`."""
    for name, each in _all(archive, data, is_checked):
        if _have_expired(archive, each):
            yield f"{_text(archive, name, each)}; it may have expired, like all older files"


def unexpired(archive: Archive, data: Path, recording: str) -> list[ChangeFile]:
    """The `current` files, without those that retention has failed to delete. Raises `OSError`."""
    number = read_record(data).about(archive.destination.location).expired.get(recording, 0)
    return [each for each in current(archive.changes(recording)) if each.number > number]


def _all(
    archive: Archive, data: Path, is_checked: Callable[[str], bool]
) -> Iterator[tuple[str, Orphans]]:
    unread = archive.unread()
    for name in sorted(filter(is_checked, filter(RECORDING.fullmatch, archive.recordings()))):
        found = _orphans(archive, name, unexpired(archive, data, name))
        if found.files and not any(each.may_be_in(name) for each in unread):
            yield name, found


def _have_expired(archive: Archive, orphans: Orphans) -> bool:
    """Whether the beginning of their recording is gone too, and all snapshots are later."""
    first = orphans.files[0]
    cluster, files = first.recording.rsplit("-", 3)[0], archive.changes(first.recording)
    times = [ms_of(each.label.time) for each in archive.backups if each.label.cluster == cluster]
    has_beginning = min(each.first_number for each in files) == 1
    return not has_beginning and min(times, default=0) > first.time_ms


def _orphans(archive: Archive, recording: str, files: list[ChangeFile]) -> Orphans:
    files = [each for each in files if each.last > each.after]
    labels = [each.label for each in archive.backups if each.label.recording == recording]
    if not labels:
        return Orphans(files, are_all=True)
    first = min(labels, key=lambda label: label.revision)
    age = age_ms(first.time)
    time_ms = 0 if age is None else time.time() * 1e3 - age - LATE_MS
    return Orphans([e for e in files if e.last < first.revision and e.time_ms < time_ms], False)


def _awaits_snapshot(recording: str, cluster: str, data: Path, location: str) -> bool:
    """Whether the cluster's supervisor runs, and has begun the recording since its last backup."""
    record = read_record(data).about(location)
    is_own = recording.startswith(recording_prefix(cluster, writer_id(data, record)))
    if not is_own or recording == record.recording or scheduled_location(data) != location:
        return False
    bookmark = read_bookmark(data, location, None)
    is_later = not record.recording or _beginning(recording) >= _beginning(record.recording)
    is_present = bookmark is not None and bookmark.recording == recording
    return (is_later or is_present) and describe(cluster).state == "running"


def _beginning(recording: str) -> str:
    return recording.rsplit("-", 2)[1]


def _is_young(recording: str) -> bool:
    return (age_ms(_beginning(recording)) or 0) < YOUNG_MS


def _text(archive: Archive, recording: str, orphans: Orphans) -> str:
    folder, files = archive.path_of(f"{FOLDER}/{recording}"), orphans.files
    revisions = f"revisions {files[0].after + 1} to {files[-1].last}"
    return f"no snapshot leads to the changes in {folder}: {revisions}"


def _problem(archive: Archive, recording: str, orphans: Orphans, cluster: str) -> Problem:
    folder, location = archive.path_of(f"{FOLDER}/{recording}"), archive.destination.location
    first, last = orphans.files[0], orphans.files[-1]
    what = "that folder" if orphans.are_all else f"its files up to the number {last.number:08}"
    verify = command("snapshot.verify", location).on(cluster)
    return {
        "path": f"{folder}/*-{first.after}-*",
        "text": _text(archive, recording, orphans),
        "hint": f"put back their snapshot; or, to give them up, move {what} out of "
        f"{quote(archive.path_of(FOLDER))}; then {verify}",
    }
