"""When a drill has found a weakness of a service."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from conclave.tools.cli.service_drills import cost_text
from conclave.tools.drill.judge.weakness import Finding, finding, verdict
from conclave.tools.drill.library.weakness import WEAKNESSES, Subject, service_drill
from conclave.tools.drill.plan.file import read_drill, write_drill
from conclave.tools.drill.plan.step import Link
from conclave.tools.drill.plan.validate import validate_drill
from conclave.tools.drill.report.document import (
    Outcome,
    Report,
    ServiceOutage,
    ServiceResult,
    ServiceSpan,
)
from tests.support.drill_report import leader_kill

NODES = ("n1", "n2", "n3")


def report(
    began_ms: float, ended_ms: float | None, failed: int = 0, p99_ms: float = 50.0
) -> Report:
    """Return the report of a drill with one fault, from 1 s to 9 s, and one outage of a service."""
    known = leader_kill()
    fault = replace(known.injections[0], harmful=True, at_ms=1_000.0, ended_ms=9_000.0)
    outage = ServiceOutage(began_ms=began_ms, ended_ms=ended_ms, error="503")
    service = ServiceResult(
        name="web",
        outcome="passed",
        unavailable_max_ms=0.0,
        unavailable_total_ms=0.0,
        probes=100,
        failed=failed,
        failed_share=failed / 100,
        p99_ms=p99_ms,
        outages=(outage,),
    )
    return replace(
        known, exit_code=0, duration_ms=20_000.0, injections=(fault,), services=(service,)
    )


@pytest.mark.parametrize(
    ("began_ms", "ended_ms", "failed", "lasting", "found"),
    [
        (1_000, 3_000, 5, False, False),
        (1_000, 9_000, 5, False, True),
        (1_000, 1_100, 30, False, True),
        (1_000, 10_000, 50, True, False),
        (1_000, None, 50, True, True),
    ],
)
def test_weakness_is_an_outage_that_others_would_not_have(
    began_ms: float, ended_ms: float | None, failed: int, lasting: bool, found: bool
) -> None:
    assert finding(report(began_ms, ended_ms, failed), "web", lasting=lasting).found is found


def test_client_that_stays_with_a_slow_member_is_weak() -> None:
    assert finding(report(1_000, 1_100, p99_ms=4_000.0), "web", lasting=False).found


def test_void_drill_decides_nothing() -> None:
    void = replace(report(0, 1), exit_code=int(Outcome.VOID), reasons=("too busy",))

    found = finding(void, "web", lasting=False)

    assert (found.found, found.reason) == (None, "too busy")


@pytest.mark.parametrize("fault", WEAKNESSES)
def test_ready_made_drill_is_valid_and_can_be_repeated(fault: str) -> None:
    drill = service_drill(fault, Subject("web", NODES, 5_000.0))

    validate_drill(drill, NODES)

    assert read_drill(write_drill(drill), "x.yaml", {}) == drill
    assert drill.title.startswith("Finds a client that ")


def elected(*leaders: tuple[str, float, float]) -> Report:
    """Return the report of two replicas that led at these times; "" = none did."""
    known = report(0, 0)
    spans = tuple(
        ServiceSpan(
            kind="leader" if name else "no-leader",
            replicas=(name,) if name else (),
            began_ms=began_ms,
            ended_ms=ended_ms,
        )
        for name, began_ms, ended_ms in leaders
    )
    service = replace(known.services[0], replicas=("a", "b"), spans=spans)
    fault = replace(known.injections[0], nodes=("a",))
    return replace(known, injections=(fault,), services=(service,))


STAYS = elected(("a", 0, 20_000))
HANDS_OVER = elected(("a", 0, 4_000), ("", 4_000, 5_000), ("b", 5_000, 20_000))
WAITS = elected(("a", 0, 6_000), ("", 6_000, 9_500), ("b", 9_500, 20_000))


@pytest.mark.parametrize(
    ("fault", "keys", "lease_s", "known", "reason"),
    [
        ("kill", "leads replicas", 3, STAYS, ""),
        ("kill", "leads replicas", 3, HANDS_OVER, ""),
        ("kill", "leads replicas", 3, WAITS, "no replica led again before a fault had ended"),
        ("quorum", "leads replicas", 3, WAITS, ""),
        ("kill", "leads replicas writes", 20, STAYS, "or --allowed 17s"),
        ("quorum", "leads replicas", 20, STAYS, "its lease of 20 s hides so short a fault"),
        ("kill", "leads replicas fresh", 20, STAYS, ""),
        ("kill", "leads replicas", 0, STAYS, "answered without etcd"),
        ("kill", "leads", 3, STAYS, "answered without etcd"),
        ("kill", "probe writes", 3, STAYS, "answered without etcd"),
        ("lease", "leads replicas", 3, HANDS_OVER, ""),
        ("lease", "leads replicas", 3, STAYS, "no other replica took over"),
        ("leader-cut", "leads replicas", 3, STAYS, "no other replica took over"),
    ],
)
def test_no_needs_a_fault_that_the_checks_could_notice(
    fault: str, keys: str, lease_s: float, known: Report, reason: str
) -> None:
    found = verdict(fault, Subject("web", NODES, 1e3 * lease_s, keys.split()), known, blind=True)

    assert found.found is (None if reason else False)
    assert reason in found.reason


def test_cost_says_which_times_count_only_after_the_fault() -> None:
    cost = Finding(found=False, outage_ms=200, failed_share=0.48, no_leader_ms=900)

    assert cost_text(cost, lasting=False) == "200 ms out, no leader 900 ms, 48% failed"
    assert (
        cost_text(cost, lasting=True) == "48% failed, after the fault: 200 ms out, no leader 900 ms"
    )


def test_lost_answers_meet_more_than_the_next_write() -> None:
    steps = service_drill("answer", Subject("web", NODES, 0.0)).steps

    assert [step.count for step in steps if isinstance(step, Link)] == [1, 1, 0]


@pytest.mark.parametrize(("ended_ms", "found"), [(9_200, False), (None, True)])
def test_value_that_a_restore_brings_back_is_no_weakness(
    ended_ms: float | None, found: bool
) -> None:
    known = report(0, 0)
    stale = ServiceSpan(kind="stale", replicas=("web",), began_ms=500, ended_ms=ended_ms)
    known = replace(
        known,
        injections=(replace(known.injections[0], verb="exec", harmful=False),),
        services=(replace(known.services[0], stale_max_ms=8_700, spans=(stale,)),),
    )

    assert verdict("restore", Subject("web", NODES, 0.0, ["fresh"]), known).found is found
