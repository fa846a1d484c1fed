"""Some cases of `make repair-test`, so that each row of its table has a real fault."""

import pytest

from tests.sequences.repairs.plan import Case
from tests.sequences.repairs.run import run_case
from tests.support.etcd_choice import chosen_etcd

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(400)]
LONG = pytest.mark.long


@pytest.mark.parametrize(
    ("case", "last_step"),
    [
        (Case(1, "etcd", 3, ("damage",)), "replace"),
        pytest.param(Case(2, "conclave", 3, ("alter",)), "replace", marks=LONG),
        pytest.param(Case(3, "conclave", 3, ("history",), True), "compact", marks=LONG),
        pytest.param(Case(4, "connected", 3, ("lose", "kill")), "replace", marks=LONG),
        pytest.param(Case(5, "etcd", 3, ("slow-disk",)), "transfer", marks=LONG),
    ],
    ids=lambda each: "-".join(each.methods) if isinstance(each, Case) else each,
)
def test_fault_is_repaired_without_a_command(case, last_step):
    result = run_case(case, chosen_etcd().path)

    assert (result.seconds is not None, result.harms) == (True, []), str(result)
    assert any(each.startswith(last_step) for each in result.steps), result
