"""The writes of a clean run decide in which step a late write arrives."""

import pytest

from conclave.tools.explore.faults.late import changes_after, overtaking_writes
from conclave.tools.explore.model.server import API_SERVER
from tests.tools.explore.recorded import record, run_of


@pytest.mark.parametrize(
    ("writes", "overtaking"),
    [
        ("11 patch 1, 12 patch 2, 21 patch 3", [11, 12]),
        ("11 patch 1, 21 patch 1, 31 patch 2", [11, 21, 31]),
        ("11 create 1, 12 delete 2, 21 create 3", [11]),
        ("11 delete 1, 12 patch 2, 21 create 3, 31 patch 4", [11, 12, 21]),
    ],
    ids=["next change", "other value", "deletion", "successor"],
)
def test_late_write_waits_for_the_changes_that_it_can_damage(writes, overtaking):
    rows = (each.split() for each in writes.split(","))
    records = [record(int(at), verb, "pods/a/b", content=content) for at, verb, content in rows]
    clean = run_of(records, (10, 20, 30))

    later = changes_after(records[0], records, clean, API_SERVER)

    assert [each.time_ms for each in overtaking_writes(records[0], later, clean, 30)] == overtaking
