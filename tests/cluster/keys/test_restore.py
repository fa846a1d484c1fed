"""The plan and the writes of a restore of keys, against one member behind its client port."""

import subprocess
from contextlib import ExitStack, closing, contextmanager

import pytest

from conclave.cluster.keys import sources, writer
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.restore import KeyRestore
from conclave.cluster.keys.spool import Spool
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    OutcomeUnknown,
    PartlyDone,
)
from conclave.cluster.model.hints import quoted
from conclave.node.client.etcd_client import AnswerLost, CallFailed, EtcdClient
from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from tests.support.api_member import ApiMember, ServedMember

NO_SPACE = CallFailed(Status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")


class Store(EtcdClient):
    """A client whose next writing transactions pass through `faults`."""

    def __init__(self, address):
        super().__init__([address], timeout_s=30)
        self.faults = []
        self.group_faults = []
        self.has_streams = True

    def txn(self, request):
        send = super().txn
        if self.faults and request.success:
            return self.faults.pop(0)(lambda: send(request))
        return send(request)

    def txns(self, requests):
        """A fault of a group gets the requests, and a function that sends some of them."""
        send = super().txns
        return (
            self.group_faults.pop(0)(list(requests), send) if self.group_faults else send(requests)
        )

    def range_parts(self, request, bytes_max=0):
        if not self.has_streams:
            raise CallFailed(Status.UNIMPLEMENTED, "unknown method RangeStream")
        return super().range_parts(request, bytes_max)

    def write(self, lease=0, **values):
        for key, value in values.items():
            request = rpc.PutRequest(key=key.encode(), value=value.encode(), lease=lease)
            revision = self.put(request).header.revision
        return revision

    def delete(self, key=b"\0", range_end=b"\0"):
        return self.delete_range(rpc.DeleteRangeRequest(key=key, range_end=range_end))

    def lose(self, lease=0, **values):
        """Write keys, delete all keys, and return the revision before that."""
        revision = self.write(lease, **values)
        self.delete()
        return revision

    def contents(self):
        found = self.range(rpc.RangeRequest(key=b"\0", range_end=b"\0")).kvs
        return {each.key.decode(): each.value.decode() for each in found}

    def save(self, path):
        path.write_bytes(b"".join(self.snapshot()))
        return str(path)


@pytest.fixture
def exits():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def serve(exits):
    def start(**limits):
        served = exits.enter_context(ServedMember(ApiMember(Limits(**limits))))
        return exits.enter_context(Store(served.address))

    return start


@pytest.fixture
def store(serve):
    return serve()


@pytest.fixture
def planned(exits):
    def plan(store, key=b"", prefix=True, **fields):
        restore = KeyRestore(store, Request(key=key, prefix=prefix, **fields), None)
        exits.enter_context(closing(restore)).make_plan()
        return restore

    return plan


def counts(report):
    names = "created changed deleted extras newer expired conflicts too_large unknown remaining"
    return {name: report[name] for name in names.split() if report[name]}


def fail(error, *, after_commit):
    def fault(send):
        if after_commit:
            send()
        raise error

    return fault


@pytest.mark.parametrize("has_streams", [True, False])
def test_restore_writes_only_the_difference_below_the_prefix(store, planned, has_streams):
    store.has_streams = has_streams
    revision = store.write(a1="1", a2="1", a3="", b="1", **{f"a4{n}": "1" for n in range(70)})
    store.delete(b"a3", b"")
    before = store.write(a2="2", a5="2", b="2")

    report = planned(store, b"a", revision=revision).apply()

    assert counts(report) == {"created": 1, "changed": 1, "extras": 1}
    assert (report["unchanged"], report["revision"]) == (71, before + 1)
    assert store.contents().items() >= {"a2": "1", "a3": "", "a5": "2", "b": "2"}.items()


def test_key_that_did_not_exist_is_deleted_only_on_request(store, planned):
    store.write(a="1", ab="1")

    with pytest.raises(BadRequest) as refusal:
        planned(store, b"a", False, revision=1)
    assert "--delete-extras" in refusal.value.hint
    report = planned(store, b"a", False, revision=1, delete_extras=True).apply()

    assert (counts(report), store.contents()) == ({"deleted": 1}, {"ab": "1"})


def test_changes_after_the_plan_stay_and_the_rest_is_written(store, planned):
    revision = store.lose(a="1", b="1", c="1", d="1")
    store.write(c="2", e="2")
    restore = planned(store, revision=revision, delete_extras=True)
    store.write(a="3", d="1", e="3")
    store.delete(b"c", b"")

    with pytest.raises(PartlyDone, match="3 keys changed after the plan") as raised:
        restore.apply()

    assert store.contents() == {"a": "3", "b": "1", "d": "1", "e": "3"}
    assert counts(raised.value.data) == {"created": 1, "conflicts": 3}
    assert {"outcome": "conflicts", "key": "c"} in raised.value.data["keys"]


def test_plan_outlasts_a_compaction(store, planned):
    restore = planned(store, revision=store.lose(a="1"))
    store.compact(store.write(b="2"))

    restore.apply()

    assert store.contents() == {"a": "1", "b": "2"}


@pytest.mark.parametrize(("limit", "transactions"), [(3, 47), (128, 2), (139, 2), (140, 1)])
def test_transactions_are_as_large_as_the_server_permits(serve, planned, limit, transactions):
    store = serve(max_txn_ops=limit)
    restore = planned(store, revision=store.lose(**{f"k{n}": "v" for n in range(140)}))

    assert restore.report()["transactions"] == restore.apply()["transactions"] == transactions
    assert len(store.contents()) == 140


def test_value_without_room_for_its_guard_is_not_written(serve, planned):
    store, size = serve(max_request_bytes=2_000), 2_000
    while not store.contents():
        try:
            store.write(large="x" * size)
        except CallFailed:
            size -= 1

    with pytest.raises(PartlyDone, match="1 key as too large; each write needs room") as raised:
        planned(store, revision=store.lose(a="1", z="1")).apply()

    assert store.contents() == {"a": "1", "z": "1"}
    assert counts(raised.value.data) == {"created": 2, "too_large": 1}
    assert "not atomic" in raised.value.data["warnings"][0]


def test_value_above_the_limit_does_not_stop_the_others(store, serve, planned, tmp_path):
    store.write(a="x" * 3_000, b="1")
    small = serve(max_request_bytes=2_000)

    with pytest.raises(PartlyDone, match="refuses 1 key as too large"):
        planned(small, snapshot=store.save(tmp_path / "s.db")).apply()

    assert small.contents() == {"b": "1"}


@pytest.mark.parametrize("after_commit", [True, False])
def test_lost_response_is_counted_once(store, planned, after_commit):
    revision = store.lose(a="1", b="1")
    before = store.write(b="2", c="2")
    store.faults = [fail(AnswerLost("lost"), after_commit=after_commit)]

    report = planned(store, revision=revision, delete_extras=True).apply()

    assert counts(report) == {"created": 1, "changed": 1, "deleted": 1}
    assert report["undo"].endswith(f"--rev {before} --until {before + 1} --delete-extras")


def test_outage_during_a_transaction_is_an_unknown_outcome(serve, planned, monkeypatch):
    store = serve(max_txn_ops=1)
    restore = planned(store, revision=store.lose(a="1", b="1", c="1"))
    monkeypatch.setattr(writer, "ATTEMPTS", 0)
    store.faults = [lambda send: send(), fail(AnswerLost("lost"), after_commit=True)]
    store.group_faults = [lambda *_: []]

    with pytest.raises(OutcomeUnknown) as raised:
        restore.apply()

    assert counts(raised.value.data) == {"created": 1, "unknown": 1, "remaining": 1}
    assert raised.value.hint.endswith("--rev 4 --until 5")
    assert counts(planned(store, revision=4, until=5).apply()) == {"created": 1}


@pytest.mark.parametrize("after_commit", [True, False])
def test_full_database_gets_a_hint_that_saves_the_history_first(store, planned, after_commit):
    store.faults = [fail(NO_SPACE, after_commit=after_commit)]

    with pytest.raises(ClusterError) as raised:
        planned(store, revision=store.lose(a="1")).apply()

    assert counts(raised.value.data) == {"created" if after_commit else "remaining": 1}
    assert raised.value.hint.startswith("conclave snapshot save before-compaction-3.db")
    assert raised.value.hint.endswith("--from before-compaction-3.db --rev 2")


@pytest.fixture
def grouped(serve, planned):
    """A restore of one transaction for each of five keys. The last four are a group."""
    store = serve(max_txn_ops=1)
    return store, planned(store, revision=store.lose(**dict.fromkeys("abcde", "1")))


def test_conflict_in_a_group_stops_only_its_key(grouped):
    store, restore = grouped
    store.write(c="2")

    with pytest.raises(PartlyDone) as raised:
        restore.apply()

    assert counts(raised.value.data) == {"created": 4, "conflicts": 1}
    assert store.contents() == {"a": "1", "b": "1", "c": "2", "d": "1", "e": "1"}


def lose_some(error):
    """Commit d before b. Only b gets its response, c is not applied, and e is not sent."""

    def fault(requests, send):
        send(requests[2:3])
        return [*send(requests[:1]), error, error]

    return fault


def test_lost_responses_of_a_group_are_counted_once(grouped):
    store, restore = grouped
    store.group_faults = [lose_some(AnswerLost("lost"))]

    report = restore.apply()

    assert (counts(report), report["transactions"], report["warnings"]) == ({"created": 5}, 5, [])
    assert report["undo"].endswith("--rev 7 --until 12 --delete-extras")


def test_interruption_after_a_group_reports_all_of_its_unknown_keys(grouped):
    store, restore = grouped
    store.group_faults = [lose_some(AnswerLost("lost"))]

    @contextmanager
    def interrupted():
        yield
        if not store.group_faults:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        restore.apply(interrupted)

    assert counts(restore.report()) == {"created": 2, "unknown": 2, "remaining": 1}
    assert restore.report()["undo"].endswith("--rev 7 --delete-extras")


def test_full_database_leaves_no_key_of_a_group_unknown(grouped):
    store, restore = grouped
    store.group_faults = [lose_some(NO_SPACE)]

    with pytest.raises(PartlyDone) as raised:
        restore.apply()

    assert counts(raised.value.data) == {"created": 3, "remaining": 2}
    assert raised.value.data["undo"].endswith("--rev 7 --until 10 --delete-extras")


def test_only_keys_with_a_living_lease_return(store, planned):
    alive, early, late = (store.lease_grant(600) for _ in range(3))
    store.write(alive, a="1")
    store.write(early, b="1")
    revision = store.lose(late, c="1")
    store.lease_revoke(early)
    restore = planned(store, revision=revision)
    assert counts(restore.report()) == {"created": 2, "expired": 1}
    store.lease_revoke(late)

    assert counts(restore.apply()) == {"created": 1, "expired": 2}
    assert store.lease_time_to_live(alive, keys=True).keys == [b"a"]


def test_lease_of_another_cluster_is_not_taken_for_one_with_its_id(store, serve, planned, tmp_path):
    store.write(store.lease_grant(600, 7), a="1")
    other, file = serve(), store.save(tmp_path / "s.db")
    other.lease_grant(500, 7)
    store.delete()

    assert counts(planned(other, snapshot=file).apply()) == {"expired": 1}
    assert counts(planned(store, snapshot=file).apply()) == {"created": 1}


@pytest.mark.parametrize("run_bytes", [1, 700, sources.RUN_BYTES])
def test_snapshot_has_each_revision_of_its_history(
    store, planned, tmp_path, monkeypatch, run_bytes
):
    monkeypatch.setattr(sources, "RUN_BYTES", run_bytes)
    store.lose(c="0", gone="0")
    revision = store.write(c="1", b="1", a="1")
    store.write(b="2", d="2")
    file = store.save(tmp_path / "s.db")
    store.compact(store.delete().header.revision)

    planned(store, snapshot=file, revision=revision).apply()
    assert store.contents() == {"a": "1", "b": "1", "c": "1"}
    planned(store, snapshot=file).apply()
    assert store.contents() == {"a": "1", "b": "2", "c": "1", "d": "2"}


def test_missing_revisions_are_refused(store, planned, tmp_path):
    store.compact(store.write(a="1", b="1"))

    with pytest.raises(Conflict, match="revision 2 has been compacted"):
        planned(store, revision=2)
    with pytest.raises(BadRequest, match="revision 4 does not exist yet: the latest is 3"):
        planned(store, revision=4)
    with pytest.raises(BadRequest, match="has the revisions 3 to 3, but not 2"):
        planned(store, revision=2, snapshot=store.save(tmp_path / "s.db"))


def test_spool_returns_its_records_from_the_file():
    records = [bytes([n]) * 100_000 for n in range(10)]
    with closing(Spool(bytes, memory_bytes=1)) as spool:
        for record in records:
            spool.add(record, len(record))

        assert list(spool) == list(spool) == records


@pytest.mark.parametrize("word", [b"a b", b"it's $x", b"\xff1\n\\'", b"conclave up", "é".encode()])
def test_quoted_word_reaches_a_program_unchanged(word):
    command = f"printf %s {quoted(word.decode(errors='surrogateescape'))}"

    assert command.isprintable()
    assert subprocess.check_output(["bash", "-c", command]) == word


@pytest.mark.parametrize("is_file", [False, True])
@pytest.mark.parametrize(("key", "is_prefix"), [(b"app", True), (b"typo", False)])
def test_source_without_the_key_is_refused(store, planned, tmp_path, is_file, key, is_prefix):
    revision = store.lose(apple="1")
    source = {"revision": revision, "snapshot": store.save(tmp_path / "s") if is_file else ""}

    with pytest.raises(BadRequest, match=f"no such key exists at revision {revision}") as refusal:
        planned(store, key, prefix=False, **source)

    assert ("--prefix" in refusal.value.hint) == is_prefix
    assert counts(planned(store, key, prefix=False, delete_extras=True, **source).apply()) == {}
