"""Which stopped member gives its data to a conversion, and what the result says about it."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from conclave.cluster.engine.etcd_log import Log
from conclave.node.flags.errors import Refused
from conclave.node.machine import wire
from conclave.node.proto import kv, rpc
from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot
from conclave.tools.etcd.procedures.donor import Source, choose
from conclave.tools.etcd.procedures.etcd_data import EtcdData

RIGHT, WRONG = "abcd", "abcX"


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def place(revision: int) -> bytes:
    return revision.to_bytes(8, "big") + b"_" + bytes(8)


def member(
    number: int,
    values: str = RIGHT,
    *,
    applied: int = 0,
    last: int = 20,
    compacted: int = 0,
    entries: Sequence[bytes] = (),
) -> Source:
    """A member whose entries from 11 on have each written one letter to the same key."""
    versions = [
        (place(at), kv.KeyValue(key=b"k", value=value.encode(), create_revision=2, mod_revision=at))
        for at, value in enumerate(values, 2)
        if at >= compacted
    ]
    meta = [(b"consistent_index", (applied or 10 + len(values)).to_bytes(8, "big"))]
    meta += [(b"finishedCompactRev", place(compacted))] * bool(compacted)
    path = Path(f"m{number}")
    keys = [(at, version.SerializeToString()) for at, version in versions]
    write_snapshot(path, [(b"key", keys), (b"meta", meta)])
    return Source(EtcdData(path), number, SnapshotFile.at(path), Log(2, last, [*entries]))


def alarm(action: str, number: int) -> bytes:
    request = rpc.AlarmRequest(action=action, alarm="CORRUPT", memberID=number)
    return b"\xa2\x06\x00" + wire.field(10, request.SerializeToString())  # an empty header first


def chosen(*members: Source, voters: int = 3) -> tuple[int, str]:
    donor, remarks = choose(members, set(range(1, voters + 1)))
    return donor.member_id, " ".join(remarks)


def test_lag_and_compaction_are_no_difference() -> None:
    members = member(1, "a", last=11), member(2, compacted=4, last=21), member(3, compacted=2)

    assert chosen(*members) == (2, "")


@pytest.mark.parametrize(
    "damage",
    [
        {"values": WRONG},
        {"values": WRONG, "compacted": 5},
        {"values": "Xbcd"},
        {"values": "a", "applied": 14},
        {"values": RIGHT + "ee", "applied": 15},
    ],
    ids=["value", "compacted value", "history", "lost writes", "repeated write"],
)
def test_member_that_differs_is_passed_over_despite_the_newest_log(damage: dict) -> None:
    donor, remarks = chosen(member(1, **damage, last=21), member(2), member(3))

    assert (donor, remarks) == (2, "The data in m1 differs from the majority, and was not used.")


def test_database_that_others_confirm_is_preferred_to_one_that_is_ahead() -> None:
    assert chosen(member(1, WRONG), member(2, "abc"), member(3, "abc")) == (2, "")


@pytest.mark.parametrize("third", [{"values": "abcY"}, {"values": "a", "last": 11}])
def test_difference_without_a_majority_is_refused(third: dict) -> None:
    with pytest.raises(Refused, match=r"m1.*m2.*no majority shows which is right"):
        chosen(member(1, WRONG), member(2), member(3, **third))


def test_learners_make_no_majority() -> None:
    with pytest.raises(Refused, match="no majority"):
        chosen(member(1, WRONG), member(2), member(4, WRONG), member(5, WRONG))


def test_result_says_what_could_not_be_compared() -> None:
    assert chosen(member(1), voters=1) == (1, "")
    assert chosen(member(1))[1].endswith("m1 could not be compared with a majority of the members.")
    assert chosen(member(1), member(2, "a", last=11))[1].endswith("members after revision 2.")


def test_alarm_in_the_log_counts_until_it_is_disarmed() -> None:
    raised = [alarm("ACTIVATE", 1)]
    disarmed = [*raised, alarm("DEACTIVATE", 1)]

    donor, remarks = chosen(*(member(number, entries=raised) for number in (1, 2, 3)))

    assert (donor, remarks) == (2, "The data in m1 has a CORRUPT alarm, and was not used.")
    lagging = member(3, entries=raised, last=19)
    assert chosen(member(1, entries=disarmed), member(2, entries=disarmed), lagging) == (1, "")


def test_only_member_with_an_alarm_is_refused() -> None:
    with pytest.raises(Refused, match="m1 has a CORRUPT alarm"):
        chosen(member(1, entries=[alarm("ACTIVATE", 1)]), voters=1)
