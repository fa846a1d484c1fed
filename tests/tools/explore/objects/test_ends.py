"""A state that differs between clean runs is a result, and a random value is not."""

from math import inf

import pytest

from conclave.tools.explore.objects.expected import Expected
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.unclear.ends import Ends, states_of
from tests.tools.explore.objects.test_expected import thing


def condition(status, reason="Any"):
    return {"conditions": [{"type": "Synced", "status": status, "reason": reason}]}


def members(key, *values):
    return {"members": [{"name": f"m{number}", key: it} for number, it in enumerate(values)]}


@pytest.mark.parametrize(
    ("first", "second", "is_split"),
    [
        ({"phase": "Running"}, {"phase": "Pending"}, True),
        ({"phase": "Running"}, {}, True),
        ({"state": "up"}, {"state": "waits for 2 pods"}, True),
        ({"lifecycle": "Serving"}, {"lifecycle": "WarmingUp"}, True),
        ({"ready": True}, {"ready": False}, True),
        ({"initialized": True}, {}, True),
        ({"readyReplicas": 3}, {"readyReplicas": 2}, True),
        (condition("True"), condition("False"), True),
        (members("ready", True, True), members("ready", True, False), True),
        (members("leads", False, True), members("leads", True, False), False),
        (condition("True", "Created"), condition("True", "Updated"), False),
        (condition("False"), {}, False),
        ({"nodes": {"a81f": {"state": "Up"}}}, {"nodes": {"7c2e": {"state": "Up"}}}, False),
        ({"token": "xkcq", "retries": 1}, {"token": "bwzr", "retries": 2}, False),
        ({"status": "up after 12ms"}, {"status": "up after 31ms"}, False),
        ({"ignored": True}, {"ignored": False}, False),
    ],
)
def test_only_a_state_splits_the_clean_runs(first, second, is_split):
    ends, expected = Ends(), Expected(["status.ignored"])
    for status in (first, second):
        objects = expected.objects_of(Snapshot([thing("Database", "a", status=status)]))
        ends.take(1, states_of(objects, expected.is_ignored), inf)

    assert any(each.is_final for each in ends.splits()) is is_split


@pytest.mark.parametrize(
    ("name", "waits"),
    [
        ("Ready", False),
        ("ReconcileSuccess", False),
        ("Synced", False),
        ("NotSynced", True),
        ("Unsuccessful", True),
        ("Running", True),
    ],
)
def test_run_that_reports_success_does_not_wait_for_the_failure_of_another(name, waits):
    def states(status):
        database = thing("Database", "a", status={"conditions": [{"type": name, "status": status}]})
        return states_of(Expected([]).objects_of(Snapshot([database])), lambda *_: False)

    ends = Ends()
    ends.take(1, states("False"), 2.0)
    assert ends.needs_wait(1, states("True")) is waits

    ends.take(1, states("True"), 2.0)
    assert ends.needs_wait(1, states("False"))
