"""A snapshot and recorded changes give the state of any revision, as a model of etcd has it."""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from conclave.cluster.backups.changes import layout
from conclave.cluster.backups.changes.layout import Batch
from conclave.cluster.backups.changes.replay import (
    ADDED_BYTES_MIN,
    PLACE,
    USERS_UNKNOWN,
    Replay,
    Until,
)
from conclave.cluster.backups.lineage import compacted
from conclave.node.machine.versions import ending_at
from conclave.node.proto import kv, rpc
from conclave.node.storage.restore import summary_if_restorable
from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot

DELETE = None
WRITE = st.none() | st.tuples(st.binary(max_size=3), st.sampled_from([0, 0, 7, -8]))
TRANSACTIONS = st.lists(
    st.dictionaries(st.sampled_from([b"a", b"b", b"c", b"\xff"]), WRITE, min_size=1), max_size=12
)


class History:
    """Transactions from revision 2 on. Each maps keys to a value and a lease, or to `DELETE`.
    Revision N is recorded at the time 1000 N."""

    def __init__(self, transactions):
        self.events, self.states, keys = {}, {1: {}}, {}
        for writes in transactions:
            revision, events = len(self.states) + 1, []
            for key, write in writes.items():
                if write is not DELETE:
                    old = keys.get(key, kv.KeyValue(create_revision=revision))
                    keys[key] = new = kv.KeyValue(key=key, value=write[0], lease=write[1])
                    new.create_revision, new.version = old.create_revision, old.version + 1
                    new.mod_revision = revision
                    events.append(kv.Event(kv=new))
                elif keys.pop(key, None):
                    events.append(kv.Event(type=1, kv=kv.KeyValue(key=key, mod_revision=revision)))
            if events:
                self.events[revision], self.states[revision] = events, dict(keys)
        self.revision = len(self.states)

    def versions(self, last):
        for revision in range(2, last + 1):
            for sub, event in enumerate(self.events[revision]):
                stored = kv.KeyValue(key=event.kv.key) if event.type else event.kv
                yield (
                    PLACE.pack(revision, b"_", sub) + b"t" * event.type,
                    stored.SerializeToString(),
                )

    def snapshot(self, path, revision, **buckets):
        more = [(name.encode(), items) for name, items in buckets.items()]
        write_snapshot(path, [(b"key", ending_at(self.versions(revision), 0)), *more])
        return SnapshotFile.at(path)

    def batch(self, first, last, **fields):
        revisions = range(first, min(last, self.revision) + 1)
        events = rpc.WatchResponse(events=[e for n in revisions for e in self.events[n]])
        marks = [(1000 * n, n) for n in revisions]
        return Batch(time_ms=marks[-1][0], events=events.SerializeToString(), marks=marks, **fields)

    def batches(self, size, first=2):
        return [self.batch(n, n + size - 1) for n in range(first, self.revision + 1, size)]


def puts(count, value=b"v"):
    return History({b"k": (value, 0)} for _ in range(count))


def leases_in(snapshot):
    """Their TTLs, which are field 2."""
    items = snapshot.database.items(b"lease")
    decode = rpc.LeaseGrantResponse.FromString
    return {int.from_bytes(key, "big", signed=True): decode(stored).ID for key, stored in items}


@settings(
    max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None
)
@given(TRANSACTIONS, st.integers(1, 4), st.data())
def test_any_revision_has_the_versions_of_the_history(tmp_path, transactions, size, data):
    history = History(transactions)
    first, wanted = (data.draw(st.integers(1, history.revision)) for _ in range(2))
    replay = Replay(history.snapshot(tmp_path / "db", first), history.batches(size), Until(wanted))

    state = replay.write(tmp_path)

    assert (replay.revision, replay.mismatch) == (wanted, "")
    assert list(state.versions()) == list(ending_at(history.versions(wanted), 0))
    summary = summary_if_restorable(state)
    assert (summary.revision, summary.keys) == (wanted, len(history.states[wanted]))
    if wanted != first:
        assert set(leases_in(state)) == {e.lease for e in history.states[wanted].values()} - {0}


def test_lease_has_its_ttl_from_a_later_batch(tmp_path):
    history = History([{b"a": (b"", 7), b"b": (b"", 8)}, {b"a": DELETE, b"b": DELETE}])
    first, second = history.batch(2, 2, granted={9: 30}), history.batch(3, 3, granted={7: 5})
    batches = [first, second, Batch(time_ms=4000, granted={8: 3600}, revoked=[7, 8])]
    replay = Replay(history.snapshot(tmp_path / "db", 1), batches, Until(2))

    assert leases_in(replay.write(tmp_path)) == {7: 5, 8: 3600, 9: 30}
    assert replay.doubt is None


def test_lease_without_a_ttl_is_a_doubt_with_an_earlier_revision_that_has_none(tmp_path):
    writes = [{b"x": (b"", 0)}, {b"a": (b"", 7)}, {b"b": (b"", 8)}, {b"a": DELETE}, {b"b": DELETE}]
    history = History(writes)

    def doubt_at(revision):
        replay = Replay(history.snapshot(tmp_path / "db", 1), history.batches(2), Until(revision))
        replay.write(tmp_path)
        return replay.doubt and replay.doubt.revision

    assert [doubt_at(each) for each in range(2, 7)] == [None, 2, 2, 2, None]


@pytest.mark.parametrize(("since_ms", "reason"), [(500, None), (8000, USERS_UNKNOWN)])
def test_users_that_were_noticed_late_are_a_doubt_for_earlier_times(tmp_path, since_ms, reason):
    users = {b"auth": [(b"authRevision", (2).to_bytes(8, "big"))]}
    batches = [puts(1).batch(2, 2), Batch(time_ms=10_000, since_ms=since_ms, users=users)]
    replay = Replay(puts(1).snapshot(tmp_path / "db", 1), batches, Until(2, time_s=6))

    assert not list(replay.write(tmp_path).database.items(b"auth"))
    assert (replay.doubt and replay.doubt.reason) == reason


def test_users_are_those_of_the_moment_and_never_older_than_the_snapshots(tmp_path):
    def users(revision, name):
        auth = [(b"authRevision", revision.to_bytes(8, "big"))]
        return {b"auth": auth, b"authUsers": [(name, b"")]}

    history = puts(3)
    batches = [history.batch(n, n, users=users(n, b"user%d" % n)) for n in (2, 3, 4)]

    def users_at(revision, base_users):
        buckets = {name.decode(): items for name, items in base_users.items()}
        base = history.snapshot(tmp_path / "db", 2, **buckets)
        state = Replay(base, batches, Until(revision)).write(tmp_path)
        return [name for name, _ in state.database.items(b"authUsers")]

    assert users_at(3, users(2, b"first")) == [b"user3"]
    assert users_at(3, users(4, b"newer")) == [b"newer"]


def test_changes_of_another_history_are_not_added(tmp_path):
    base = puts(2, b"restored").snapshot(tmp_path / "db", 3)
    replay = Replay(base, puts(5).batches(2), Until())

    assert replay.write(tmp_path) is base
    assert "another history" in replay.mismatch


def test_replay_ends_before_a_missing_revision(tmp_path):
    history = puts(5)
    batches = [history.batch(2, 3), history.batch(5, 6)]
    replay = Replay(history.snapshot(tmp_path / "db", 1), batches, Until())

    assert replay.write(tmp_path).revision() == 3
    assert "after revision 3" in replay.mismatch


def test_long_history_is_compacted_to_fit_the_quota(tmp_path):
    value = bytes(ADDED_BYTES_MIN // 8)
    rewrites = [{b"k": (value, 0)} for _ in range(12)]
    history = History([{b"old": (b"", 0), b"gone": (b"", 0)}, *rewrites, {b"gone": DELETE}])

    state = Replay(history.snapshot(tmp_path / "db", 2), history.batches(3), Until()).write(
        tmp_path
    )

    assert compacted(state) == state.revision() == history.revision
    assert summary_if_restorable(state).keys == 2
    assert state.database.used_bytes < 2 * len(value)


def test_file_has_its_batches_unless_it_is_cut():
    batches = puts(4).batches(1)
    content = b"".join(each.packed() for each in batches)

    assert list(layout.batches_in(content)) == batches
    with pytest.raises(ValueError, match="no end"):
        list(layout.batches_in(content[:-1]))


@pytest.mark.parametrize(
    ("files", "revision", "numbers"),
    [
        ([(1, 1, 5), (2, 5, 9)], 1, [1, 2]),
        ([(1, 1, 5), (2, 5, 9)], 7, [2]),
        ([(1, 1, 5), (2, 5, 5), (3, 5, 9)], 5, [1, 2, 3]),
        ([(1, 1, 5), (3, 5, 9)], 1, [1]),  # the missing one may have had users
        ([(2, 5, 9)], 4, []),
        ([(1, 1, 5), (2, 3, 9)], 1, [1, 2]),  # recorded twice after a crash
    ],
)
def test_files_follow_a_snapshot_up_to_the_first_missing_one(files, revision, numbers):
    made = [
        layout.ChangeFile(n, last, 1, after, "0" * 16, False, "r", 1) for n, after, last in files
    ]
    listed = layout.files_named("r", {each.name.split("/")[-1]: 1 for each in made} | {"x": 1})

    assert listed == made
    assert [each.number for each in layout.following(listed, revision)] == numbers
