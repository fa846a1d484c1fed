"""Verdicts on recorded drills of services with a planted weakness, and of their mended twins.

`python -m tests.support.weakness` records them again.
"""

from __future__ import annotations

import msgspec
import pytest

from conclave.tools.check import History
from conclave.tools.drill.judge.judge import measure_run
from conclave.tools.drill.judge.weakness import verdict
from conclave.tools.drill.report.document import Outcome, Report
from tests.support.weakness import CASES, RECORDED, Recorded

NAMES = sorted(path.stem for path in RECORDED.glob("*.json"))
EXACT_MS = 800.0
"""Both ends of a time are known to one interval of the probe, and to one of the loop."""


def measured(name: str) -> tuple[Recorded, Report]:
    """The load on etcd is not recorded. It had kept its promises."""
    recorded = msgspec.json.decode((RECORDED / f"{name}.json").read_bytes(), type=Recorded)
    report = measure_run(recorded.run, History())
    return recorded, msgspec.structs.replace(report, exit_code=int(Outcome.PASSED))


@pytest.mark.parametrize("name", NAMES)
def test_weakness_is_found_unless_it_is_mended(name: str) -> None:
    recorded, report = measured(name)

    found = verdict(CASES[name].fault, recorded.target, report, lock_is_free=recorded.lock_is_free)

    assert found.found is CASES[name].found, found
    assert bool(found.needs) == (found.found is None)


@pytest.mark.parametrize("name", [name for name in NAMES if CASES[name].found])
def test_report_tells_what_a_loop_outside_of_conclave_saw(name: str) -> None:
    recorded, report = measured(name)

    ((figure, seen_ms),) = recorded.outside.items()

    reported_ms = getattr(report.services[0], figure)
    assert reported_ms == pytest.approx(seen_ms, abs=EXACT_MS + recorded.late_ms)
