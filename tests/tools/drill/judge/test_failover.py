"""The parts of a failover, from events and answers."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from conclave.tools.check import Operation
from conclave.tools.check.history import RangeResponse
from conclave.tools.drill.judge.failover import (
    NOT_COMMITTED,
    NOT_ELECTED,
    NOT_SERVED,
    REGAINED,
    SEEN_LATE,
    UNRELATED,
    failovers_of,
)
from conclave.tools.drill.judge.leader_loss import leader_losses
from conclave.tools.drill.judge.measure import samples_of, windows_of
from conclave.tools.drill.report.document import Failover, Injection
from tests.tools.drill.row import MS, fault, row


def event(at_ms: float, kind: str, node: str = "n2") -> dict[str, Any]:
    return {"at_ms": at_ms, "type": kind, "node": node}


def follow(
    operations: list[Operation], events: list[dict[str, Any]], *faults: Injection
) -> list[Failover]:
    samples, losses = samples_of(operations, 0, 1_000 * MS), leader_losses(faults, events)
    windows = windows_of(samples, faults, 200, losses=losses)
    return failovers_of(samples, windows, faults, events, 200, losses)


def test_each_part_counts_from_the_end_of_the_one_before() -> None:
    operations = row("....xxxxxxxx........")  # the first success is due at 120 and there at 122
    events = [
        event(10, "leader.elected"),  # before the fault
        event(70, "raft.campaign"),
        event(80, "raft.campaign"),  # the vote was split
        event(95, "leader.elected"),
        event(105, "cluster.ready"),
    ]

    (found,) = follow(operations, events, fault(35, 150))

    assert found == Failover(
        injection=1,
        elections=1,
        detect_ms=35,
        elect_ms=25,
        commit_ms=10,
        client_ms=17,
        unavailable_ms=82,
        recover_ms=2,
    )


def test_client_is_served_again_at_the_end_of_the_gap_that_the_fault_made() -> None:
    """Later elections and longer outages do not belong to it."""
    operations = row("....xxxxxxxx......" + "x" * 11 + "......")  # served at 122, and at 292
    late = [event(150, "raft.campaign"), event(160, "leader.elected"), event(165, "cluster.ready")]
    early = [event(60, "raft.campaign"), event(90, "leader.elected")]

    (later,) = follow(operations, late, fault(35))
    (found,) = follow(operations, [*early, *late], fault(35))

    assert later == Failover(injection=1, elections=1, unavailable_ms=112, note=UNRELATED)
    assert found == Failover(
        injection=1,
        elections=2,
        detect_ms=25,
        elect_ms=30,
        commit_ms=32,
        client_ms=0,
        unavailable_ms=112,
    )


def test_client_that_was_served_all_the_while_has_no_gap_of_later() -> None:
    operations = row("." * 14 + "xxx.....")
    events = [event(60, "raft.campaign"), event(70, "leader.elected"), event(75, "cluster.ready")]

    (found,) = follow(operations, events, fault(35))

    assert (found.detect_ms, found.commit_ms, found.client_ms) == (25, 2, 0)
    assert found.unavailable_ms == 32


def test_failover_without_events_has_outages_only() -> None:
    (found,) = follow(row("....xxxxxxxx........"), [], fault(35))

    assert found == Failover(injection=1, elections=0, unavailable_ms=82)


def test_fault_without_an_election_has_no_parts() -> None:
    (found,) = follow(row("." * 20), [event(50, "node.exited")], fault(35))

    assert found == Failover(injection=1, elections=0)


def test_events_belong_to_the_fault_before_them() -> None:
    events = [event(at, kind) for at in (40, 140) for kind in ("raft.campaign", "leader.elected")]

    found = follow(row("." * 20), events, fault(35), fault(130, number=2))

    assert [(each.elections, each.detect_ms) for each in found] == [(1, 5), (1, 10)]


def test_recovery_ends_when_all_endpoints_have_caught_up() -> None:
    behind = row("." * 20, "local-1", endpoint="n2", reads=True)  # shows one revision each 10 ms
    ahead = row("." * 20)

    (found,) = follow([*ahead, *behind[:10]], [], fault(35, 100))
    (late,) = follow([*ahead, *(_older(each, 5) for each in behind)], [], fault(35, 100))

    assert found.recover_ms == 2  # n2 has left, and is not waited for
    assert late.recover_ms == 42  # at 100, revision 11 was acknowledged; n2 shows it at 142


def test_recovery_does_not_wait_for_a_compaction_of_the_drill() -> None:
    (compaction,) = row(".", "drill", endpoint="")
    late = replace(compaction, intended_ns=150 * MS, start_ns=150 * MS, end_ns=160 * MS)

    (found,) = follow([*row("." * 20), late], [], fault(35, 100))

    assert found.recover_ms == 2


def _older(read: Operation, revisions: int) -> Operation:
    assert read.response is not None
    return replace(read, response=RangeResponse(read.response.revision - revisions))


def test_election_belongs_to_the_fault_that_took_the_leader() -> None:
    events = [
        event(37, "leader.lost", "n1"),
        event(60, "raft.campaign"),
        event(90, "leader.elected"),
        event(95, "cluster.ready"),
    ]
    meanwhile = replace(fault(36, number=2), nodes=("n5",))

    found = follow(row("....xxxxxxxx........"), events, fault(35), meanwhile)

    assert [(each.elections, each.detect_ms, each.unavailable_ms) for each in found] == [
        (1, 25, 82),
        (0, None, 0),
    ]


def test_leader_ends_all_losses_before_it() -> None:
    """The second leader was lost before it had committed an entry."""
    events = [event(at, kind) for at, kind in ((40, "leader.lost"), (60, "leader.lost"))]
    faults = [replace(fault(at, number=n), nodes=("n2",)) for n, at in ((1, 35), (2, 55))]

    losses = leader_losses(faults, [*events, event(80, "cluster.ready")])

    assert [(each.injection, each.ended_ms) for each in losses] == [(1, 80), (2, 80)]


def test_campaign_of_an_isolated_member_is_no_part_of_an_outage() -> None:
    (found,) = follow(row("." * 20), [event(60, "raft.campaign")], fault(35))

    assert found == Failover(injection=1, elections=0)


def killed(at_ms, node, **facts):
    return {**event(at_ms, "node.signalled", node), "signal": "SIGKILL", **facts}


def election(
    lost_ms: float, elected_ms: float, cause: str = "n1 killed", old: str = "n1"
) -> list[dict[str, Any]]:
    """Return the events of a failover. The campaign takes 5 ms, and so does the commit."""
    events = [
        event(elected_ms - 5, "raft.campaign"),
        *([killed(lost_ms, old)] if cause.endswith("killed") else []),
        event(lost_ms, "leader.lost", old),
        event(elected_ms, "leader.elected"),
        event(elected_ms + 5, "cluster.ready"),
    ]
    return sorted(events, key=lambda each: each["at_ms"])


def step(text: str, at_ms: float, number: int, *nodes: str) -> Injection:
    return replace(fault(at_ms, number=number), verb=text.split()[0], text=text, nodes=nodes)


def answered(operations: list[Operation], at_ms: dict[int, int]) -> list[Operation]:
    """Move the answers to some operations, which are named by when they were due."""
    ends = {due * MS: end * MS for due, end in at_ms.items()}
    return [replace(each, end_ns=ends.get(each.intended_ns, each.end_ns)) for each in operations]


def parts(found: Failover) -> tuple[float | None, ...]:
    return found.detect_ms, found.elect_ms, found.commit_ms, found.client_ms


def test_slow_answers_before_a_kill_do_not_hide_its_outage() -> None:
    """All answers take 40 ms until the kill. Later writes wait for the new leader."""
    slow = {due: due + 40 for due in range(0, 50, 10)}
    waiting = dict.fromkeys(range(50, 120, 10), 118)
    operations = answered(row("." * 20), slow | waiting)

    (found,) = follow(operations, election(56, 110), fault(55))

    assert (parts(found), found.unavailable_ms) == ((50, 5, 5, 3), 38)


def test_answer_of_the_dead_leader_does_not_prove_a_commit() -> None:
    operations = answered(row("....xxxxxx.........."), {30: 81})

    (found,) = follow(operations, election(36, 80), fault(35))

    assert parts(found) == (40, 5, 5, 17)


def test_outage_of_a_slow_client_is_only_its_time_without_answers() -> None:
    operations = answered(row("......xxx..........."), {due: due + 30 for due in range(0, 200, 10)})

    (found,) = follow(operations, election(66, 95), fault(65))

    assert (parts(found), found.unavailable_ms) == ((25, 5, 5, 20), 55)


def test_rolling_kill_shows_the_election_after_the_outage_of_a_follower() -> None:
    rolling = step("kill all rolling", 15, 1, "n3", "n1")

    (found,) = follow(row("..xx................"), election(120, 130, "n1 stepped down"), rolling)

    assert parts(found) == (110, 5, 2, 0)


def test_kill_during_the_outage_of_another_has_its_own_outage() -> None:
    events = [*election(16, 50), *election(76, 120, "n2 killed", "n2")]

    found = follow(row("..xxxx..xxxxx......."), events, fault(15), step("kill n2", 75, 2, "n2"))

    assert [(parts(each), each.unavailable_ms) for each in found] == [
        ((30, 5, 5, 7), 42),
        ((40, 5, 5, 7), 52),
    ]


def test_kill_that_waited_for_a_leader_does_not_get_that_election() -> None:
    events = [*election(16, 50), *election(76, 120, "n2 killed", "n2")]

    found = follow(row("." * 20), events, fault(15), step("kill n2", 20, 2, "n2"))

    assert [(each.elections, each.detect_ms) for each in found] == [(1, 30), (1, 95)]


@pytest.mark.parametrize("cut", ["partition n1", "link n1-followers blocked"])
@pytest.mark.parametrize("text", ["link client-all blocked", "link all delay 2ms", "slow n1"])
def test_milder_fault_on_the_leader_does_not_get_the_election(cut: str, text: str) -> None:
    faults = step(cut, 15, 1, "n1"), step(text, 20, 2, "n1", "n2")

    found = follow(row("." * 20), election(90, 90, "n1 stepped down"), *faults)

    assert [(each.elections, each.detect_ms) for each in found] == [(1, 70), (0, None)]


def test_fault_that_ended_during_the_campaign_has_caused_the_election() -> None:
    faults = replace(step("partition n1", 15, 1, "n1"), ended_ms=87), step("slow n3", 20, 2, "n3")

    found = follow(row("." * 20), election(90, 90, "n2 elected in term 3"), *faults)

    assert [each.elections for each in found] == [1, 0]


def test_kill_from_outside_the_drill_is_no_election_of_a_fault() -> None:
    (found,) = follow(row("." * 20), election(60, 90), step("link all delay 2ms", 15, 1, "n1"))

    assert found == Failover(injection=1, elections=0)


def test_leader_that_resumes_in_time_leaves_the_next_election_to_the_next_fault() -> None:
    paused = [event(16, "node.paused", "n1"), event(16, "leader.lost", "n1")]
    events = [*paused, event(30, "leader.regained", "n1"), *election(61, 90)]
    faults = replace(step("pause n1", 15, 1, "n1"), ended_ms=29), fault(60, number=2)

    found = follow(row("." * 20), events, *faults)

    assert [(each.elections, each.note) for each in found] == [(0, REGAINED), (1, "")]


@pytest.mark.parametrize(
    ("letters", "left_out", "note"),
    [
        ("....xxxxxx", {"leader.elected", "cluster.ready"}, NOT_ELECTED),
        ("....xxxxxx", {"cluster.ready"}, NOT_COMMITTED),
        ("....xxxxxx", set(), NOT_SERVED),
        ("....xxxxxx....", {"raft.campaign"}, SEEN_LATE),
    ],
)
def test_row_says_why_a_time_is_not_known(letters: str, left_out: set[str], note: str) -> None:
    events = [each for each in election(36, 80) if each["type"] not in left_out]

    (found,) = follow(row(letters), events, fault(35))

    assert found.note == note


def test_request_on_a_slow_way_to_the_leader_belongs_to_the_outage_of_its_kill() -> None:
    operations = answered(row("......xxxxx........."), {due: due + 80 for due in range(0, 200, 10)})
    faults = step("link client-all delay 40ms", 0, 1, "n1"), fault(100, number=2)

    delay, kill = follow(operations, election(101, 145), *faults)

    assert (delay.unavailable_ms, kill.unavailable_ms) == (80, 90)


def test_outage_through_two_elections_shows_in_both_rows() -> None:
    """The second leader is killed before it commits a write."""
    events = [*election(16, 50)[:-1], *election(76, 120, "n2 killed", "n2")]

    found = follow(row("..xxxxxxxxxxx......."), events, fault(15), step("kill n2", 75, 2, "n2"))

    assert [(parts(each), each.unavailable_ms) for each in found] == [
        ((30, 5, 75, 7), 112),
        ((40, 5, 5, 7), 112),
    ]
