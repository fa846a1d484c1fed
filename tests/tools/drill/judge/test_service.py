"""Outages of services from the supervisor's events, and the verdict on them."""

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.service import ServiceRun, service_results
from conclave.tools.drill.judge.users import ProbeResult
from conclave.tools.drill.report.document import Outcome
from conclave.tools.drill.view.service import service_rows
from conclave.tools.drill.view.service_summary import untested_figures
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.plan.service import ServiceBudget
from tests.tools.drill.judge.test_judge import play
from tests.tools.drill.row import fault

LOCKD = ServiceRun(name="lockd", probes=20, failed=2)


def event(at_ms, kind, **facts):
    return {"at_ms": at_ms, "type": f"service.{kind}", "node": "lockd", **facts}


OUTAGE = (
    event(130.0, "unavailable", error="HTTP status 503", late_ms=10.0),
    event(175.0, "available", after_ms=50.0),
)
DEATH = event(
    150.0, "exited", expected=False, signal=None, code=3, reason="crashed", detail="no disk"
)


def test_outage_belongs_to_the_fault_before_it():
    (lockd,) = service_results([LOCKD], OUTAGE, [fault(100, 150)], 200.0)

    (outage,) = lockd.outages
    assert (outage.began_ms, outage.ended_ms, outage.injection) == (120, 170, 1)
    assert (lockd.unavailable_max_ms, lockd.unavailable_total_ms) == (50, 50)


def test_outage_that_lasts_counts_until_the_end():
    (lockd,) = service_results([LOCKD], OUTAGE[:1], [fault(100)], 200.0)

    assert lockd.outages[0].ended_ms is None
    assert lockd.unavailable_max_ms == 80


def test_failures_before_the_last_answer_are_no_outage_of_their_own():
    """Requests overlap: one that was sent earlier may fail after a later one was answered."""
    late = (
        event(178.0, "unavailable", error="HTTP status 503", late_ms=8.0),
        event(178.0, "available", after_ms=0.0),
    )

    (lockd,) = service_results([LOCKD], [*OUTAGE, *late], [fault(100, 150)], 200.0)

    assert [each.length_ms(200.0) for each in lockd.outages] == [50]


@pytest.mark.parametrize(("first_ms", "ended_ms"), [(180, 200.0), (50, 110.0)])
def test_outage_before_the_first_step_or_after_the_run_does_not_count(first_ms, ended_ms):
    (lockd,) = service_results([LOCKD], OUTAGE, [fault(first_ms)], ended_ms)

    assert lockd.outages == ()


def test_outage_that_began_before_the_drill_keeps_its_error():
    """No event of the run reports it. A later silence is another outage."""
    failed = [ProbeResult("", 100.0 * number, 5.0, False) for number in range(30)]
    answers = (*failed, ProbeResult("", 3_000.0, 5.0, True), ProbeResult("", 3_100.0, None, False))
    known = replace(LOCKD, answers=answers, early_errors={"": "HTTP status 503"})

    (lockd,) = service_results([known], [], [], 6_100.0)

    assert [each.error for each in lockd.outages] == ["HTTP status 503", "no response for 3.0 s"]


def test_service_that_a_step_killed_has_not_died():
    (lockd,) = service_results([LOCKD], [{**DEATH, "expected": True}], [], 200.0)

    assert lockd.outcome == "passed"


@pytest.mark.parametrize(
    ("known", "outcome", "reason"),
    [
        ({"services": (LOCKD,), "events": OUTAGE}, Outcome.PASSED, ""),
        (
            {"services": (replace(LOCKD, budget=ServiceBudget(unavailable_max_ms=20)),)},
            Outcome.BUDGET,
            "lockd.unavailable_max was 50ms, the limit is 20ms (during fault 1: kill n1)",
        ),
        (
            {"services": (replace(LOCKD, probes=0, budget=ServiceBudget(unavailable_max_ms=20)),)},
            Outcome.VOID,
            "lockd.unavailable_max: unknown",
        ),
        (
            {"services": (LOCKD,), "events": (*OUTAGE, DEATH)},
            Outcome.VIOLATED,
            "service lockd: it exited unexpectedly (exit code 3): no disk"
            " (during fault 1: kill n1)",
        ),
        (
            {"exec_failed": "./check.sh: exit code 1"},
            Outcome.VIOLATED,
            "exec: ./check.sh: exit code 1 (after fault 1: kill n1)",
        ),
    ],
)
def test_services_count_in_the_verdict(known, outcome, reason):
    run, stage = play(**{"events": OUTAGE, **known})

    report = judge_run(run, stage.history())

    assert (report.exit_code, report.reasons[:1]) == (outcome, (reason,) if reason else ())


def test_log_lines_belong_to_their_outage_and_death():
    outage, death = {**OUTAGE[0], "seq": 7}, {**DEATH, "seq": 8}
    known = replace(LOCKD, logs={7: ("refused",), 8: ("no disk",)})

    (lockd,) = service_results([known], (outage, OUTAGE[1], death), [], 200.0)

    assert (lockd.outages[0].log, lockd.log) == (("refused",), ("no disk",))


@pytest.mark.parametrize(("node", "cause"), [("lockd", None), ("n1", 1)])
def test_outage_of_the_cluster_is_not_the_fault_of_a_service(node, cause):
    injected = replace(fault(90), nodes=(node,))
    run, stage = play(lambda it: it.leave(times=1), services=(LOCKD,), injections=(injected,))

    report = judge_run(run, stage.history())

    assert {gap.injection for gap in report.windows} == {cause}


LATE = (
    event(130.0, "unavailable", error="no answer within 60 ms", late_ms=60.0),
    event(131.0, "available", after_ms=20.0),
)
"""The fault met a request that was sent before it. The next request was answered before it."""


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        (OUTAGE, ("lockd", "50 ms", "2", "+70 ms", "-", "HTTP status 503")),
        (LATE, ("lockd", "20 ms", "2", "+0 ms", "-", "no answer within 60 ms")),
    ],
)
def test_row_compares_the_service_with_the_cluster(events, expected):
    faults = (fault(50), fault(100, number=2))
    run, stage = play(services=(LOCKD,), events=events, injections=faults)

    (row,) = service_rows(judge_run(run, stage.history()))

    assert row == expected


def test_single_replica_says_nothing_about_two_leaders():
    alone = replace(LOCKD, promises=PromiseRun(leads=(("lockd", 0.0, 0.0, True),)))

    (lockd,) = service_results([alone], [], [], 200.0)

    assert (lockd.two_leaders_max_ms, lockd.no_leader_max_ms) == (None, 0)
    assert [each.text for each in untested_figures(lockd).items] == [
        "lost writes (writes)",
        "stale reads (fresh)",
        "split brain (replicas)",
    ]


def test_list_without_any_id_points_to_its_format():
    listed = PromiseRun(keys=("writes",), writes=((7, True, 0), (8, True, 0)))
    run, stage = play(services=(replace(LOCKD, promises=listed),))

    report = judge_run(run, stage.history())

    assert report.exit_code == Outcome.VIOLATED
    assert "7 8 (all of them; check that 'list' prints one ID per line)" in report.reasons[0]


def test_service_is_not_cleared_by_a_drill_that_never_began():
    run, stage = play(services=(LOCKD,), void="service lockd does not answer its probe")

    results = {each.name: each.result for each in judge_run(run, stage.history()).checks}

    assert results["service lockd"] == "unchecked"
