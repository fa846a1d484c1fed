"""Two leaders and no leader, from responses that the tests make up."""

import pytest

from conclave.tools.scenario.measure.events import PauseSpan
from conclave.tools.scenario.measure.leaders import (
    PromiseRun,
    leader_spans,
    silent_leader,
    without_pauses,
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
