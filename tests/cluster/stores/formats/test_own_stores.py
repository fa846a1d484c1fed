"""The stores that a restore creates have equal data, and share nothing else."""

from conclave.cluster.settings.config import Identity
from conclave.cluster.stores.formats.own import OwnStores
from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot
from tests.node.storage.test_snapshot_file import version


def test_each_member_gets_its_own_intact_store(tmp_path, tmp_path_factory):
    file, identity = tmp_path / "saved.db", Identity.draw(("n1", "n2", "n3"))
    write_snapshot(file, [(b"key", [version(2, b"a"), version(3, b"b")])])
    stores = OwnStores()

    stores.create(
        SnapshotFile.at(file), tmp_path, identity, learners=(), bump_to=0, may_keep_ids=True
    )

    found = [
        stores.read(tmp_path / name / "db", tmp_path_factory.mktemp("scratch"))
        for name in identity.names
    ]
    assert {(each.condition, each.revision, each.digest) for each in found} == {
        ("intact", 3, found[0].digest)
    }
    assert [each.member_id for each in found] == [member for _, member in identity.members]
    assert len({each.uuid for each in found}) == 3
    assert {path.stat().st_nlink for path in tmp_path.glob("n*/db/*")} == {1}
