"""The snapshot of a member that does not run, as etcd's tools read it."""

import json
from contextlib import closing

import pytest

from conclave.node.raft.message import ConfState
from conclave.node.release import SNAPSHOT_VERSION
from conclave.node.storage.disk import encode_conf
from conclave.node.storage.restore import first_state
from conclave.node.storage.salvage import Salvaged
from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot
from conclave.store.boot import open_store
from conclave.store.config import OFFLINE
from conclave.store.directory import DataDirectory
from tests.node.storage.test_snapshot_file import version
from tests.support.etcdutl import etcdutl


@pytest.mark.parametrize(
    ("keys", "bump_to", "revision"), [(0, 0, 1), (1, 0, 2), (0, 900, 900), (1, 900, 900)]
)
def test_snapshot_has_the_revision_and_the_storage_version(tmp_path, keys, bump_to, revision):
    seed, saved = tmp_path / "seed.db", tmp_path / "saved.db"
    write_snapshot(seed, [(b"key", [version(2, b"a")][:keys])])
    store = open_store(
        DataDirectory(tmp_path / "db"),
        1,
        1,
        OFFLINE,
        first_conf=encode_conf(ConfState((1,), ())),
        first_state=lambda state: first_state(SnapshotFile.at(seed), state, bump_to),
    )

    with closing(store):
        Salvaged(store.engine).export(saved)

    snapshot = SnapshotFile.at(saved)
    assert json.loads(etcdutl("snapshot", "status", str(saved), "-w=json"))["revision"] == revision
    assert (snapshot.summary().revision, snapshot.summary().keys) == (revision, keys)
    assert dict(snapshot.items(b"meta"))[b"storageVersion"].decode() == SNAPSHOT_VERSION
