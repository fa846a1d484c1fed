"""A workload's status is compared when `minReadySeconds` has passed."""

import pytest

from conclave.tools.explore.objects.timers import has_timer
from tests.tools.explore.objects.test_expected import CUSTOM, differences, taught, thing


def workload(seconds, kind="StatefulSet", api="apps/v1", **status):
    return thing(kind, "a", api=api, spec={"minReadySeconds": seconds}, status=status)


@pytest.mark.parametrize(
    ("stored", "is_awaited"),
    [
        (workload(5, readyReplicas=1), True),
        (workload(5, "Deployment", readyReplicas=2, availableReplicas=1), True),
        (workload(5, "DaemonSet", numberReady=1), True),
        (workload(5, readyReplicas=1, availableReplicas=1), False),
        (workload(5, replicas=1), False),
        (workload(0, readyReplicas=1), False),
        (workload(60, readyReplicas=1), False),
        (workload(5, api=CUSTOM, readyReplicas=1), False),
    ],
)
def test_only_a_pod_that_is_soon_available_is_awaited(stored, is_awaited):
    assert has_timer([stored]) is is_awaited


@pytest.mark.parametrize(("seconds", "count"), [(30, 1), (31, 0)])
def test_availability_is_compared_only_if_it_is_awaited(seconds, count):
    expected = taught([workload(seconds)])

    assert len(differences(expected, workload(seconds, availableReplicas=1))) == count
