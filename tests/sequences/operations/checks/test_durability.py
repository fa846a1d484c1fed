"""The orders of syncs and renames that the generator accepts."""

import pytest

from tests.sequences.operations.checks.durability import SUCCESS, violations_in
from tests.sequences.operations.shell import WORK

NODE, STORE, TABLE = (1, 1, 60, 0), (1, 2, 60, 0), (1, 3, 4096, 0)
RECORDS = {
    "node": [7, "sync", NODE],
    "store": [7, "sync", STORE],
    "table": [7, "sync", TABLE],
    "half": [7, "sync", (1, 3, 2048, 0)],
    "rename": [7, "rename", f"{WORK}/volume/data/n1/db", NODE, {"": STORE, "/table": TABLE}],
    "success": SUCCESS,
}


@pytest.mark.parametrize(
    ("order", "is_durable"),
    [
        ("table store rename node success", True),
        ("table store rename", True),
        ("table store rename success node", True),
        ("store rename table node success", False),
        ("half store rename node success", False),
        ("table rename node success", False),
        ("table store node rename success", False),
        ("table store rename store success node", False),
    ],
)
def test_store_is_synced_before_its_rename_and_its_directory_after(order, is_durable):
    violations = list(violations_in([RECORDS[name] for name in order.split()]))

    assert (not violations) == is_durable
