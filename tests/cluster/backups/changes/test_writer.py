"""The writer's files in a directory, as a reader finds them."""

import gzip
import os
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.changes import bookmark
from conclave.cluster.backups.changes.layout import Batch, current, following
from conclave.cluster.backups.changes.writer import GROWING_BYTES, PARTS_MAX, Piece, Writer
from conclave.cluster.backups.destination.directory import Directory
from conclave.cluster.backups.destination.encryption import Identity
from conclave.cluster.backups.destination.interface import destination_at

RECORDING = "default-4930b6-20270105T120000Z-0a1b2c"
DEADLINE_S = 30


class Recording:
    """The batch with revision N has the time N."""

    def __init__(self, root, encrypt_to="", identity=None):
        self.root, self.identity = root, Identity(identity)
        self.is_open = True
        """False ends the writer's thread."""
        self.folder = root / "changes" / RECORDING
        self.start = bookmark.Bookmark(
            recording=RECORDING,
            location=str(root),
            encrypt_to=encrypt_to,
            cluster_id=1,
            revision=1,
            leases=0,
            users=(1, False),
        )
        bookmark.write_bookmark(root, self.start)
        self.resume(self.start)

    def resume(self, start):
        self.writer = Writer(Directory(self.root), self.root, start, 0.0, lambda _: self.is_open)

    def write(self, count=1, size=60, skew_ms=0):
        for _ in range(count):
            end = replace(self.start, revision=self.writer.saved.revision + 1)
            content = Batch(time_ms=end.revision, events=os.urandom(size)).packed()
            self.writer.add(Piece(content, end.revision, end, 0.0, skew_ms))
            deadline_s = time.monotonic() + DEADLINE_S
            while not self.writer.is_done:  # `until` pauses too long for hundreds of files
                assert time.monotonic() < deadline_s, self.writer.error
                time.sleep(0.001)

    def listed(self):
        archive = Archive(Directory(self.root))
        return archive, following(current(archive.changes(RECORDING)), 1)

    def revisions(self, listed=None):
        archive, files = listed or self.listed()
        return [batch.time_ms for each in files for batch in archive.batches(each, self.identity)]

    def bookmark(self):
        return bookmark.read_bookmark(self.root, str(self.root), None)


@pytest.fixture
def recording(tmp_path):
    yield (made := Recording(tmp_path))
    made.is_open = False


def written_bytes():
    with open("/proc/self/io", encoding="ascii") as counters:
        return int(dict(line.split(": ") for line in counters)["wchar"])


def test_small_writes_leave_few_files_and_cost_less_than_three_times_their_size(recording):
    before = written_bytes()

    recording.write(2 * PARTS_MAX)

    sizes = [each.stat().st_size for each in recording.folder.iterdir()]
    assert written_bytes() - before < 3 * sum(sizes)
    assert len(sizes) == 2
    assert recording.revisions() == list(range(2, 2 * PARTS_MAX + 2))
    assert recording.bookmark() == recording.writer.saved


def test_reader_gets_what_it_has_listed_though_the_files_were_merged(recording):
    recording.write(3)
    listed = recording.listed()

    recording.write(size=GROWING_BYTES)

    assert len(list(recording.folder.iterdir())) == 1
    assert recording.revisions(listed) == [2, 3, 4]


def test_reader_beside_the_writer_finds_all_that_was_saved(recording):
    with ThreadPoolExecutor(1) as thread:
        writing = thread.submit(recording.write, 100, GROWING_BYTES // 5)
        while not writing.done():
            saved, found = recording.writer.saved.revision, recording.revisions()
            assert found == list(range(2, max(saved, *found[-1:], 1) + 1))
        writing.result()


def test_small_files_that_a_crash_has_left_beside_the_merged_one_are_ignored(recording, tmp_path):
    recording.write(3)
    shutil.copytree(recording.folder, tmp_path / "parts")
    recording.write(size=GROWING_BYTES)

    shutil.copytree(tmp_path / "parts", recording.folder, dirs_exist_ok=True)

    assert recording.revisions() == [2, 3, 4, 5]


def test_files_after_an_old_bookmark_are_not_hidden_by_a_merged_one(recording):
    recording.write(2)
    old = recording.bookmark()
    recording.write(2)
    recording.write(size=GROWING_BYTES)

    recording.resume(old)
    recording.write()

    assert recording.revisions() == [2, 3, 4, 5, 6, 4]


def test_missing_small_file_ends_the_changes(recording):
    recording.write(3)

    sorted(recording.folder.iterdir())[1].unlink()

    assert recording.revisions() == [2]


def test_pieces_with_different_skews_share_no_file(recording):
    for skew_ms in (0, None, -5):
        recording.write(2, skew_ms=skew_ms)

    files = [(each.skew_ms, each.batches) for each in recording.listed()[1]]
    assert files == [(0, 2), (None, 2), (-5, 1), (-5, 1)]
    assert len(list(recording.folder.iterdir())) == 4


def test_end_of_an_earlier_recording_does_not_move_the_bookmark(recording, tmp_path):
    recording.write()
    other = replace(recording.start, recording=f"{RECORDING[:-1]}f")

    bookmark.write_bookmark(tmp_path, other)

    assert recording.bookmark() == other


def test_ended_recording_keeps_its_last_bookmark(recording, tmp_path):
    recording.write(2)

    bookmark.end_recording(tmp_path)
    bookmark.advance_bookmark(tmp_path, replace(recording.start, recording=f"{RECORDING[:-1]}f"))

    ended = bookmark.read_bookmark(tmp_path, str(tmp_path), None, bookmark.ENDED)
    assert ended == recording.writer.saved


def test_end_that_a_power_cut_has_emptied_begins_a_new_recording(recording, tmp_path):
    recording.write()

    (tmp_path / bookmark.END_NAME).write_bytes(b"")

    assert recording.bookmark() is None


def test_age_opens_small_and_merged_files(tmp_path):
    age = shutil.which("age") or pytest.skip("age is not installed")
    subprocess.run([f"{age}-keygen", "-pq=false", "-o", key := tmp_path / "key.txt"], check=True)
    recipient = subprocess.check_output([f"{age}-keygen", "-y", key], text=True).strip()
    recording = Recording(tmp_path, recipient, str(key))
    recording.write(2)
    recording.write(size=GROWING_BYTES)
    recording.write()
    recording.is_open = False

    files = sorted(recording.folder.iterdir())
    opened = [subprocess.check_output([age, "-d", "-i", key, each]) for each in files]

    assert [len(gzip.decompress(each)) > GROWING_BYTES for each in opened] == [True, False]
    assert recording.revisions() == [2, 3, 4, 5]


def test_bucket_that_refuses_deletions_gets_each_change_only_once_more(recording, bucket):
    bucket.s3.deny("DeleteObject")
    destination = destination_at(bucket.location)
    recording.writer = Writer(
        destination, recording.root, recording.start, 0.0, lambda _: recording.is_open
    )

    recording.write(10)

    files = (archive := Archive(destination)).changes(RECORDING)
    assert sum(each.batches for each in files) == 11
    assert recording.revisions((archive, following(current(files), 1))) == list(range(2, 12))
