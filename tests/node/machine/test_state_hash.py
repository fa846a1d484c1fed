"""The checksum covers the whole state, except for allowed differences between members."""

from __future__ import annotations

from random import Random

import pytest

from conclave.node.machine import record as layout
from conclave.node.machine.answer import Operation
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.machine import Machine
from conclave.node.machine.record import COMPACT_PROGRESS
from conclave.node.proto import rpc
from tests.support.machine import Replica


def state_hash(machine: Machine) -> int:
    found = machine.state_hash()
    assert found is not None
    while not found.step():
        pass
    return found.crc


def busy(seed: int, entries: int = 120, chunk_records: int = 5) -> Replica:
    """A store with users, leases, tombstones, recreated keys and large values."""
    rng, replica = Random(seed), Replica(chunk_records)
    replica.apply(RequestKind.LEASE_GRANT, rpc.LeaseGrantRequest(ID=7, TTL=60))
    replica.apply(
        RequestKind.MEMBER_PUBLISH, rpc.Member(ID=3, name="n3", clientURLs=["http://127.0.0.1:1"])
    )
    replica.apply(RequestKind.USER_ADD, rpc.AuthUserAddRequest(name="alice"))
    replica.apply(RequestKind.ROLE_ADD, rpc.AuthRoleAddRequest(name="reader"))
    for number in range(entries):
        key = b"k%d" % rng.randrange(9)
        act = rng.random()
        if act < 0.25:
            replica.delete(key)
        elif act < 0.3:
            replica.put(key, b"x" * 5000)
        elif act < 0.6:
            replica.put(key, rng.randbytes(rng.choice([768, 769, 2000, 4096, 4097])))
        else:
            replica.put(key, b"%d" % number, rng.choice([0, 7]))
    return replica


def records(replica: Replica) -> list[bytes]:
    return [key for key, _ in replica.view.scan(b"", b"\xff") if key != COMPACT_PROGRESS]


@pytest.mark.parametrize("seed", range(5))
def test_change_of_any_single_record_shows(seed: int) -> None:
    replica = busy(seed)
    healthy = state_hash(replica.machine)
    for key in records(replica):
        value = replica.view.get(key)
        assert value is not None
        damaged = value[:-1] + bytes((value[-1] ^ 1,)) if value else b"\0"
        for operation in ((key, damaged), (key, None)):
            replica.view.stage([operation])
            assert state_hash(replica.machine) != healthy, key
        replica.view.stage([(key, value)])
    assert state_hash(replica.machine) == healthy


@pytest.mark.parametrize("seed", range(40))
def test_members_that_compacted_at_their_own_pace_agree(seed: int) -> None:
    """One member compacts in small steps, the other at the end."""
    rng = Random(seed)
    eager, lazy = Replica(), Replica()
    for _ in range(rng.randrange(3, 9)):
        for _ in range(rng.randrange(1, 40)):
            key = b"k%d" % rng.randrange(5)
            delete = rng.random() < 0.4
            for replica in (eager, lazy):
                if delete:
                    replica.delete(key)
                else:
                    replica.put(key, b"v")
            for _ in range(rng.randrange(3)):
                eager.compact_some(rng.choice([1, 3]))
        revision = eager.machine.revision - rng.randrange(6)
        if revision > eager.machine.compact_revision:
            eager.compact(revision)
            lazy.compact(revision)
    while eager.compact_some(2):
        pass
    while lazy.compact_some(100):
        pass

    assert state_hash(eager.machine) == state_hash(lazy.machine)


def test_member_whose_compaction_is_under_way_has_nothing_to_compare() -> None:
    replica = busy(1)
    replica.compact(replica.machine.revision - 5)
    assert replica.machine.state_hash() is None
    replica.compact_some(1)
    assert replica.machine.state_hash() is None
    while replica.compact_some(50):
        pass

    assert replica.machine.state_hash() is not None


def test_walk_shows_the_state_at_its_beginning_whatever_is_applied_meanwhile() -> None:
    replica = busy(2)
    before = state_hash(replica.machine)
    walk = replica.machine.state_hash()
    assert walk is not None
    while not walk.step():
        replica.put(b"k1", b"meanwhile")
        replica.delete(b"k2")

    assert walk.crc == before
    assert walk.records == len(records(busy(2)))
    assert state_hash(replica.machine) != before


@pytest.mark.parametrize("chunk_records", [1, 7, 512])
def test_checksums_equal_those_of_earlier_releases(chunk_records: int) -> None:
    """Members of different releases compare them. The numbers are from 0.10.0."""
    replica = busy(0, 1_500, chunk_records)
    machine = replica.machine
    found = [machine.hash_kv(0)]
    replica.compact(machine.revision - 300)
    found.append(machine.hash_kv(0))
    while replica.compact_some(100):
        pass
    found += machine.hash_kv(machine.revision - 100), state_hash(machine)

    assert found == [380644091, 200447049, 543855525, 3239493984]


def test_empty_state_has_a_checksum() -> None:
    assert state_hash(Replica().machine) == 0


def test_check_changes_nothing() -> None:
    replica = busy(4)
    before, revision = state_hash(replica.machine), replica.machine.revision
    effects: list[Operation] = list(
        replica.apply(RequestKind.STATE_CHECK, rpc.AlarmRequest()).effects
    )

    assert effects == []
    assert (state_hash(replica.machine), replica.machine.revision) == (before, revision)


@pytest.mark.parametrize("seed", range(2))
def test_references_have_the_checksum_of_the_records_of_earlier_versions(seed, monkeypatch) -> None:
    new = busy(seed)
    monkeypatch.setattr(layout, "INLINE_BYTES_MAX", layout.FORMER_INLINE_BYTES_MAX)
    old = busy(seed)

    def summaries(replica: Replica) -> int:
        return sum(layout.has_summary(record) for _, record in replica.view.scan(b"c", b"d"))

    assert summaries(new) > summaries(old) == 0
    assert state_hash(new.machine) == state_hash(old.machine)
