"""New stores get the same data from a survivor's records as from its snapshot."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

import pytest

from conclave.cluster.settings.config import Identity
from conclave.cluster.stores.formats.own import Inconsistent, OwnStores, create_from_store
from conclave.node.errors import ConfigError
from conclave.node.machine import record as layout
from conclave.node.machine.compaction import Compaction
from conclave.node.machine.envelope import RequestKind, pack
from conclave.node.machine.keyspace import Keyspace
from conclave.node.machine.record import (
    COMPACT_PROGRESS,
    DOWNGRADE_TARGET,
    FORMER_INLINE_BYTES_MAX,
    INLINE_BYTES_MAX,
    REMOVED,
    REVISION,
    number,
    position,
)
from conclave.node.metrics.counters import OperationCounters
from conclave.node.proto import rpc
from conclave.node.raft.message import ConfState, EntryKind
from conclave.node.storage.disk import encode_conf
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.store.boot import open_store
from conclave.store.config import OFFLINE
from conclave.store.directory import DataDirectory
from conclave.store.errors import Damaged, StoreError
from conclave.store.leveldb import LevelDBEngine
from conclave.store.log import Batch, DurableLog, HardState, LogEntry, Position
from conclave.store.overlay import StateView
from conclave.store.record import state_prefix
from tests.node.storage.test_snapshot_file import version

OLD, BUMP_TO = Identity.draw(("n1", "n2", "n3")), 1_000
OWN_ID = OLD.member_id("n1")
LOG = [
    (RequestKind.MEMBER_PUBLISH, rpc.Member(ID=OWN_ID, name="n1")),
    (RequestKind.LEASE_GRANT, rpc.LeaseGrantRequest(ID=-7, TTL=60)),
    (RequestKind.PUT, rpc.PutRequest(key=b"leased", lease=-7)),
    (RequestKind.PUT, rpc.PutRequest(key=b"medium", value=bytes(INLINE_BYTES_MAX + 1))),
    (RequestKind.PUT, rpc.PutRequest(key=b"large", value=bytes(FORMER_INLINE_BYTES_MAX + 1))),
    *((RequestKind.PUT, rpc.PutRequest(key=b"often", value=b"%d" % n)) for n in range(70)),
    (RequestKind.PUT, rpc.PutRequest(key=b"deleted")),
    (RequestKind.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"deleted")),
    (RequestKind.COMPACT, rpc.CompactionRequest(revision=20)),
    (RequestKind.ALARM, rpc.AlarmRequest(action="ACTIVATE", memberID=OWN_ID, alarm="NOSPACE")),
]


@pytest.fixture
def scratch(tmp_path):
    return lambda: Path(mkdtemp(dir=tmp_path))


def survivor(folder, records=(), log=LOG):
    """A member that has voted, and has not learned of the commit of any entry in its log."""
    store = open_store(
        DataDirectory(folder / "db"),
        *(OLD.cluster_id, OWN_ID, OFFLINE),
        first_conf=encode_conf(ConfState(tuple(member for _, member in OLD.members), ())),
        first_position=Position(1, 1),
        first_state=lambda _: [[(DOWNGRADE_TARGET, b"3.5"), (REMOVED + number(9), b""), *records]],
    )
    entries = [
        LogEntry(5, index, EntryKind.NORMAL, pack(kind, 1, index, request.SerializeToString()))
        for index, (kind, request) in enumerate(log, 2)
    ]
    with closing(store):
        store.writer.submit(Batch(entries, HardState(5, OWN_ID, 1)))
    LevelDBEngine(folder / "db", OFFLINE).close()  # LevelDB writes a table
    return folder / "db"


def copy(database, scratch, surveyed=None):
    folder, surveyed = scratch(), surveyed or OwnStores().read(database, scratch())
    made = create_from_store(
        database, surveyed, scratch(), folder, OLD, learners=["n3"], bump_to=BUMP_TO
    )
    return folder, *made


def compact(view, records_max):
    view.stage(Compaction(Keyspace(view), OperationCounters()).slice(records_max))


def records_of(database, *, compacted):
    with closing(LevelDBEngine(database, OFFLINE)) as engine:
        view = StateView(engine, 1)
        if compacted:
            compact(view, 1_000)
        return dict(view.scan(b"\0", b"\xff"))


def convert(database, scratch):
    folder, file = scratch(), scratch() / "exported.db"
    OwnStores().export(database, scratch(), file)
    snapshot = SnapshotFile.at(file)
    OwnStores().create(snapshot, folder, OLD, learners=(), bump_to=BUMP_TO, may_keep_ids=False)
    return folder, snapshot.summary()


def test_copy_has_the_records_and_the_summary_of_a_conversion(scratch):
    database = survivor(scratch())

    copied, _, summary = copy(database, scratch)

    converted, expected = convert(database, scratch)
    assert (summary, summary.keys) == (expected, 4)
    for name in OLD.names:
        assert records_of(copied / name / "db", compacted=False) == records_of(
            converted / name / "db", compacted=False
        )


def test_unfinished_compaction_continues_in_the_copy(scratch):
    database = copy(survivor(scratch()), scratch)[0] / "n1/db"
    with closing(LevelDBEngine(database, OFFLINE)) as engine:
        compact(view := StateView(engine, 1), 30)
        engine.write(view.seal(2))
    surveyed, copied = OwnStores().read(database, scratch()), scratch()

    create_from_store(database, surveyed, scratch(), copied, OLD, learners=(), bump_to=2 * BUMP_TO)

    records = records_of(copied / "n1/db", compacted=True)
    assert sum(key.startswith(REVISION) for key in records) == 4
    assert records[COMPACT_PROGRESS].startswith(number(2 * BUMP_TO))


def test_members_are_new_and_share_nothing(scratch):
    folder, identity, _ = copy(survivor(scratch()), scratch)

    found = [OwnStores().read(folder / name / "db", scratch()) for name in identity.names]
    assert {(each.condition, each.revision, each.cluster_id) for each in found} == {
        ("intact", BUMP_TO, identity.cluster_id)
    }
    assert [each.member_id for each in found] == [member for _, member in identity.members]
    assert not {*identity.members} & {*OLD.members}
    assert {each.learners for each in found} == {frozenset({identity.member_id("n3")})}
    assert len({each.uuid for each in found}) == 3
    assert {path.stat().st_nlink for path in folder.glob("n*/db/*")} == {1}
    with closing(LevelDBEngine(folder / "n1/db", OFFLINE)) as engine:
        image = DurableLog(engine).load(0)
    assert (image.hard_state, image.last) == (HardState(1, 0, 1), Position(1, 1))


def test_table_that_was_damaged_after_the_survey_is_refused(scratch):
    many = [(b"k" + number(n), b"precious" if n == 500 else b"other") for n in range(1_000)]
    database = survivor(scratch(), many)
    surveyed = OwnStores().read(database, scratch())
    for table in database.glob("*.ldb"):
        table.write_bytes(table.read_bytes().replace(b"precious", b"precioux"))

    with pytest.raises(StoreError, match="checksum"):
        copy(database, scratch, surveyed)


def test_log_that_has_changed_after_the_survey_is_refused(scratch):
    database = survivor(scratch())
    surveyed = OwnStores().read(database, scratch())

    with pytest.raises(Damaged, match="has changed"):
        copy(database, scratch, replace(surveyed, index=surveyed.index + 1))


@pytest.mark.parametrize(
    ("stored", "reason"), [(b"\xff", "failed to decode"), (version(9, b"a")[1], "mod_revision 9")]
)
def test_version_that_a_restore_refuses_is_not_copied(scratch, stored, reason):
    first, _, _ = copy(survivor(scratch()), scratch)
    key = state_prefix(1) + REVISION + position(2, 0)
    with closing(LevelDBEngine(first / "n1/db", OFFLINE)) as engine:
        record = engine.get(key)
        engine.write([(key, record[: record[0]] + bytes((0x12, len(stored))) + stored)])

    with pytest.raises(ConfigError, match=reason):
        copy(first / "n1/db", scratch)


@pytest.mark.parametrize(
    "change",
    [
        lambda records: {b"coften": records[b"coften"][:-1] + b"?"},
        lambda records: {b"clarge": records[b"clarge"][:-9] + b"?" + bytes(8)},
        lambda records: {b"coften": None},
        lambda records: {b"coften": None, b"coffen": records[b"coften"]},
        lambda records: {b"k" + number(-7) + b"leased": None},
        lambda records: {b"k" + number(-7) + b"often": b""},
    ],
    ids=["value", "version", "lost", "renamed", "lost by its lease", "taken by a lease"],
)
def test_current_key_that_differs_from_its_history_is_noticed(scratch, change):
    database = copy(survivor(scratch()), scratch)[0] / "n1/db"
    changed = change(records_of(database, compacted=False))
    with closing(LevelDBEngine(database, OFFLINE)) as engine:
        engine.write((state_prefix(1) + key, record) for key, record in changed.items())

    with pytest.raises(Inconsistent):
        copy(database, scratch)


def test_stores_of_different_versions_have_the_same_digest(scratch, monkeypatch):
    database = survivor(scratch())
    digest = OwnStores().read(database, scratch()).digest

    monkeypatch.setattr(layout, "INLINE_BYTES_MAX", FORMER_INLINE_BYTES_MAX)

    assert OwnStores().read(database, scratch()).digest == digest
