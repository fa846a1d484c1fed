"""Changes that no snapshot leads to, in a real directory."""

import shutil
import time
from contextlib import nullcontext
from pathlib import Path

import pytest

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.changes.bookmark import Bookmark, write_bookmark
from conclave.cluster.backups.changes.layout import FOLDER, recording_prefix
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.record import record_with_token, writer_id
from conclave.cluster.backups.schedule.scheduled import Settings, take
from conclave.cluster.backups.snapshots.newest import Newest
from conclave.cluster.backups.verification import orphans
from conclave.progress import listening
from tests.support.snapshots import snapshot_bytes


class Recording:
    """One of the cluster `c`."""

    def __init__(self, root, began="20200101T000000Z"):
        self.data, self.directory = root / "data", root / "backups"
        self.data.mkdir()
        (self.data / "cluster.json").touch()
        prefix = recording_prefix("c", writer_id(self.data, record_with_token(self.data)))
        name, place = f"{prefix}{began}-abcdef", {"location": str(self.directory), "encrypt_to": ""}
        numbers = {"cluster_id": 1, "revision": 1, "leases": 0, "users": (1, False)}
        write_bookmark(self.data, Bookmark(recording=name, **place, **numbers))
        self.folder = self.directory / FOLDER / name
        self.folder.mkdir(parents=True)

    def snapshot(self, revision):
        member = Newest("n1", "", [snapshot_bytes([b"v"] * (revision - 1))])
        settings = Settings("c", self.data, str(self.directory), 9)
        return Path(take(lambda: nullcontext(member), settings)["newest"]["path"])

    def changes(self, number, after, last):
        name = f"{number:08}-{after}-{last}-20200101T000000.000Z-{'0' * 16}.gz"
        (self.folder / name).touch()
        return self.folder / name

    def problems(self, meanwhile=lambda: None):
        archive, pending = Archive(destination_at(str(self.directory))), [meanwhile]
        with listening(lambda _: pending and pending.pop()()):
            return orphans.orphan_problems(archive, "c", self.data, lambda _: True)


@pytest.fixture(autouse=True)
def _short_waits(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    for name in ("LOOK_S", "SETTLE_S", "FIRST_SNAPSHOT_S"):
        monkeypatch.setattr(orphans, name, getattr(orphans, name) / 20)


def test_changes_without_a_snapshot_are_a_problem_until_their_folder_is_moved(tmp_path):
    recording = Recording(tmp_path)
    recording.changes(1, 4, 7)

    [problem] = recording.problems()

    assert problem["text"].endswith("revisions 5 to 7")
    assert "move that folder" in problem["hint"]
    shutil.move(recording.folder, tmp_path)
    assert recording.problems() == []


def test_changes_before_the_first_remaining_snapshot_are_a_problem(tmp_path):
    recording = Recording(tmp_path)
    first, early = recording.snapshot(2), recording.changes(1, 2, 4)
    recording.changes(2, 4, 9)
    recording.snapshot(6)
    assert recording.problems() == []

    first.unlink()

    assert "up to the number 00000001" in recording.problems()[0]["hint"]
    early.unlink()
    assert recording.problems() == []


def test_recording_without_a_revision_needs_no_snapshot(tmp_path):
    recording = Recording(tmp_path)
    recording.changes(1, 4, 4)

    assert recording.problems() == []


def test_changes_that_are_just_being_deleted_are_no_problem(tmp_path):
    recording = Recording(tmp_path)

    assert recording.problems(recording.changes(1, 4, 7).unlink) == []


@pytest.mark.parametrize("step", [lambda it: it.snapshot(5), lambda it: it.changes(2, 7, 8)])
def test_recording_whose_first_snapshot_is_being_taken_is_no_problem(tmp_path, step):
    recording = Recording(tmp_path, time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()))
    recording.changes(1, 4, 7)

    assert recording.problems(lambda: step(recording)) == []
