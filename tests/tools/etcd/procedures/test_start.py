"""A start converts a restored directory or forces a new cluster, also after an interruption."""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import read
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.url import read_members
from conclave.node.machine.record import CURRENT
from conclave.node.storage.salvage import Salvaged
from conclave.node.storage.snapshot_file import write_snapshot
from conclave.store import directory as store_directory
from conclave.store.boot import open_store
from conclave.store.config import OFFLINE
from conclave.store.overlay import StateView
from conclave.tools.etcd.data_directory import DataDirectory
from conclave.tools.etcd.identity import new_cluster
from conclave.tools.etcd.journal import Journal
from conclave.tools.etcd.procedures.etcd_data import EtcdData
from conclave.tools.etcd.procedures.start import run_procedures
from conclave.tools.etcd.settings import build_settings
from tests.node.storage.test_snapshot_file import version
from tests.support.etcdutl import etcdutl
from tests.support.small_disk import leave_free, run_on_small_disk

THREE = ",".join(f"m{n}=http://127.0.0.1:{n}" for n in (1, 2, 3))
FORCE = "--force-new-cluster"


def restore(directory: Path, *flags: str, last: bytes = b"b") -> Path:
    """The directory of member m2, with the keys a and b."""
    saved = directory.with_suffix(".db")
    write_snapshot(saved, [(b"key", [version(2, b"a"), version(3, last)]), (b"meta", ())])
    member = ["--name=m2", "--initial-advertise-peer-urls=http://127.0.0.1:2"]
    member += [f"--initial-cluster={THREE}", f"--data-dir={directory}"]
    etcdutl("snapshot", "restore", str(saved), *member, *flags)
    for log in directory.parent.rglob("*.wal"):
        os.truncate(log, 8_192)  # the rest is zeros
    return directory


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return restore(tmp_path_factory.mktemp("restored") / "m2")


@pytest.fixture
def restored(original: Path, tmp_path: Path) -> DataDirectory:
    return DataDirectory(Path(shutil.copytree(original, tmp_path / "m2")))


def start(data_dir: DataDirectory, *flags: str) -> None:
    settings = build_settings(read([f"--data-dir={data_dir.directory}", *flags], {}, FLAGS))
    run_procedures(data_dir, settings, Journal([], "info", "json"))


def stored(data_dir: DataDirectory) -> tuple[int, list[bytes], int]:
    """The revision, the keys and the number of voters."""
    record = data_dir.load()
    assert record is not None
    ids = record.identity.cluster_id, record.identity.member_id
    files = store_directory.DataDirectory(data_dir.database)
    with closing(open_store(files, *ids, OFFLINE)) as store:
        found, view = Salvaged(store.engine), StateView(store.engine, store.image.generation)
        keys = [key[1:] for key, _ in view.scan(CURRENT, CURRENT + b"\xff")]
        assert found.conf.voters == tuple(each.id for each in record.identity.members)
        return found.machine.revision, keys, len(found.conf.voters)


def files(directory: Path) -> dict[Path, bytes | None]:
    return {
        path.relative_to(directory): path.read_bytes() if path.is_file() else None
        for path in directory.rglob("*")
    }


def set_aside(data_dir: DataDirectory, operation: str = "") -> list[Path]:
    return sorted(data_dir.member.glob(f"removed/{operation}*"))


@contextmanager
def copies_at_each_step(directory: Path) -> Iterator[list[DataDirectory]]:
    """Copy a directory as a kill would leave it, before each call that changes its names."""
    copies: list[DataDirectory] = []
    copying = False

    def after_copy(call: Callable[..., None]) -> Callable[..., None]:
        def step(*arguments: Any, **options: Any) -> None:
            nonlocal copying
            if not copying:
                copying, copy = True, directory.with_name(f"step{len(copies)}")
                copies.append(DataDirectory(Path(shutil.copytree(directory, copy))))
                copying = False
            call(*arguments, **options)

        return step

    with pytest.MonkeyPatch.context() as patch:
        for name in ("rename", "replace", "mkdir", "rmdir"):
            patch.setattr(os, name, after_copy(getattr(os, name)))
        yield copies


def test_identity_comes_from_the_directory(restored: DataDirectory) -> None:
    members = read_members(THREE)

    start(restored, "--name=other", "--initial-cluster-token=other")

    record = restored.load()
    assert record is not None
    expected = new_cluster(members, "etcd-cluster", "m2", members["m2"])
    assert replace(record.identity, origin=0) == expected
    assert record.served
    assert stored(restored) == (3, [b"a", b"b"], 3)


def test_origin_depends_on_the_snapshot_alone(restored: DataDirectory, tmp_path: Path) -> None:
    m3 = "--name=m3", "--initial-advertise-peer-urls=http://127.0.0.1:3"
    same = DataDirectory(restore(tmp_path / "same", *m3))
    other = DataDirectory(restore(tmp_path / "other", *m3, last=b"c"))
    origins = []

    for data_dir in (restored, same, other):
        start(data_dir)
        record = data_dir.load()
        assert record is not None
        origins.append(record.identity.origin)

    assert origins[0] == origins[1] != origins[2]


def test_conversion_completes_after_each_step(restored: DataDirectory, original: Path) -> None:
    with copies_at_each_step(restored.directory) as copies:
        start(restored)

    assert sum((each.member / "staged").exists() for each in copies) > 5
    for data_dir in (*copies, restored):
        start(data_dir)
        [place] = set_aside(data_dir)
        assert stored(data_dir) == (3, [b"a", b"b"], 3)
        assert files(place) == files(original)
        assert (data_dir.member / "snap").is_file()
        assert not data_dir.is_of_etcd
        assert not data_dir.is_being_replaced


@pytest.mark.long
def test_forced_new_cluster_completes_after_each_step(restored: DataDirectory) -> None:
    start(restored)
    with copies_at_each_step(restored.directory) as copies:
        start(restored, FORCE)

    assert sum((each.member / "staged").exists() for each in copies) > 5
    for data_dir in (*copies, restored):
        start(data_dir, FORCE)
        [place] = set_aside(data_dir, "force-new-cluster")
        assert stored(data_dir) == (3, [b"a", b"b"], 1)
        assert stored(DataDirectory(place)) == (3, [b"a", b"b"], 3)


def test_forced_new_cluster_is_not_repeated(restored: DataDirectory) -> None:
    start(restored, FORCE)
    start(restored, FORCE)

    assert len(set_aside(restored, "force-new-cluster")) == 1
    assert stored(restored) == (3, [b"a", b"b"], 1)


def test_forced_new_cluster_has_no_effect_without_data(tmp_path: Path) -> None:
    data_dir = DataDirectory(tmp_path)

    start(data_dir, FORCE)

    assert [path.name for path in data_dir.member.iterdir()] == ["conclave.lock"]


def test_log_in_another_directory_is_read_and_stays(tmp_path: Path) -> None:
    flag = f"--wal-dir={tmp_path / 'wal'}"
    data_dir = DataDirectory(restore(tmp_path / "m2", flag))
    before = files(tmp_path / "wal")

    with pytest.raises(Refused, match="there is no WAL") as refusal:
        start(data_dir)
    start(data_dir, flag)
    start(data_dir, flag, FORCE)

    assert "--wal-dir" in refusal.value.hint
    assert stored(data_dir) == (3, [b"a", b"b"], 1)
    assert files(tmp_path / "wal") == before


def test_directory_that_etcd_has_open_is_refused(restored: DataDirectory, original: Path) -> None:
    with open(EtcdData(restored.directory).database, "rb") as database:
        fcntl.flock(database, fcntl.LOCK_EX)

        with pytest.raises(Refused, match="etcd is running on it"):
            start(restored)

    assert files(restored.directory) == files(original)


@pytest.mark.parametrize("size", [0, 9_000])
def test_damaged_database_is_refused_and_stays(restored: DataDirectory, size: int) -> None:
    os.truncate(EtcdData(restored.directory).database, size)

    with pytest.raises(Refused, match="is damaged"):
        start(restored)

    assert restored.is_of_etcd
    assert restored.load() is None


def convert_on_a_full_disk(disk: Path) -> None:
    data_dir = DataDirectory(restore(disk / "m2"))
    leave_free(disk, 1 << 20)

    with pytest.raises(Refused, match="not enough space for the conversion"):
        start(data_dir)
    (disk / "other-files").unlink()
    start(data_dir)

    assert stored(data_dir) == (3, [b"a", b"b"], 3)


@pytest.mark.long
def test_conversion_checks_the_disk_space_first(tmp_path: Path) -> None:
    run_on_small_disk(convert_on_a_full_disk, tmp_path)
