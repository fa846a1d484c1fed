"""The evidence with which the wait after a change ends early."""

import pytest

from conclave.tools.explore.objects.rollouts import backlog_of
from conclave.tools.explore.run.cases.delivery import (
    Version,
    busy_until_ms,
    has_received,
    is_in_flight,
)
from tests.tools.explore.objects.test_expected import thing
from tests.tools.explore.recorded import record

MINE = Version("indices/default/mine", 7)


@pytest.mark.parametrize(
    ("verb", "key", "revision", "is_received", "is_awaited"),
    [
        ("event", MINE.key, 6, False, True),
        ("event", MINE.key, 7, True, False),
        ("event", f"{MINE.key}-2", 6, False, False),
        ("event", "services/default/mine", 8, False, False),
        ("get", MINE.key, 7, True, False),
        ("list", "indices", 6, False, False),
        ("list", "indices/default", 8, True, False),
        ("list", "indices/other", 8, False, False),
    ],
)
def test_trace_shows_whether_a_change_has_arrived(verb, key, revision, is_received, is_awaited):
    records = [record(1, verb, key, revision=revision)]

    assert has_received(MINE, records) is is_received
    assert is_in_flight([MINE], records) is is_awaited


def test_request_without_a_response_is_in_flight():
    assert is_in_flight([], [record(1, "update", "pods/a/b", outcome="pending")])


@pytest.mark.parametrize(
    ("verb", "key", "is_work"),
    [
        ("http", "/api/v1/namespaces/default/pods/mine-0/exec", True),
        ("connect", "", True),
        ("create", "events/default/mine.1", False),
    ],
)
def test_operator_is_not_idle_while_it_calls_into_a_pod(verb, key, is_work):
    call = record(100, verb, key, protocol="kubernetes", took_ms=80)

    assert busy_until_ms([call]) == (call.ended_ms if is_work else 0)


def workload(generation, image="a", replicas=3):
    spec, status = {"replicas": replicas, "template": image}, {"observedGeneration": 1}
    metadata = {"uid": "1", "generation": generation}
    return thing("StatefulSet", "a", api="apps/v1", metadata=metadata, spec=spec, status=status)


@pytest.mark.parametrize(
    ("now", "work"),
    [
        ([workload(1)], (0, 0, False)),
        ([workload(2, "b")], (1, 0, False)),
        ([workload(3)], (0, 1, False)),
        ([workload(2, "b", replicas=4)], (0, 0, True)),
        ([], (0, 0, True)),
    ],
)
def test_only_a_new_pod_template_can_wait_for_the_controller_manager(now, work):
    rollouts, reverted, has_other_work = backlog_of([workload(1)], now)

    assert (len(rollouts), len(reverted), has_other_work) == work
