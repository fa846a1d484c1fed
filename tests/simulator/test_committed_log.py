"""Comparison of the log with the clients' answers."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count

from conclave.node.machine.envelope import RequestKind, pack
from conclave.node.proto import rpc
from conclave.node.raft.message import Entry, EntryKind
from conclave.tools.check.convert import message_of
from conclave.tools.check.history import (
    Compact,
    Compare,
    DeleteRange,
    KeyValue,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    Request,
    Txn,
)
from tests.simulator.committed_log import CommittedLog, differences, mark, marked
from tests.simulator.history import Recorder

KINDS: dict[type[Request], RequestKind] = {
    Put: RequestKind.PUT,
    DeleteRange: RequestKind.DELETE_RANGE,
    Txn: RequestKind.TXN,
    Compact: RequestKind.COMPACT,
    LeaseGrant: RequestKind.LEASE_GRANT,
    LeaseRevoke: RequestKind.LEASE_REVOKE,
}


class Run:
    """A recorder and a log for manual input."""

    def __init__(self) -> None:
        self.recorder = Recorder(lambda: 0.0)
        self.committed_log = CommittedLog(self.recorder.clock)
        self._sequences = count(1)
        self._indexes = count(2)

    def ask(self, request: Request) -> int:
        return self.recorder.ask("c", "n", request).id

    def answered(self, number: int, revision: int, **fields: object) -> None:
        """Record an answer. Its type does not matter for the header."""
        asked = self.recorder.asked[number]
        kinds = {Put: rpc.PutResponse, DeleteRange: rpc.DeleteRangeResponse, Txn: rpc.TxnResponse}
        kinds |= {Compact: rpc.CompactionResponse, LeaseGrant: rpc.LeaseGrantResponse}
        response = kinds[type(asked.request)](header={"revision": revision}, **fields)
        self.recorder.answered(asked, response.SerializeToString(), "")

    def refused(self, number: int, text: str) -> None:
        self.recorder.answered(self.recorder.asked[number], None, f"etcdserver: {text}")

    def log(self, number: int) -> None:
        request = self.recorder.asked[number].request
        message = mark(message_of(request).SerializeToString(), number)
        self.log_raw(KINDS[type(request)], message)

    def log_raw(self, kind: RequestKind, message: bytes, sequence: int = 0) -> None:
        data = pack(kind, 1, sequence or next(self._sequences), message)
        self.committed_log.note([Entry(1, next(self._indexes), EntryKind.NORMAL, data)])

    def objections(self) -> Sequence[str]:
        return self.committed_log.replay(self.recorder.asked).objections


def test_mark_is_found_again_and_leaves_the_message_as_it_was() -> None:
    message = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()

    assert marked(mark(message, 7_000)) == 7_000
    assert marked(message) is None
    assert rpc.PutRequest.FromString(mark(message, 7)).value == b"v"


def test_log_that_says_what_clients_were_told_is_good() -> None:
    run = Run()
    put, swap, compact = (
        run.ask(Put(b"k", b"1")),
        run.ask(Txn((Compare(b"k", "mod", "=", 2),), (DeleteRange(b"k"),), ())),
        run.ask(Compact(2)),
    )
    for number in (put, swap, compact):
        run.log(number)
    run.answered(put, 2)
    run.answered(swap, 3, succeeded=True, responses=[{"response_delete_range": {"deleted": 1}}])
    run.answered(compact, 3)

    assert run.objections() == []
    assert run.committed_log.recorded[put].revision == 2
    assert run.committed_log.recorded[swap].revision == 3
    assert run.committed_log.recorded[compact].revision == 0


def test_acknowledged_write_that_is_in_no_log_is_found() -> None:
    run = Run()
    put = run.ask(Put(b"k", b"1"))
    run.answered(put, 2)

    [refusal] = run.objections()
    assert "is in no log" in refusal


def test_transaction_that_only_reads_needs_no_log() -> None:
    run = Run()
    run.answered(run.ask(Txn((), (Range(b"k"),), ())), 1, succeeded=True, responses=[])

    assert run.objections() == []


def test_write_that_is_in_the_log_twice_is_found() -> None:
    run = Run()
    put = run.ask(Put(b"k", b"1"))
    run.log(put)
    run.log(put)

    [refusal] = run.objections()
    assert "again" in refusal


def test_proposal_that_is_in_the_log_twice_is_found() -> None:
    run = Run()
    message = rpc.LeaseRevokeRequest(ID=1).SerializeToString()
    run.log_raw(RequestKind.LEASE_REVOKE, message, 5)
    run.log_raw(RequestKind.LEASE_REVOKE, message, 5)

    [refusal] = run.objections()
    assert "repeats a proposal" in refusal


def test_write_without_a_request_is_found_unless_the_simulator_may_write() -> None:
    run, calm = Run(), Run()
    calm.committed_log.calming()
    message = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
    run.log_raw(RequestKind.PUT, message)
    calm.log_raw(RequestKind.PUT, message)

    [refusal] = run.objections()
    assert "has no request" in refusal
    assert calm.objections() == []
    assert [put.revision for put in calm.committed_log.foreign] == [2]


def test_refused_write_that_the_log_lets_happen_is_found() -> None:
    run = Run()
    put = run.ask(Put(b"k", b"1", lease=5))
    grant = run.ask(LeaseGrant(5, 2))
    run.log(grant)
    run.log(put)
    run.refused(put, "requested lease not found")
    run.answered(grant, 1, ID=5, TTL=2)

    [refusal] = run.objections()
    assert "the expected answer" in refusal


def test_refused_write_that_the_log_refuses_as_well_is_good() -> None:
    run = Run()
    put = run.ask(Put(b"k", b"1", lease=5))
    run.log(put)
    run.refused(put, "requested lease not found")

    assert run.objections() == []
    assert run.committed_log.recorded[put].refused


def test_answer_that_is_not_that_of_its_place_is_found() -> None:
    run = Run()
    first, second = run.ask(Put(b"k", b"1")), run.ask(Put(b"k", b"2", prev_kv=True))
    run.log(first)
    run.log(second)
    run.answered(second, 3, prev_kv={"key": b"k", "value": b"0"})

    [refusal] = run.objections()
    assert 'k="1"' in refusal


def test_entry_that_was_not_applied_is_found() -> None:
    run = Run()
    run.log(run.ask(Put(b"k", b"1")))
    next(run._indexes)
    run.log(run.ask(Put(b"k", b"2")))

    assert "entry 3 was not applied" in run.objections()


def test_lease_that_ends_takes_its_keys_in_one_revision() -> None:
    run = Run()
    run.log(run.ask(LeaseGrant(5, 2)))
    run.log(run.ask(Put(b"a", b"1", lease=5)))
    run.log(run.ask(Put(b"b", b"2", lease=5)))
    run.log_raw(RequestKind.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=5).SerializeToString())

    replay = run.committed_log.replay(run.recorder.asked)

    assert replay.store.revision == 4
    assert differences(replay.store, {}) == []
    assert differences(replay.store, {b"c": KeyValue(b"c")}) == [b"c"]


def test_open_outcomes_are_settled_by_the_log() -> None:
    run = Run()
    happened, refused, lost = (
        run.ask(Put(b"k", b"1")),
        run.ask(Put(b"x", b"", ignore_value=True)),
        run.ask(Put(b"k", b"3")),
    )
    run.log(happened)
    run.log(refused)
    run.objections()

    operations = run.recorder.history(run.committed_log).operations

    assert operations[happened].taken_revision == 2
    assert [operations[n].outcome for n in (happened, refused, lost)] == [
        "unknown",
        "failed",
        "failed",
    ]
