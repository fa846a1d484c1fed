"""Finds the periods of a history of which each revision and each time can be restored. Pure.

It uses only the names of the files, so it needs no key. A name tells whether the times from the
previous file to its own are known, and by which setting of the clock.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from conclave.cluster.backups.changes.layout import ChangeFile, began_ms_of, ms_of
from conclave.cluster.backups.histories.history import History, Span
from conclave.cluster.model.backup import Period
from conclave.cluster.times.lookup import SAME_SKEW_S, time_text

MARGIN_MS: Final = 2_000
"""Around the times that the clock has shown twice."""


class Stretch(NamedTuple):
    """Times without a gap."""

    first_ms: int
    last_ms: int
    last_revision: int


def periods_of(history: History, damaged: Collection[str]) -> Iterator[Period]:
    """The oldest first. A period begins at the revision at which the previous one of its snapshots
    has ended, because a gap in the times is none in the revisions."""
    spans = list(history.spans(damaged))
    while spans:
        span, label = spans[0], spans[0].snapshot.label
        same = [e for e in spans if e.snapshot.label.recording == label.recording]
        same = [each for each in same if each.snapshot.label.revision <= span.last]
        spans, revision = [each for each in spans if each not in same], label.revision
        files = history.recordings.get(label.recording, [])
        stretches = _without(_stretches(span, files), _doubled(files))
        is_timed = bool(stretches)
        if not is_timed and span.last > revision:
            stretches = [Stretch(0, 0, span.last)]
        for stretch in stretches:
            last = span.last if stretch is stretches[-1] else stretch.last_revision
            yield {
                "cluster": label.cluster,
                "history": history.id,
                "first_revision": revision,
                "first_time": time_text(stretch.first_ms / 1e3) if is_timed else None,
                "last_revision": last,
                "last_time": time_text(stretch.last_ms / 1e3) if is_timed else None,
                "snapshots": [
                    e.snapshot.path for e in same if revision <= e.snapshot.label.revision <= last
                ],
                "file_bytes": sum(
                    each.size_bytes for each in span.files if revision < each.last <= last
                ),
            }
            revision = last


def last_skew_ms(files: Sequence[ChangeFile]) -> int:
    """The newest setting of the clock that a name has."""
    return next((each.skew_ms for each in reversed(files) if each.skew_ms is not None), 0)


def _is_timed(file: ChangeFile, skew_ms: int) -> bool:
    if not file.has_times:  # only its content tells
        return True
    return file.skew_ms is not None and abs(file.skew_ms - skew_ms) <= SAME_SKEW_S * 1e3


def _stretches(span: Span, files: Sequence[ChangeFile]) -> list[Stretch]:
    found, skew_ms, is_open = list[Stretch](), last_skew_ms(files), False
    began_ms = ms_of(span.snapshot.label.time)
    before = files[: files.index(span.files[0])] if span.files else []
    time_ms = before[-1].time_ms if before else began_ms
    for file in span.files:
        if not _is_timed(file, skew_ms):
            is_open = False
        elif file.time_ms > began_ms:
            first_ms = found.pop().first_ms if is_open else max(time_ms, began_ms)
            found.append(Stretch(first_ms, file.time_ms, file.last))
            is_open = True
        time_ms = file.time_ms
    return [each for each in found if each.first_ms < each.last_ms]


def _doubled(files: Sequence[ChangeFile]) -> list[tuple[int, int]]:
    """The times that the clock has shown with another setting. A file without a skew may begin
    with the setting before it, and end with the next one."""
    found, latest_ms = list[tuple[int, int]](), last_skew_ms(files)
    next_skews = [*accumulate(reversed(files), _skew_or, initial=latest_ms)][:0:-1]
    skew_ms = next_skews[0] if files else latest_ms
    first_ms = began_ms_of(files[0].recording) if files else 0
    for file, next_ms in zip(files, next_skews, strict=True):
        skew_ms = _skew_or(skew_ms, file)
        last_ms = file.time_ms + skew_ms - next_ms
        if abs(skew_ms - latest_ms) > SAME_SKEW_S * 1e3 and first_ms <= last_ms:
            found.append((first_ms - MARGIN_MS, last_ms + MARGIN_MS))
        first_ms = file.time_ms
    return found


def _skew_or(default_ms: int, file: ChangeFile) -> int:
    return default_ms if file.skew_ms is None else file.skew_ms


def _without(stretches: list[Stretch], holes: list[tuple[int, int]]) -> list[Stretch]:
    for first_ms, last_ms in holes:
        parts = (
            part
            for each in stretches
            for part in (
                each._replace(last_ms=min(each.last_ms, first_ms)),
                each._replace(first_ms=max(each.first_ms, last_ms)),
            )
        )
        stretches = [each for each in parts if each.first_ms < each.last_ms]
    return stretches
