"""A save leaves a whole file, and loses no backup that it does not supersede."""

import gzip
import os
import zlib
from pathlib import Path

import pytest

from conclave.cluster.backups.snapshots.files import save, write
from conclave.cluster.backups.snapshots.newest import Newest
from conclave.cluster.model.errors import ClusterError
from conclave.node.storage.snapshot_copy import COPYING
from conclave.node.storage.snapshot_file import write_snapshot
from conclave.progress import listening
from tests.support.snapshots import snapshot_bytes

WRITES = [b"value %d" % number for number in range(400)]


def test_damaged_snapshot_does_not_replace_a_good_one(tmp_path: Path) -> None:
    file = tmp_path / "saved.db"
    file.write_text("the one before")

    with pytest.raises(ClusterError, match="received snapshot is corrupt"):
        write([b"x" * 4096, bytes(32)], file)

    assert file.read_text() == "the one before"
    assert list(tmp_path.iterdir()) == [file]


def test_compressed_save_has_the_snapshot_and_keeps_a_newer_one(tmp_path: Path) -> None:
    file, newer, older = tmp_path / "saved.gz", snapshot_bytes(WRITES), snapshot_bytes(WRITES[:9])
    write([newer], file, compress=True)

    write([older], file, compress=True)

    contents = [gzip.decompress(each.read_bytes()) for each in sorted(tmp_path.iterdir())]
    assert contents == [older, newer]


@pytest.mark.parametrize(
    ("name", "compress", "warns"),
    [("a.gz", False, True), ("a.gz", True, False), ("a", False, False)],
)
def test_save_warns_if_only_the_name_is_compressed(
    tmp_path: Path, name: str, compress: bool, warns: bool
) -> None:
    member = Newest("n1", "", [snapshot_bytes(WRITES[:1])])

    saved = save(member, str(tmp_path / name), compress=compress)

    assert ["not compressed" in each for each in saved["warnings"]] == [True] * warns


def test_device_or_pipe_is_not_replaced(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)

    with pytest.raises(ClusterError, match="not a regular file"):
        write([b"content"], pipe)

    assert pipe.is_fifo()


def test_overlapping_saves_leave_one_whole_snapshot(tmp_path: Path) -> None:
    file, contents = tmp_path / "saved.db", []
    for size in (10_000, 90_000):
        write_snapshot(file, [(b"key", ()), (b"meta", [(b"filler", os.urandom(size))])])
        contents.append(file.read_bytes())
    (tmp_path / "saved.db.killed.conclave-part").write_text("of a killed save")

    def slow():
        yield contents[0][:12_000]
        write([contents[1]], file)
        yield contents[0][12_000:]
        assert file.read_bytes() == contents[1]

    write(slow(), file)

    assert (file.read_bytes(), list(tmp_path.iterdir())) == (contents[0], [file])


@pytest.mark.parametrize(
    "new",
    [
        pytest.param({}, id="unchanged"),
        pytest.param({"values": [*WRITES, *WRITES]}, id="later writes"),
        pytest.param({"values": [*WRITES, b"x"], "compacted": 402}, id="compacted"),
        pytest.param({"values": [*WRITES, (b"k401", b"x")], "compacted": 402}, id="overwritten"),
        pytest.param({"members": [b"2"], "removed": [b"1"]}, id="replaced members"),
    ],
)
def test_snapshot_replaces_an_earlier_one_of_its_history(tmp_path, new):
    file = tmp_path / "saved.db"
    file.write_bytes(snapshot_bytes(WRITES))

    _, warnings = write([snapshot_bytes(**{"values": WRITES, **new})], file)

    assert (warnings, list(tmp_path.iterdir())) == ([], [file])


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize(
    ("new", "reason"),
    [
        ({"values": []}, "had the higher revision 401"),
        ({"values": [*WRITES, b"x"], "members": [b"2"]}, "is of another cluster"),
        ({"values": [*WRITES[:200], *WRITES]}, "has writes that the cluster does not have"),
        ({"values": [*WRITES[:-1], b"x", b"y"], "compacted": 402}, "has writes that"),
        ({"values": [*WRITES[:-1], (b"k", b"x"), (b"k", b"y")], "compacted": 402}, "has writes"),
        ({"values": WRITES, "has_auth": False}, "has writes that the cluster does not have"),
    ],
)
def test_backup_with_other_data_is_kept_beside_the_new_one(tmp_path, new, reason, pack):
    file, old = tmp_path / "saved.db", pack(snapshot_bytes(WRITES, has_auth=True))
    file.write_bytes(old)
    content = snapshot_bytes(**{"has_auth": True, **new})

    _, (warning,) = write([content], file)

    assert reason in warning
    assert (file.read_bytes(), (tmp_path / "saved.db.revision-401").read_bytes()) == (content, old)


def test_backup_that_arrives_during_the_comparison_is_kept(tmp_path):
    file, late = tmp_path / "saved.db", tmp_path / "late.db"
    file.write_bytes(gzip.compress(snapshot_bytes([b"v"])))
    late.write_bytes(other := snapshot_bytes([b"other"], members=[b"2"]))

    def replace_once(step):
        if step.activity == COPYING and late.exists():
            os.replace(late, file)

    with listening(replace_once):
        write([snapshot_bytes([b"v", b"w"])], file)

    assert (tmp_path / "saved.db.revision-2").read_bytes() == other


def test_backup_of_an_empty_cluster_is_replaced(tmp_path):
    for values in ([], [b"v"]):
        assert write([snapshot_bytes(values)], tmp_path / "saved.db")[1] == []


def test_kept_backups_do_not_replace_each_other(tmp_path):
    contents = [snapshot_bytes([b"v"], members=[member]) for member in (b"1", b"2", b"3")]

    for content in contents:
        write([content], tmp_path / "saved.db")

    assert {path.read_bytes() for path in tmp_path.iterdir()} == {*contents}


def test_backup_that_cannot_be_compared_is_kept(tmp_path):
    file = tmp_path / "saved.db"
    file.write_bytes(packed := zlib.compress(snapshot_bytes([b"v"])))

    write([snapshot_bytes([])], file)

    assert (tmp_path / "saved.db.previous").read_bytes() == packed
