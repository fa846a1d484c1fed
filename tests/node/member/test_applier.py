"""Entries are applied in order and once, and their results reach all parts that need them."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import pytest
from google.protobuf.message import Message
from hypothesis import given
from hypothesis import strategies as st

from conclave.node.corruption.running_digest import RunningDigest
from conclave.node.errors import InvariantViolated
from conclave.node.machine import kv
from conclave.node.machine.answer import Answer, Event, LeaseChange, LeaseChangeKind, Operation
from conclave.node.machine.envelope import MEMBER, Credential, RequestKind, pack
from conclave.node.machine.errors import LeaseNotFound, Refusal
from conclave.node.machine.machine import Machine
from conclave.node.machine.puts import Puts
from conclave.node.machine.view import MemoryView
from conclave.node.member import applier
from conclave.node.member.applier import Applier
from conclave.node.proto import rpc
from conclave.node.raft.message import ConfChange, ConfChangeKind, ConfState, Entry, EntryKind
from tests.support.member_cluster import MemberCluster


class Bench:
    """An applier with a real state machine, and a log of its calls."""

    replaying = False

    def __init__(self) -> None:
        self.log: list[object] = []
        self.conf = ConfState(voters=(1,))
        self.view = MemoryView()
        self.machine = Machine(self.view)
        self.index = 0
        self.running_digest = RunningDigest(b"", 0)
        self.applier = Applier(
            self.machine,
            self,
            self,
            self.running_digest,
            complete=lambda *done: self.log.append(("done", *done)),
            leases=lambda changes: self.log.append(("leases", *changes)),
            tokens=lambda changes: self.log.append(("tokens", *changes)),
            conf=lambda: self.conf,
            change_conf=self._change_conf,
            changed=lambda *done: self.log.append(("changed", *done)),
            checked=lambda index: self.log.append(("checked", index)),
            term_applied=lambda term: self.log.append(("term", term)),
            begun=lambda *request: None,
            write_long=lambda *long: self.log.append(("long", *long)),
            purge=MemberCluster(1)[1].parts.purge,
        )

    def stage(self, operations: Sequence[Operation]) -> None:
        self.view.stage(operations)
        self.log.append(("stage", len(operations)))

    def publish(self, events: Sequence[Event]) -> None:
        self.log.append(("events", [(event.revision, event.key) for event in events]))

    def publish_puts(self, puts: Puts) -> None:
        for event in puts.events():
            self.publish((event,))

    def _change_conf(self, change: ConfChange | None, index: int) -> ConfState:
        self.log.append(("conf", change))
        return self.conf

    def entry(self, data: bytes, term: int = 1, kind: EntryKind = EntryKind.NORMAL) -> Entry:
        self.index += 1
        return Entry(term, self.index, kind, data)

    def put(self, key: bytes, sequence: int, term: int = 1) -> Entry:
        request = rpc.PutRequest(key=key, value=b"v").SerializeToString()
        return self.entry(pack(RequestKind.PUT, 9, sequence, request), term)


def kinds(log: list[object]) -> list[str]:
    return [row[0] for row in log if isinstance(row, tuple)]


def calls_of(bench: Bench, kind: str) -> list[object]:
    return [row for row in bench.log if isinstance(row, tuple) and row[0] == kind]


def test_entry_is_staged_then_published_then_answered() -> None:
    """A client may read as soon as it has the answer or the event."""
    bench = Bench()
    bench.applier.add([bench.put(b"a", 5)])

    last = bench.applier.apply(10)

    assert last is not None
    assert last.index == 1
    assert kinds(bench.log) == ["term", "stage", "events", "done"]
    assert bench.log[2] == ("events", [(2, b"a")])
    assert bench.log[3] == ("done", 9, 5, Answer(2, b""))


def test_entries_are_applied_in_order_in_slices() -> None:
    bench = Bench()
    bench.applier.add([bench.put(b"%d" % n, n) for n in range(5)])
    waiting = bench.applier.waiting

    lasts = [bench.applier.apply(2) for _ in range(4)]

    assert waiting == 5
    assert [entry.index if entry else None for entry in lasts] == [2, 4, 5, None]
    done = [row[2] for row in bench.log if isinstance(row, tuple) and row[0] == "done"]
    assert done == [0, 1, 2, 3, 4]


def test_refusal_is_an_answer_without_effects() -> None:
    bench = Bench()
    request = rpc.LeaseRevokeRequest(ID=3).SerializeToString()
    bench.applier.add([bench.entry(pack(RequestKind.LEASE_REVOKE, 9, 5, request))])

    bench.applier.apply(10)

    refusal: Refusal = LeaseNotFound(3)
    assert bench.log == [("term", 1), ("done", 9, 5, refusal)]


def test_lease_changes_reach_the_clock() -> None:
    bench = Bench()
    request = rpc.LeaseGrantRequest(ID=3, TTL=30).SerializeToString()
    bench.applier.add([bench.entry(pack(RequestKind.LEASE_GRANT, 9, 5, request))])

    bench.applier.apply(10)

    assert ("leases", LeaseChange(LeaseChangeKind.GRANTED, 3, 30)) in bench.log


def test_new_term_is_reported_before_its_first_entry() -> None:
    bench = Bench()
    bench.applier.add([bench.put(b"a", 1, term=3), bench.entry(b"", 4), bench.put(b"b", 2, 4)])

    bench.applier.apply(10)

    assert kinds(bench.log) == [
        "term",
        "stage",
        "events",
        "done",
        "term",
        "stage",
        "events",
        "done",
    ]


def test_membership_change_is_applied() -> None:
    bench = Bench()
    change = ConfChange(ConfChangeKind.ADD_LEARNER, 4)
    bench.applier.add([bench.entry(msgspec.msgpack.encode(change), kind=EntryKind.CONF_CHANGE)])

    bench.applier.apply(10)

    assert bench.log == [("term", 1), ("conf", change)]


def test_drop_removes_waiting_entries() -> None:
    bench = Bench()
    bench.applier.add([bench.put(b"a", 1)])

    bench.applier.drop()

    assert bench.applier.apply(10) is None
    assert bench.log == []


def test_unknown_kind_ends_the_member() -> None:
    bench = Bench()
    bench.applier.add([bench.entry(pack(31, 9, 5, b""))])  # no kind of this release

    with pytest.raises(InvariantViolated):
        bench.applier.apply(10)


def test_replaced_machine_continues_at_its_index() -> None:
    bench = Bench()
    bench.applier.add([bench.put(b"a", 1)])
    bench.applier.apply(10)
    machine = Machine(bench.view, bench.index)
    bench.applier.replace_machine(machine, b"", bench.index)

    bench.applier.add([bench.put(b"b", 2)])
    bench.applier.apply(10)

    assert machine.revision == 3


def test_compaction_is_staged_until_nothing_is_left() -> None:
    bench = Bench()
    bench.applier.add([bench.put(b"a", n) for n in range(10)])
    request = rpc.CompactionRequest(revision=11).SerializeToString()
    bench.applier.add([bench.entry(pack(RequestKind.COMPACT, 9, 99, request))])
    before = bench.applier.compact(4)
    bench.applier.apply(20)

    rounds = 0
    while bench.applier.compact(4):
        rounds += 1

    assert not before
    assert rounds >= 3
    assert bench.machine.physically_compacted(11)


@pytest.mark.parametrize("prev_kv", [False, True])
def test_long_deletion_in_steps_has_the_same_result(
    prev_kv: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole, steps = Bench(), Bench()
    for bench in (whole, steps):
        bench.applier.add([bench.put(b"%d" % (n % 7), n) for n in range(10)])
        request = rpc.CompactionRequest(revision=9).SerializeToString()
        bench.applier.add([bench.entry(pack(RequestKind.COMPACT, 9, 98, request))])
        bench.applier.apply(20)
        every = rpc.DeleteRangeRequest(key=b"0", range_end=b"9", prev_kv=prev_kv)
        kind, request = RequestKind.DELETE_RANGE, every.SerializeToString()
        bench.applier.add([bench.entry(pack(kind, 9, 99, request)), bench.put(b"a", 100)])
        bench.log.clear()

    whole.applier.apply(10)
    monkeypatch.setattr(applier, "PREPARED_STEPS", 1)
    monkeypatch.setattr(kv, "STEP_KEYS", 2)
    monkeypatch.setattr(kv, "PREVIOUS_KEYS", 2)
    gone_on = 0
    while steps.applier.apply(10) is None:
        gone_on += 1
        steps.applier.compact(1)
    steps_log = [row for row in steps.log if row != ("stage", 1)]  # without the compaction's

    assert gone_on == 3
    assert steps_log == whole.log
    assert steps.running_digest.current == whole.running_digest.current


def test_digest_depends_on_the_index_not_on_the_slices() -> None:
    whole, slices = Bench(), Bench()
    for bench in (whole, slices):
        conf_change = msgspec.msgpack.encode(ConfChange(ConfChangeKind.ADD_VOTER, 2))
        bench.applier.add([bench.entry(b""), bench.put(b"a", 1), bench.put(b"b", 2)])
        bench.applier.add([bench.entry(conf_change, kind=EntryKind.CONF_CHANGE)])

    whole.applier.apply(10)
    while slices.applier.apply(1):
        pass

    assert (
        whole.running_digest.current
        == slices.running_digest.current
        != RunningDigest(b"", 0).current
    )


def test_digest_differs_after_a_different_result() -> None:
    """The same entry is applied to different states."""
    one, other = Bench(), Bench()
    other.machine.apply(1, RequestKind.PUT, rpc.PutRequest(key=b"x").SerializeToString())
    for bench in (one, other):
        bench.index = 1
        bench.applier.add([bench.put(b"a", 1)])
        bench.applier.apply(10)

    assert one.running_digest.current != other.running_digest.current


KEYS = st.sampled_from([b"a", b"b", b"c", b"dd", b"e" * 300])
PLAIN = st.builds(rpc.PutRequest, key=KEYS, value=st.sampled_from([b"", b"v", b"w" * 3000]))
REQUESTS: st.SearchStrategy[tuple[RequestKind, Message]] = st.one_of(
    st.tuples(st.just(RequestKind.PUT), PLAIN),
    st.tuples(st.just(RequestKind.PUT), PLAIN),
    st.tuples(
        st.just(RequestKind.PUT),
        st.builds(
            rpc.PutRequest,
            key=KEYS,
            lease=st.sampled_from([0, 1]),
            prev_kv=st.booleans(),
            ignore_value=st.booleans(),
        ),
    ),
    st.tuples(st.just(RequestKind.DELETE_RANGE), st.builds(rpc.DeleteRangeRequest, key=KEYS)),
    st.tuples(
        st.just(RequestKind.COMPACT),
        st.builds(rpc.CompactionRequest, revision=st.integers(1, 20)),
    ),
    st.tuples(st.just(RequestKind.LEASE_GRANT), st.just(rpc.LeaseGrantRequest(ID=1, TTL=9))),
    st.tuples(
        st.just(RequestKind.ALARM),
        st.builds(rpc.AlarmRequest, action=st.integers(1, 2), alarm=st.just(1)),
    ),
)


@given(
    requests=st.lists(st.tuples(REQUESTS, st.sampled_from([None, None, MEMBER])), max_size=40),
    terms=st.lists(st.integers(0, 39), max_size=2),
    slices=st.lists(st.integers(1, 12), min_size=40, max_size=40),
)
def test_run_of_puts_has_the_same_result_as_single_puts(
    requests: list[tuple[tuple[RequestKind, Message], Credential | None]],
    terms: list[int],
    slices: list[int],
) -> None:
    """Members apply the log in runs of different lengths, with the same results."""
    together, alone = Bench(), Bench()
    vars(alone.applier).update(_apply_puts=lambda entries: 0)
    for bench in (together, alone):
        for number, ((kind, request), by) in enumerate(requests):
            data = pack(kind, 9, number, request.SerializeToString(), by)
            bench.applier.add([bench.entry(data, 1 + sum(number >= term for term in terms))])
    for count in slices:
        together.applier.apply(count)
    for _ in requests:
        alone.applier.apply(1)

    for what in ("done", "events", "leases"):
        assert calls_of(together, what) == calls_of(alone, what)
    assert together.view._records == alone.view._records
    assert together.running_digest.current == alone.running_digest.current
    assert together.machine.applied_index == alone.machine.applied_index
    assert together.machine.tally == alone.machine.tally
