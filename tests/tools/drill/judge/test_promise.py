"""Two leaders, no leader, stale data and lost writes, from answers that the tests make up."""

import pytest

from conclave.tools.drill.judge.excerpt import excerpt, unusual
from conclave.tools.drill.judge.promise import (
    PauseSpan,
    PromiseRun,
    leader_spans,
    silent_leader,
    stale_spans,
    without_pauses,
    writes_of,
)


def answers(replica, text, took_ms=5.0):
    """One answer for each 100 ms: y = yes, n = no, a dot = none was asked."""
    return [
        (replica, 100.0 * place, 100.0 * place + took_ms, letter == "y")
        for place, letter in enumerate(text)
        if letter != "."
    ]


def lengths(kind, leads, ended_ms=1_000.0):
    spans = leader_spans(PromiseRun(leads=tuple(leads), since_ms=10.0), ended_ms)
    return [round(each.length_ms(ended_ms), -2) for each in spans if each.kind == kind]


@pytest.mark.parametrize(
    ("a", "b", "two", "none"),
    [
        ("yyyyyyyyyy", "nnnnnnnnnn", [], []),
        ("yyyyynnnnn", "nnnnyyyyyy", [], []),  # a hand-over between the two answers explains it
        ("yyyyyyynnn", "nnnyyyyyyy", [300], []),
        ("yyyyyyyyyy", "nnnnynnnnn", [0], []),  # asked before and after the other one
        ("yyynnnnnnn", "nnnnnnnyyy", [], [500]),
        ("yyyyyyyyyy", "nnnnnyyyyy", [500], []),
        ("yyynnnnnnn", "nnnnnnnnnn", [], [800]),
    ],
)
def test_two_answers_are_two_leaders_only_if_no_hand_over_explains_them(a, b, two, none):
    leads = answers("a", a) + answers("b", b)

    assert (lengths("two-leaders", leads), lengths("no-leader", leads)) == (two, none)


def test_late_answer_of_the_old_leader_is_no_second_leader():
    leads = [*answers("a", "yyy"), ("a", 300.0, 900.0, True), *answers("b", "nnnnyyyyyy")]

    assert lengths("two-leaders", leads) == []


def test_leader_does_not_lead_while_it_is_suspended():
    suspended = [("a", 100.0 * place, 5_000.0, True) for place in range(3, 50)]
    woken = answers("a", "." * 50 + "yyyn")
    leads = [*answers("a", "yyy"), *suspended, *woken, *answers("b", "n" * 30 + "y" * 30)]

    assert lengths("two-leaders", leads, 6_000.0) == [200]


def test_one_slow_answer_proves_one_moment_of_two_leaders():
    leads = [("a", 100.0, 7_000.0, True), ("a", 7_100.0, 7_105.0, False), *answers("b", "y" * 80)]

    assert lengths("two-leaders", leads, 8_000.0) == [0]


@pytest.mark.parametrize(
    "during",
    [
        answers("a", "..." + "y" * 67),  # a check that reads a file
        [("a", 100.0 * place, 7_001.0, True) for place in range(3, 70)],  # a patient one
        [],
    ],
)
def test_known_pause_is_no_time_with_two_leaders(during):
    woken = answers("a", "." * 70 + "yyn")
    leads = (*answers("a", "yyy"), *during, *woken, *answers("b", "n" * 30 + "y" * 50))

    run = without_pauses(PromiseRun(leads=leads), [PauseSpan("a", 290.0, 7_000.0)])

    assert lengths("two-leaders", run.leads, 8_000.0) == [100]


def stale(seen, ended_ms):
    """Value n is committed at n seconds. Half a second later, the replica answers with `seen`."""
    commits = tuple((number, 1e3 * number) for number in range(1, len(seen) + 1))
    fresh = tuple(("a", 1e3 * place + 500, number) for place, number in enumerate(seen, 1))
    spans = stale_spans(PromiseRun(commits=commits, fresh=fresh), ended_ms)
    return [(each.began_ms, each.ended_ms) for each in spans]


def test_staleness_counts_from_the_commit():
    assert stale([1, 2, 3], 4_000) == []
    assert stale([1, 1, 1, 1, 5], 6_000) == [(2_000, 4_500)]
    assert stale([1, 1, 1, 1], 4_600) == [(2_000, None)]


def test_empty_answer_after_a_restart_is_not_stale_since_the_first_commit():
    assert stale([1, 2, 3, 0, 5], 6_000) == [(4_000, 4_500)]
    assert stale([1, 2, 0, 0, 0], 5_600) == [(3_000, None)]
    assert stale([1, 2, 3, 1, 5], 6_000) == [(2_000, 4_500)]  # an old value is that old


def test_replica_that_is_seldom_asked_is_stale_until_the_end():
    assert stale([1, 1, 1, 1], 5_900) == [(2_000, None)]
    assert stale([1, 1, 1, 1], 9_000) == [(2_000, 4_500)]  # it has stopped answering


def test_unanswered_write_may_go_either_way():
    results = [(1, True, 1), (2, True, 0), (3, True, 2), (4, False, 0), (5, False, 1)]

    writes = writes_of(results)

    assert (writes.acked, writes.unanswered, writes.lost, writes.doubled) == (3, 2, (2,), (3,))


def test_excerpt_keeps_the_explanation_among_routine_and_tracebacks():
    log = [(10.0 * n, f"GET /primary 200 in {n} ms") for n in range(3_000)]
    log += [(21_000.0, f'  File "{letter}.py", in call') for letter in "ghijklmnopqrstuvwxyzGHIJKL"]
    log += [(20_500.0, "demoting self because DCS is not accessible"), (1_000.0, "started")]

    lines = excerpt(list(unusual(sorted(log))), cause_ms=15_000.0, began_ms=21_000.0)

    assert lines == ("demoting self because DCS is not accessible",)


def test_excerpt_keeps_the_reason_when_a_shutdown_fills_the_log():
    log = [(19_000.0, "demoting self because DCS is not accessible")]
    log += [(21_000.0, f"stopping worker {letter}") for letter in "ghijklmnopqrstuvwxyzGHIJKL"]

    lines = excerpt(log, cause_ms=15_000.0, began_ms=21_000.0)

    assert (lines[0], len(lines)) == (log[0][1], 20)


@pytest.mark.parametrize(
    ("a", "b", "silent"),
    [
        ("yy" + "t" * 12 + "nn", "nnnn" + "y" * 12, "a"),
        ("nn" + "t" * 12 + "yy", "y" * 12 + "nnnn", "a"),
        ("yy" + "t" * 12 + "nn", "n" * 15 + "y", ""),  # the other took over afterwards
        ("nn" + "t" * 12 + "nn", "y" * 16, ""),  # a follower
        ("yy" + "t" * 3 + "n" * 11, "nnn" + "y" * 13, ""),  # a moment
        ("yy" + "n" * 14, "nnnn" + "y" * 12, ""),  # paused, or stepped down
    ],
)
def test_leader_whose_check_times_out_may_be_a_second_leader(a, b, silent):
    timeouts = tuple(("a", 100.0 * place) for place, letter in enumerate(a) if letter == "t")
    run = PromiseRun(leads=(*answers("a", a), *answers("b", b)), timeouts=timeouts)

    assert silent_leader(run) == silent
