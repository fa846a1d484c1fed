"""Stale data, lost writes and log excerpts, from responses that the tests make up."""

from conclave.tools.drill.judge.excerpt import excerpt, unusual
from conclave.tools.drill.judge.promise import stale_spans, writes_of
from conclave.tools.scenario.measure.leaders import (
    PromiseRun,
)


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
