"""Entries are applied in order and once, and their results reach all parts that need them."""

from __future__ import annotations

import msgspec
import pytest

from conclave.node.corruption.running_digest import RunningDigest
from conclave.node.errors import InvariantViolated
from conclave.node.machine import kv
from conclave.node.machine.answer import Answer, LeaseChange, LeaseChangeKind
from conclave.node.machine.envelope import RequestKind, pack
from conclave.node.machine.errors import LeaseNotFound, Refusal
from conclave.node.machine.machine import Machine
from conclave.node.member import applier
from conclave.node.proto import rpc
from conclave.node.raft.message import ConfChange, ConfChangeKind, EntryKind
from tests.support.applier import Bench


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
