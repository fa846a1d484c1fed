"""A torn end of etcd's write-ahead log loses only the torn entry."""

import pytest

from conclave.cluster.engine.etcd_log import append_entries, log_files, read_log
from conclave.node.storage.snapshot_file import write_snapshot
from tests.store.test_repair import TEARS
from tests.support.etcdutl import etcdutl


@pytest.fixture(scope="module")
def logged(tmp_path_factory):
    """The content of a log, and the offset of its last entry."""
    folder = tmp_path_factory.mktemp("log")
    write_snapshot(folder / "saved.db", [(b"key", ()), (b"meta", ())])
    etcdutl("snapshot", "restore", str(folder / "saved.db"), f"--data-dir={folder / 'db'}")
    (file,) = log_files(folder / "db")
    contents = []
    for data in (b"acknowledged", b"torn" * 1_500):
        append_entries(folder / "db", [data])
        with open(file, "rb") as log:
            contents.append(log.read(8192).rstrip(b"\0"))
    file.unlink()  # it has 64 MB
    return contents[1], len(contents[0]) + -len(contents[0]) % 8


@pytest.mark.parametrize("tear", TEARS)
def test_torn_entry_keeps_the_earlier_ones(logged, tmp_path, tear):
    content, start = logged
    file = tmp_path / "member/wal/0.wal"
    file.parent.mkdir(parents=True)

    for at in (*range(start, start + 40), *range(start + 40, len(content), 97)):
        file.write_bytes(TEARS[tear](content, at))
        assert read_log(tmp_path, 1, 1).entries == [b"acknowledged"], at
