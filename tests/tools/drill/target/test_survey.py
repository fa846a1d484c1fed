"""A drill does not kill a member whose release then loses data."""

import pytest

from conclave.tools.drill.target.survey import LiveMember, risks


@pytest.mark.parametrize(
    ("version", "faults", "risk"),
    [
        ("3.5.1", {"kill": ["a", "b"]}, "lose data"),
        ("3.5.1", {"kill": ["b"], "stop": ["a"], "pause": ["a"]}, ""),
        ("3.5.4", {"kill": ["a"]}, ""),
        ("3.5.4", {"kill": ["a"], "defrag": ["a"]}, "apply writes twice"),
        ("3.5.6", {"kill": ["a"], "defrag": ["a"]}, ""),
    ],
)
def test_kill_is_a_risk_only_for_an_old_release(version, faults, risk):
    found = "".join(risks([LiveMember(name="a", endpoint="a:2379", version=version)], faults))

    assert risk in found if risk else not found
