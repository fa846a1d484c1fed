"""`conclave diagnose` finds strong faults by endpoints alone. `make blind-test` tries many more."""

from __future__ import annotations

import pytest

from tests.sequences.blind.plan import Case, Fault
from tests.sequences.blind.run import Options, run_case

pytestmark = [pytest.mark.e2e, pytest.mark.quiet]


@pytest.mark.parametrize(
    ("engine", "fault"),
    [
        ("conclave", Fault("disk", "slow-fsync", place=1, strength=400)),
        ("conclave", Fault("network", "link-delay", place=2, strength=200)),
        ("etcd", Fault("down", "kill", place=1)),
    ],
    ids=["disk", "network", "down"],
)
def test_diagnosis_names_the_hidden_fault(engine: str, fault: Fault) -> None:
    result = run_case(Case("single", 0, engine, 3, (fault,)), Options(duration="3s"))

    assert result.diagnosis, result.reason
    # A busy machine may add a true cause of its own.
    assert any(map(result.expected[0].matches, result.causes)), result.causes
