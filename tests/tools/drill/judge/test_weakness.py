"""When a drill has found a weakness of a service."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.weakness import finding
from conclave.tools.drill.library.weakness import WEAKNESSES, Subject, service_drill
from conclave.tools.drill.plan.file import read_drill, write_drill
from conclave.tools.drill.plan.validate import validate_drill
from conclave.tools.drill.report.document import Outcome, Report, ServiceOutage, ServiceResult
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
