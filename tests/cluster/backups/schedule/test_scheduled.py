"""Scheduled backups in a real directory: what is written, what is deleted, and what `latest` is."""

import gzip
import os
import shutil
import subprocess
from contextlib import nullcontext
from pathlib import Path

import pyrage
import pytest

from conclave.cluster.backups import catalogue
from conclave.cluster.backups.changes.bookmark import Bookmark, write_bookmark
from conclave.cluster.backups.record import read_record, writer_id
from conclave.cluster.backups.schedule.scheduled import Settings, take
from conclave.cluster.backups.snapshots.newest import NO_QUORUM, Newest
from conclave.cluster.backups.state import Wanted, build
from conclave.cluster.model.errors import BadRequest, ClusterError, Degraded, NotExact
from conclave.cluster.model.hints import command, then
from conclave.cluster.stores.contents.last_restore import note_restore
from conclave.progress import listening
from tests.support.small_disk import leave_free, run_on_small_disk
from tests.support.snapshots import snapshot_bytes


class Schedule:
    """The backups of a cluster `c`."""

    def __init__(self, data, directory):
        self.data, self.directory = data, directory
        self.encrypt_to = ""
        data.mkdir(exist_ok=True)
        (data / "cluster.json").touch()

    def take(self, keys, *, value=b"v", keep=2, doubt="", **options):
        """Back up a history that has written one key after the other."""
        member = Newest("n1", doubt, [snapshot_bytes([value] * keys, **options)])
        settings = Settings("c", self.data, str(self.directory), keep, self.encrypt_to)
        return take(lambda: nullcontext(member), settings)

    def path(self, keys, **options):
        return Path(self.take(keys, **options)["newest"]["path"])

    def rows(self):
        return catalogue.listing("c", data=self.data)["snapshots"]

    def keys(self):
        return [each["keys"] for each in self.rows()]

    def latest(self):
        return build(Wanted("latest"), "c", self.data, self.data)

    def candidates(self):
        with pytest.raises(NotExact) as refusal:
            self.latest()
        return [each["revision"] for each in refusal.value.data["candidates"]]

    def wipe(self):
        shutil.rmtree(self.data)
        self.data.mkdir()


@pytest.fixture
def schedule(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    return Schedule(tmp_path / "data", tmp_path / "my backups")


def flip_a_bit(path):
    content = bytearray(path.read_bytes())
    content[-8] ^= 1  # of the checksum; another bit may leave the content as it is
    path.write_bytes(content)


def truncate(path):
    os.truncate(path, path.stat().st_size - 9)


def test_backup_is_one_private_gzip_file(schedule):
    path = schedule.path(3, compacted=2)

    assert list(schedule.directory.iterdir()) == [path]
    assert gzip.decompress(path.read_bytes()) == snapshot_bytes([b"v"] * 3, compacted=2)
    assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    [row] = schedule.rows()
    assert (row["revision"], row["compacted"], row["file_bytes"]) == (4, 2, path.stat().st_size)


def test_only_the_newest_backups_stay(schedule):
    outcomes = [schedule.take(keys) for keys in range(5)]

    assert schedule.keys() == [3, 4]
    assert [each["deleted"] for each in outcomes] == [0, 0, 1, 1, 1]


@pytest.mark.parametrize(
    ("change", "is_new"),
    [
        ({}, False),
        ({"compacted": 4}, False),
        ({"more": {b"lease": [(b"1", b"less time left")]}}, False),
        ({"more": {b"lease": [(b"1", b""), (b"2", b"")]}}, True),
        ({"more": {b"lease": [(b"1", b"")], b"authUsers": [(b"root", b"")]}}, True),
        ({"has_auth": True}, True),
        ({"members": [b"1", b"2"]}, True),
        ({"value": b"written after a restore"}, True),
    ],
)
def test_equal_revision_gets_a_file_only_if_the_data_differs(schedule, change, is_new):
    lease = {"more": {b"lease": [(b"1", b"")]}}
    first = schedule.take(3, **lease)

    second = schedule.take(3, **lease | change)

    assert (second["is_new"], len(schedule.rows())) == (is_new, 1 + is_new)
    assert second["confirmed"] > first["confirmed"]


@pytest.mark.parametrize("harm", [Path.unlink, flip_a_bit, truncate])
def test_lost_newest_backup_is_written_again_and_pushes_none_out(schedule, harm):
    schedule.take(1)
    harm(schedule.path(2))

    assert schedule.take(2)["is_new"]

    assert [each["keys"] for each in schedule.rows() if not each["kept"]] == [1, 2]


def test_files_of_the_user_stay(schedule):
    changed, linked = schedule.path(1), schedule.path(2)
    copy, similar = linked.with_name(f"my-{linked.name}"), linked.with_name("c-000000-x.db.gz")
    linked.rename(copy)
    linked.symlink_to(copy)
    similar.write_bytes(gzip.compress(snapshot_bytes([b"v"])))
    os.mkfifo(pipe := linked.with_name("pipe.db.gz"))
    schedule.take(3)
    flip_a_bit(changed)

    for keys in range(4, 8):
        schedule.take(keys)

    assert all(each.exists() for each in (changed, linked, copy, similar, pipe))
    assert [each["kept"] for each in schedule.rows()] == [catalogue.DAMAGED, "", ""]


def test_copy_of_the_data_directory_deletes_no_backup_of_the_original(schedule, tmp_path):
    schedule.take(1)
    twin = Schedule(shutil.copytree(schedule.data, tmp_path / "twin"), schedule.directory)

    for keys in range(2, 6):
        twin.take(keys)

    assert schedule.keys() == [1, 4, 5]
    assert (schedule.candidates(), twin.latest().facts["revision"]) == ([2, 6], 6)


@pytest.mark.parametrize("other", [{"value": b"other"}, {"members": [b"9"]}])
def test_restore_or_recovery_pushes_no_backup_out(schedule, other):
    schedule.take(3)
    schedule.take(4)

    outcomes = [schedule.take(keys, **other) for keys in range(5, 10)]

    assert schedule.keys() == [3, 4, 8, 9]
    assert [each["kept"] for each in schedule.rows()][1:3] == [catalogue.EARLIER_HISTORY, ""]
    assert "the earlier backups stay" in outcomes[0]["warnings"][0]
    assert outcomes[-1]["beyond_limit"] == 2


def test_latest_after_a_wipe_is_not_the_empty_cluster(schedule):
    before = str(schedule.path(3, keep=1))
    schedule.wipe()
    assert schedule.latest().facts["path"] == before

    schedule.take(0, keep=1)

    assert schedule.latest().facts["path"] == before
    assert "before a restore, a recovery or a wipe" in schedule.latest().warnings[0]


def test_latest_after_a_wipe_is_refused_once_the_new_cluster_has_writes(schedule):
    schedule.take(3)
    schedule.wipe()
    schedule.take(1)

    assert schedule.candidates() == [4, 2]


def test_restored_cluster_names_its_parent_and_is_the_latest(schedule):
    source = schedule.path(3)
    schedule.wipe()
    schedule.take(0)
    note_restore(schedule.data, str(source))
    schedule.take(1, value=b"other")
    schedule.take(2, value=b"other")

    first, _, *later = schedule.rows()

    assert [each["parent"] for each in later] == [first["history"]] * 2
    assert schedule.latest().facts["revision"] == 3


def test_changes_of_a_cluster_whose_only_snapshot_is_gone_refuse_the_newest_state(schedule):
    schedule.take(3)
    folder = schedule.directory / "changes/c-abcdef-21000101T000000Z-000000"
    folder.mkdir(parents=True)
    (folder / f"00000001-100-105-21000101T000001.000Z-n1-s0-{'0' * 16}.gz").touch()

    assert schedule.candidates() == [4]


@pytest.mark.parametrize("harm", [flip_a_bit, truncate, lambda path: path.write_bytes(b"")])
def test_latest_is_refused_if_its_snapshot_is_damaged(schedule, harm):
    schedule.take(1)
    harm(schedule.path(2))

    assert schedule.candidates() == [2]


def test_encrypted_snapshot_with_a_damaged_header_is_not_one_of_another_key(schedule, tmp_path):
    identity = pyrage.x25519.Identity.generate()
    (key := tmp_path / "key.txt").write_text(str(identity))
    schedule.encrypt_to = str(identity.to_public())
    schedule.take(1)
    with open(schedule.path(2), "r+b") as file:
        file.seek(30)
        file.write(b"damaged")

    with pytest.raises(NotExact):
        build(Wanted("latest", identity=str(key)), "c", schedule.data, schedule.data)


def test_restore_that_the_recorder_has_not_noticed_keeps_the_earlier_changes(schedule):
    schedule.take(1)
    name = f"c-{writer_id(schedule.data, read_record(schedule.data))[:6]}-20270101T000000Z-000000"
    place = {"location": str(schedule.directory), "encrypt_to": "", "cluster_id": 1}
    write_bookmark(
        schedule.data, Bookmark(recording=name, **place, revision=2, leases=0, users=(1, False))
    )
    schedule.take(2)
    (folder := schedule.directory / "changes" / name).mkdir(parents=True)
    (changes := folder / f"00000001-3-5-20270101T000001.000Z-n1-s0-{'0' * 16}.gz").touch()

    outcomes = [schedule.take(keys, value=b"restored") for keys in (8, 9)]

    assert changes.exists()
    assert [(each["recording"], each["outdated"]) for each in outcomes] == [("", name)] * 2


def test_latest_does_not_guess_that_another_home_has_the_same_cluster(schedule, monkeypatch):
    schedule.take(3)
    schedule.wipe()
    monkeypatch.setenv("XDG_DATA_HOME", str(schedule.data.with_name("another home")))
    schedule.take(0)

    assert schedule.candidates() == [4]


def test_cluster_without_a_schedule_has_an_empty_list_and_no_latest(schedule):
    assert schedule.rows() == []
    with pytest.raises(BadRequest, match="has no scheduled backups"):
        schedule.latest()


def test_backup_without_a_quorum_is_kept_only_if_it_is_ahead(schedule):
    schedule.take(2, keep=1)

    with pytest.raises(Degraded, match="no quorum"):
        schedule.take(1, keep=1, doubt=NO_QUORUM)
    ahead = schedule.take(3, keep=1, doubt=NO_QUORUM)

    assert (schedule.keys(), ahead["confirmed"]) == ([2, 3], None)
    assert "without a quorum" in schedule.latest().warnings[0]
    assert schedule.take(3, keep=1)["newest"]["quorum"]
    assert schedule.keys() == [3]


def test_file_that_the_disk_has_changed_deletes_nothing(schedule):
    good = schedule.path(1, keep=1)

    def spoil(step):
        if step.activity == "compressing the snapshot":
            [unfinished] = schedule.directory.glob("*.conclave-part")
            unfinished.write_bytes(b"x" * 100_000)

    with listening(spoil), pytest.raises(ClusterError, match="differs from what was written"):
        schedule.take(2, keep=1)

    assert list(schedule.directory.iterdir()) == [good]


def test_unfinished_file_of_a_killed_worker_is_deleted(schedule):
    seen = set()
    with listening(lambda _: seen.update(schedule.directory.glob("*.conclave-part"))):
        schedule.take(1)
    (left := seen.pop()).write_text("half")

    schedule.take(2)

    assert not left.exists()


def test_hint_names_the_latest_backup_and_its_age(schedule):
    hint = command("snapshot.restore", "FILE", bump_revision=True).on("c")
    up = command("up", from_snapshot="FILE")
    fresh = then(command("snapshot.save", "FILE"), up)
    assert catalogue.name_backup(hint, "c", schedule.data) == hint

    schedule.take(1)

    named = str(catalogue.name_backup(hint, "c", schedule.data))
    assert named.startswith("conclave snapshot restore latest --bump-revision -c c  # the ")
    created = str(catalogue.name_backup(up, "c", schedule.data))
    assert created.startswith(f"conclave up --from-snapshot '{schedule.directory}'  # the ")
    assert named.endswith(("seconds old", "second old"))
    assert catalogue.name_backup(fresh, "c", schedule.data) == fresh


def test_directory_inside_the_data_is_refused(schedule):
    schedule.directory.symlink_to(schedule.data)

    with pytest.raises(BadRequest, match="inside the data directory"):
        schedule.take(1)


@pytest.fixture
def key(schedule):
    """Turns the encryption on."""
    made = pyrage.x25519.Identity.generate()
    schedule.encrypt_to = str(made.to_public())
    return made


def test_encrypted_backup_shows_only_its_label(schedule, key):
    path = schedule.path(2, value=b"a secret")

    opened = gzip.decompress(pyrage.decrypt(path.read_bytes(), [key]))

    assert opened == snapshot_bytes([b"a secret"] * 2)
    assert sorted(schedule.directory.iterdir()) == [path, Path(f"{path}.json")]
    assert schedule.keys() == [2]


@pytest.mark.usefixtures("key")
def test_encrypted_backups_are_compared_and_deleted_without_the_key(schedule):
    news = [schedule.take(keys)["is_new"] for keys in (1, 2, 2, 3)]
    schedule.take(6, compacted=6)
    for keys in (7, 8, 9):
        schedule.take(keys, value=b"after a restore")

    assert (news, schedule.keys()) == ([True, True, False, True], [3, 6, 8, 9])
    assert len(list(schedule.directory.iterdir())) == 8


@pytest.mark.usefixtures("key")
def test_damaged_encrypted_backup_stays_and_is_written_again(schedule):
    flip_a_bit(schedule.path(1))

    assert schedule.take(1)["is_new"]

    assert [each["kept"] for each in schedule.rows()] == [catalogue.DAMAGED, ""]


def test_unchanged_cluster_gets_an_encrypted_backup_once_that_is_wanted(schedule):
    schedule.take(1)
    schedule.encrypt_to = str(pyrage.x25519.Identity.generate().to_public())

    assert schedule.take(1)["newest"]["path"].endswith(".db.gz.age")


def fill_and_unmount(disk):
    os.environ["XDG_DATA_HOME"] = str(disk.with_name("home"))
    schedule = Schedule(disk.with_name("data"), disk / "backups")
    good = schedule.path(1, keep=1)
    leave_free(disk, 8_192)
    with pytest.raises(ClusterError, match="space"):
        schedule.take(2, keep=1)
    assert list(schedule.directory.iterdir()) == [good]

    subprocess.check_call(["umount", "--lazy", disk])

    with pytest.raises(ClusterError, match="no longer mounted"):
        schedule.take(2)
    assert list(disk.iterdir()) == []


@pytest.mark.slow
def test_full_or_unmounted_disk_fails_and_changes_nothing(tmp_path):
    (tmp_path / "disk").mkdir()
    run_on_small_disk(fill_and_unmount, tmp_path / "disk")
