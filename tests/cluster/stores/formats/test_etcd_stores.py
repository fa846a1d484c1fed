"""The data directory of a real etcd is read as far as it is intact."""

import os
import shutil

import pytest

from conclave.cluster.engine.etcd_log import log_files
from conclave.cluster.stores.formats.etcd import DATABASE, EtcdStores
from conclave.node.storage.snapshot_file import SnapshotFile
from tests.support.live_cluster import running_cluster
from tests.support.recovery import put

pytestmark = pytest.mark.e2e
STORES = EtcdStores("", {})


@pytest.fixture(scope="module")
def behind(clusters, tmp_path_factory):
    """A directory whose database has one key, and whose log has two more."""
    with running_cluster(tmp_path_factory.mktemp("etcd"), "stores", 1, "--engine=etcd") as cluster:
        directory = cluster.data / "n1/db"
        put(cluster, "first")
        cluster.down()
        early = (directory / DATABASE).read_bytes()
        cluster.up()
        put(cluster, "second", "third" * 400)
        cluster.down()
        (directory / DATABASE).write_bytes(early)
        yield directory


def in_log(change):
    def damage(directory):
        (file,) = log_files(directory)
        file.write_bytes(change(file.read_bytes()[: 1 << 20]))

    return damage


@pytest.mark.parametrize(
    ("damage", "condition", "keys"),
    [
        (in_log(bytes), "intact", 3),
        (in_log(lambda log: log[: log.index(b"third")] + bytes(8192)), "intact", 2),
        (in_log(lambda log: log.replace(b"third", b"thirx", 1)), "unverified", 2),
        (lambda directory: shutil.rmtree(directory / "member/wal"), "unverified", 1),
        (lambda directory: (directory / DATABASE).unlink(), "unverified", 3),
        (lambda directory: os.truncate(directory / DATABASE, 9_000), "unverified", 3),
    ],
    ids=["whole", "torn", "flipped", "no-log", "no-database", "cut-database"],
)
def test_export_has_each_readable_entry(behind, tmp_path_factory, damage, condition, keys):
    folder = tmp_path_factory.mktemp("store")
    directory = shutil.copytree(behind, folder / "copy")
    damage(directory)

    found = STORES.read(directory, folder)
    STORES.export(directory, folder, folder / "saved.db")

    summary = SnapshotFile.at(folder / "saved.db").summary()
    shutil.rmtree(folder)  # each log has 64 MB
    assert (found.condition, summary.keys, summary.revision) == (condition, keys, keys + 1)
