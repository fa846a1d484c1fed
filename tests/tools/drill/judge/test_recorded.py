"""Verdicts on recorded drills of services with a planted weakness, and of their mended twins.

`python -m tests.support.weakness` records them again.
"""

from __future__ import annotations

import msgspec
import pytest

from conclave.tools.check import History
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.service_drills import print_findings
from conclave.tools.drill.judge.judge import measure_run
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.judge.weakness import verdict
from conclave.tools.drill.report.document import Outcome, Report
from tests.support.weakness import CASES, RECORDED, Recorded

EXACT_MS = 800.0
"""Both ends of a time are known to one interval of the probe, and to one of the loop."""


def measured(name: str) -> tuple[Recorded, Report]:
    """The load on etcd is not recorded. It had kept its promises."""
    recorded = msgspec.json.decode((RECORDED / f"{name}.json").read_bytes(), type=Recorded)
    report = measure_run(recorded.run, History())
    return recorded, msgspec.structs.replace(report, exit_code=int(Outcome.PASSED))


def ms_without_newer_value(recorded: Recorded) -> float:
    """The loop sees how long a value stays. It is stale only from the next commit on, which a dead
    leader delays."""
    promises = recorded.run.services[0].promises
    _, _, number = promises.fresh[-1]
    shown_ms = max(dict(promises.commits)[number], recorded.run.injections[0].at_ms)
    return next(at_ms for each, at_ms in promises.commits if each > number) - shown_ms


@pytest.mark.parametrize("name", CASES)
def test_weakness_is_found_unless_it_is_mended(name: str) -> None:
    recorded, report = measured(name)

    found = verdict(recorded.trial(CASES[name].fault), report)

    assert found.found is CASES[name].found, found
    assert bool(found.needs) == (found.found is None)
    if found.found and found.finding.kind != "duplicated":  # that fault comes from the checks
        labels = {each.number: each.label for each in report.faults}
        assert found.finding.text.endswith(f"{labels[found.finding.injection]})")


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case.found])
def test_report_tells_what_a_loop_outside_of_conclave_saw(name: str) -> None:
    recorded, report = measured(name)

    ((figure, seen_ms),) = recorded.outside.items()

    if figure == "stale_max_ms":
        seen_ms -= ms_without_newer_value(recorded)

    reported_ms = getattr(report.services[0], figure)
    assert reported_ms == pytest.approx(seen_ms, abs=EXACT_MS + recorded.late_ms)


def test_holder_that_has_handed_over_to_another_program_is_not_found() -> None:
    recorded, report = measured("lease")

    found = verdict(Trial("lease", recorded.subject, lock_is_free=False), report)

    assert (found.found, found.needs) == (None, "leads")


def test_restart_is_counted_and_is_no_death() -> None:
    (service,) = measured("is-restarted")[1].services

    assert (service.outcome, service.restarts) == ("passed", 1)


def test_error_of_several_weaknesses_names_the_worst_one() -> None:
    found = {}
    for name in ("endpoint", "deaf-leader"):
        recorded, report = measured(name)
        fault = CASES[name].fault
        found[fault] = verdict(recorded.trial(fault), report)

    with pytest.raises(Failure, match=r"the worst: two leaders .* fault \d: pause .*web-\d"):
        print_findings(Session(), "web", found)
