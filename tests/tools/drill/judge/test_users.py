"""How the users of a service were served, from the answers to its probes."""

import pytest

from conclave.tools.drill.judge.service import ServiceRun, service_results
from conclave.tools.drill.judge.users import ProbeResult, by_probe, silences, worst_second
from tests.tools.drill.row import fault


def steady(until_ms, every_ms=100.0, took_ms=10.0, probe=""):
    """Answers to probes at regular moments."""
    return [
        ProbeResult(probe, n * every_ms, took_ms, True) for n in range(int(until_ms / every_ms))
    ]


def judged(answers, *injections, ended_ms=4_000.0, **known):
    run = ServiceRun(name="shop", probes=len(answers), answers=tuple(answers), **known)
    (result,) = service_results([run], [], injections, ended_ms)
    return result


def test_partial_failures_have_a_share_in_all_during_the_fault_and_in_the_worst_second():
    answers = steady(4_000)
    answers[10:20] = [
        ProbeResult("", each.sent_ms, 10.0, n % 2 == 0) for n, each in enumerate(answers[10:20])
    ]

    shop = judged(answers, fault(1_000, 2_000))

    assert shop.failed_share == 5 / 40
    assert shop.failed_worst_second == 5 / 10
    assert [(each.phase, each.requests, each.failed) for each in shop.phases] == [
        ("before", 10, 0),
        ("during", 10, 5),
        ("after", 20, 0),
    ]


def test_slow_answers_are_shown_for_the_fault_that_caused_them():
    answers = steady(4_000)
    answers[10:20] = [ProbeResult("", each.sent_ms, 480.0, True) for each in answers[10:20]]

    shop = judged(answers, fault(1_000, 2_000))

    assert shop.unavailable_max_ms == 0
    assert (shop.p50_ms, shop.p99_ms) == (480, 480)
    assert [each.p99_ms for each in shop.phases] == [10, 480, 10]


def test_worst_probe_counts():
    answers = [*steady(4_000, probe="read"), *steady(4_000, took_ms=300.0, probe="write")]

    shop = judged(answers, fault(1_000, 2_000))

    assert shop.p99_ms == 300
    assert {each.probe for each in shop.phases} == {"read", "write"}


def test_probe_that_waits_at_the_end_shows_an_outage():
    answers = [*steady(1_000), *(ProbeResult("", n * 100.0, None, False) for n in range(10, 40))]

    shop = judged(answers, fault(1_000))

    assert shop.unavailable_max_ms == 3_000
    assert shop.outages[0].ended_ms is None


def test_request_sent_just_before_the_end_is_not_judged():
    assert len(by_probe([*steady(900), ProbeResult("", 950.0, None, False)], 1_000.0)[""]) == 9


def test_users_who_all_wait_for_long_have_an_outage_although_no_probe_fails():
    """Their probe has more time than they have."""
    hung = [ProbeResult("", 100.0 * n, 3_000.0 - 100.0 * n, True) for n in range(10, 30)]

    assert list(silences([*steady(1_000), *hung], 1_000.0, 4_000.0)) == [(1_000.0, 3_000.0)]


def test_service_that_is_always_slow_has_no_outage():
    answers = steady(60_000, every_ms=3_000.0, took_ms=1_500.0)

    assert list(silences(answers, 30_000.0, 60_000.0)) == []


@pytest.mark.parametrize(
    ("failed", "worst"), [((), 0.0), ((0,), 0.1), ((3, 4, 12, 13), 0.3), (range(40), 1.0)]
)
def test_worst_second_may_begin_at_any_request(failed, worst):
    answers = [ProbeResult("", 100.0 * n, 1.0, n not in failed) for n in range(40)]

    assert worst_second(answers) == worst


def test_service_that_stays_silent_after_all_faults_is_down():
    assert judged(steady(4_000), fault(1_000, 2_000), down="HTTP status 503").outcome == "down"


def test_failures_before_the_first_fault_do_not_count():
    answers = [ProbeResult("", each.sent_ms, 10.0, each.sent_ms >= 500) for each in steady(4_000)]

    shop = judged(answers, fault(1_000, 2_000))

    assert (shop.failed_share, shop.failed_worst_second) == (0, 0)
    assert shop.phases[0].failed == 5
