"""Linearizable reads share a round, and late answers release no reader."""

from __future__ import annotations

from conclave.node.machine.errors import Refusal, Timeout, TooManyRequests
from conclave.node.requests.reads import RETRY_SECONDS, Reads
from tests.support.member_cluster import Call

Fresh = Call[Refusal | None]


def reader(reads: Reads, now: float = 0.0) -> Fresh:
    call: Fresh = Call()
    reads.add(call, now)
    return call


def make(pending_max: int = 100) -> Reads:
    return Reads(1_000, pending_max, timeout_seconds=5.0)


def test_readers_for_which_there_is_no_time_are_released_later() -> None:
    reads = make()
    readers = [reader(reads) for _ in range(3)]
    reads.confirmed(reads.start(0.0), 7)

    stopped = reads.release(7, lambda: False)
    first = [call.done for call in readers]

    assert (stopped, first, reads.pending) == (True, [True, False, False], 2)
    assert not reads.release(7)
    assert [call.answer for call in readers] == [None] * 3


def test_waiting_readers_share_one_round() -> None:
    reads = make()
    readers = [reader(reads) for _ in range(3)]

    context = reads.start(0.0)
    wants_another = reads.wants_round(0.0)
    reads.confirmed(context, 7)
    before = [call.done for call in readers]
    reads.release(7)

    assert not wants_another
    assert before == [False] * 3
    assert [call.answer for call in readers] == [None] * 3
    assert reads.pending == 0


def test_released_only_when_the_index_is_applied() -> None:
    reads = make()
    call = reader(reads)
    reads.confirmed(reads.start(0.0), 7)

    reads.release(6)
    before = call.done
    reads.release(8)

    assert not before
    assert call.answer is None


def test_late_arrivals_wait_for_the_next_round() -> None:
    reads = make()
    first = reader(reads)
    context = reads.start(0.0)
    second = reader(reads)
    reads.confirmed(context, 7)
    reads.release(7)
    after_first = (first.done, second.done)
    wants = reads.wants_round(0.0)

    reads.confirmed(reads.start(0.0), 8)
    reads.release(8)

    assert after_first == (True, False)
    assert wants
    assert second.answer is None


def test_rounds_wait_for_apply_in_order() -> None:
    reads = make()
    calls = []
    for index in (5, 7, 9):
        calls.append(reader(reads))
        reads.confirmed(reads.start(0.0), index)

    reads.release(7)

    assert [call.done for call in calls] == [True, True, False]


def test_late_answer_counts_only_for_readers_that_came_before_its_round() -> None:
    reads = make()
    first = reader(reads)
    old = reads.start(0.0)
    second = reader(reads)
    early = reads.wants_round(RETRY_SECONDS - 0.01)

    wants = reads.wants_round(RETRY_SECONDS)
    new = reads.start(RETRY_SECONDS)
    reads.confirmed(old, 7)
    reads.release(7)
    after_old = (first.done, second.done)
    reads.confirmed(new, 7)
    reads.release(7)

    assert not early
    assert wants
    assert new != old
    assert after_old == (True, False)
    assert first.answer is None
    assert second.answer is None


def test_answer_to_a_repeated_round_counts_for_the_readers_of_the_first() -> None:
    reads = make()
    call = reader(reads)
    reads.start(0.0)

    reads.confirmed(reads.start(RETRY_SECONDS), 7)
    reads.release(7)

    assert call.answer is None


def test_answer_to_an_earlier_process_releases_no_reader() -> None:
    reads = make()
    call = reader(reads)
    context = reads.start(0.0)

    for foreign in (context - 500, context + 500):
        reads.confirmed(foreign, 7)
    reads.release(7)

    assert not call.done


def test_expired_readers_do_not_block_later_ones() -> None:
    reads = make()
    reader(reads)
    reads.confirmed(reads.start(0.0), 99)
    later = reader(reads, 4.0)
    reads.confirmed(reads.start(4.0), 7)

    reads.expire(5.0)
    reads.release(7)

    assert later.answer is None


def test_duplicate_answer_is_ignored() -> None:
    reads = make()
    call = reader(reads)
    context = reads.start(0.0)

    reads.confirmed(context, 7)
    reads.confirmed(context, 7)
    reads.release(7)

    assert call.answer is None


def test_leader_change_asks_for_all_readers_again() -> None:
    reads = make()
    confirmed = reader(reads)
    reads.confirmed(reads.start(0.0), 7)
    asking = reader(reads)
    context = reads.start(0.0)
    gathering = reader(reads)

    reads.leader_changed()
    reads.confirmed(context, 7)
    reads.release(7)
    before = [call.done for call in (confirmed, asking, gathering)]
    wanted = reads.wants_round(0.0)
    reads.confirmed(reads.start(0.0), 8)
    reads.release(8)

    assert before == [False, False, False]
    assert wanted
    assert [call.answer for call in (confirmed, asking, gathering)] == [None] * 3
    assert reads.pending == 0


def test_leader_change_does_not_extend_deadlines() -> None:
    reads = make()
    early, late = reader(reads, 0.0), reader(reads, 1.0)
    reads.start(1.0)
    later = reader(reads, 2.0)

    reads.leader_changed()
    reads.expire(6.0)

    assert [early.answer, late.answer] == [Timeout()] * 2
    assert not later.done


def test_full_queue_refuses_at_once() -> None:
    reads = make(pending_max=2)
    calls = [reader(reads) for _ in range(3)]

    assert [call.done for call in calls] == [False, False, True]
    assert calls[2].answer == TooManyRequests()


def test_full_queue_has_room_again_after_answers() -> None:
    reads = make(pending_max=1)
    reader(reads)
    reads.confirmed(reads.start(0.0), 7)
    reads.release(7)

    assert not reader(reads).done


def test_expired_reader_is_refused_once_in_every_state() -> None:
    reads = make()
    confirmed = reader(reads)
    reads.confirmed(reads.start(0.0), 7)
    asking = reader(reads, 1.0)
    context = reads.start(1.0)
    gathering = reader(reads, 2.0)
    answers = []
    for now in (5.0, 6.0, 7.0):
        reads.expire(now)
        answers.append([call.done for call in (confirmed, asking, gathering)])

    reads.confirmed(context, 7)
    reads.release(7)

    assert answers == [[True, False, False], [True, True, False], [True, True, True]]
    assert [call.answer for call in (confirmed, asking, gathering)] == [Timeout()] * 3
    assert reads.pending == 0


def test_expired_round_makes_way_for_the_next() -> None:
    reads = make()
    reader(reads)
    reads.start(0.0)
    reads.expire(5.0)
    late = reader(reads, 5.0)

    assert reads.wants_round(5.0)
    reads.confirmed(reads.start(5.0), 1)
    reads.release(1)
    assert late.answer is None


def test_reader_that_asks_again_in_its_answer_waits_for_a_new_round() -> None:
    reads = make()
    calls: list[Fresh] = []

    def again(refusal: Refusal | None) -> None:
        calls.append(reader(reads))

    reads.add(again, 0.0)
    reads.confirmed(reads.start(0.0), 7)
    reads.release(7)

    assert not calls[0].done
    assert reads.wants_round(0.0)
