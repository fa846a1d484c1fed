"""A backup is expendable only if enough backups succeed it."""

import random
from datetime import UTC, datetime, timedelta
from itertools import pairwise

import pytest
from msgspec.structs import replace

from conclave.cluster.backups.changes.layout import ChangeFile, following
from conclave.cluster.backups.label import Backup, Label
from conclave.cluster.backups.schedule.retention import (
    CHANGES_BYTES_MAX,
    HISTORY_BYTES_MAX,
    expendable,
    expendable_changes,
)

KINDS = {
    "a": {},
    "q": {"quorum": False},
    "h": {"history": 0},
    "w": {"writer": "another"},
    "d": {},
    "e": {"keys": 0},
    "n": {"keys": 0, "quorum": False},
}
"""Ordinary, without a quorum, of an earlier history, of another writer, damaged, empty, and empty
without a quorum."""


def backups(kinds):
    usual = {"name": "", "cluster": "c", "home": "", "writer": "we", "history": 1, "quorum": True}
    usual |= {"revision": 1, "compacted": 0, "keys": 1, "size_bytes": 1, "sha256": ""}
    return [
        Backup(str(n), Label(**usual | KINDS[kind], sequence=n, time=str(-n)), 1, kind == "d")
        for n, kind in enumerate(kinds)
    ]


@pytest.mark.parametrize(
    ("kinds", "keep", "left"),
    [
        ("a", 1, "a"),
        ("aaa", 3, "aaa"),
        ("aaaa", 2, "--aa"),
        ("aaa", 1, "--a"),
        ("hhhaa", 1, "hhh-a"),
        ("wawawa", 2, "w-wawa"),
        ("adda", 2, "adda"),
        ("daaa", 2, "d-aa"),
        ("aaqqq", 2, "aa-qq"),
        ("aaaq", 1, "aaaq"),
        ("aqqa", 2, "a-qa"),
        ("aqaa", 2, "--aa"),
        ("aaeee", 2, "aa-ee"),
        ("aaeea", 2, "-a-ea"),
        ("eaa", 2, "-aa"),
        ("qee", 1, "q-e"),
        ("eqq", 1, "e-q"),
    ],
)
def test_only_backups_with_enough_successors_are_expendable(kinds, keep, left):
    found = backups(kinds)

    gone = expendable(found, found[-1], keep)

    assert "".join("-" if each in gone else k for each, k in zip(found, kinds, strict=True)) == left


@pytest.mark.parametrize(("weaker", "factor"), [("qq", 2), ("ee", 2), ("qen", 4)])
def test_any_series_keeps_its_last_confirmed_backups_and_stays_bounded(weaker, factor):
    chance = random.Random(1)
    for _ in range(200):
        keep, kinds, present = chance.randint(1, 4), chance.choices(f"aaa{weaker}hwd", k=30), []
        series = list(zip(backups(kinds), kinds, strict=True))
        for new, kind in series:
            present.append(new)
            if kind not in "hwd":
                gone = expendable(chance.sample(present, len(present)), new, keep)
                present = [each for each in present if each not in gone]

        confirmed = [each for each, kind in series if kind == "a"]
        others = [each for each, kind in series if kind in "hwd"]
        assert all(each in present for each in [*confirmed[-keep:], *others])
        assert len(present) - len(others) <= factor * keep


START = datetime(2027, 1, 1, 0, 20, tzinfo=UTC)
HOUR = timedelta(hours=1)


class Directory:
    """The files of a cluster that has one revision and one file of changes between two backups."""

    def __init__(self, keep=0, file_bytes=1):
        self.keep, self.file_bytes, self.recording = keep, file_bytes, "r0"
        self.backups, self.changes, self.sequence = [], [], 0

    def take(self, time):
        n = self.sequence = self.sequence + 1
        facts = {"sequence": n, "revision": n, "recording": self.recording}
        label = replace(backups("a")[0].label, time=time.isoformat(), **facts)
        self.changes.append(ChangeFile(n, n, 0, n - 1, "", False, self.recording, self.file_bytes))
        self.backups.append(newest := Backup(str(n), label, 1))
        gone = expendable(self.backups, newest, self.keep)
        self.backups = [each for each in self.backups if each not in gone]
        names = {each.recording for each in self.changes}
        files = {name: [e for e in self.changes if e.recording == name] for name in names}
        old = set(expendable_changes(self.backups, newest, self.keep, files))
        self.changes = [each for each in self.changes if each not in old]

    def hourly(self, hours, first=0):
        for hour in range(first, first + hours):
            self.take(START + hour * HOUR)

    def ages(self):
        """In backups that were taken since."""
        return [self.sequence - each.label.sequence for each in reversed(self.backups)]

    def restorable(self):
        """The ages of the revisions that can be restored."""
        found = set()
        for label in (each.label for each in self.backups):
            files = [each for each in self.changes if each.recording == label.recording]
            found |= {label.revision, *(each.last for each in following(files, label.revision))}
        return {self.sequence - each for each in found}


def test_hourly_backups_are_thinned_to_a_day_a_week_and_five_weeks():
    directory = Directory()

    directory.hourly(24 * 60 + 7)

    ages = directory.ages()
    assert ages[:25] == list(range(25))
    assert all(b - a <= (24 if a < 24 * 7 else 24 * 7) for a, b in pairwise(ages))
    assert 24 * 35 <= ages[-1] < 24 * 42
    assert len(ages) <= 25 + 8 + 6
    assert directory.restorable() >= set(range(24 * 7 + 1))
    assert len(directory.changes) <= 24 * 8 + 1


@pytest.mark.parametrize("jump", [timedelta(days=400), timedelta(days=-400)])
def test_wrong_clock_or_long_outage_deletes_no_tier(jump):
    directory = Directory()
    directory.hourly(24 * 50)
    before = len(directory.backups)

    directory.take(START + 24 * 50 * HOUR + jump)

    assert len(directory.backups) >= before - 2
    assert directory.ages()[-1] >= 24 * 28


def test_first_backup_after_a_gap_stays_as_long_as_its_changes():
    directory = Directory()
    directory.hourly(30)
    directory.recording = "r1"

    directory.hourly(24 * 5, 30)
    assert directory.restorable() == set(range(30 + 24 * 5))

    directory.hourly(24 * 4, 30 + 24 * 5)
    assert {each.recording for each in directory.changes} == {"r1"}


def test_count_keeps_the_changes_since_the_oldest_backup():
    directory = Directory(keep=3)

    directory.hourly(10)

    assert (directory.ages(), len(directory.changes)) == ([0, 1, 2], 3)


def test_changes_beyond_their_limit_go_early():
    directory = Directory(file_bytes=CHANGES_BYTES_MAX // 4)

    directory.hourly(20)

    assert (len(directory.backups), len(directory.changes)) == (20, 4)


@pytest.mark.parametrize("keep", [0, 1])
@pytest.mark.parametrize(
    ("age", "file_bytes", "stays"),
    [
        (timedelta(days=6), 1, True),
        (timedelta(days=8), 1, False),
        (timedelta(minutes=50), HISTORY_BYTES_MAX + 1, True),
        (timedelta(minutes=70), HISTORY_BYTES_MAX + 1, False),
    ],
)
def test_backup_before_a_compaction_stays_within_its_bounds(keep, age, file_bytes, stays):
    began = datetime(2027, 1, 5, tzinfo=UTC)
    times = [began, began, *[began + age] * 4]
    found = [
        each._replace(label=replace(each.label, time=time.isoformat()))
        for each, time in zip(backups("aaaaaa"), times, strict=True)
    ]
    label = replace(found[1].label, before_compaction=True)
    found[1] = found[1]._replace(label=label, file_bytes=file_bytes)

    assert (found[1] not in expendable(found, found[-1], keep)) == stays
