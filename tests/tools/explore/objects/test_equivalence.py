"""Neither the words for generated values nor the scheduler make a difference."""

import pytest

from conclave.tools.explore.objects.children import flat
from conclave.tools.explore.objects.expected import Expected
from conclave.tools.explore.objects.snapshot import Snapshot
from tests.tools.explore.objects.test_expected import DAYS, differences, generated, taught, thing

IP = "198.19.252.1"
POD = thing("Pod", "a", status={"podIP": IP})
ON_HOST = thing("Pod", "a", spec={"hostNetwork": True}, status={"podIP": IP})
ASKED = {"managedFields": [{"manager": "a", "fieldsV1": {"f:spec": {"f:clusterIP": {}}}}]}
FIXED = thing("Service", "a", metadata=ASKED, spec={"clusterIP": IP})
NAMED = generated("Pod", "a-")


@pytest.mark.parametrize("holder", [POD, ON_HOST, FIXED, NAMED])
def test_values_that_are_equal_as_stored_are_equal(holder):
    other = thing("ConfigMap", "b", data={"url": f"{IP}:80", IP: holder.uid, holder.name: "x"})

    assert differences(taught([other]), other, deleted=[holder]) == []


def test_time_that_is_near_in_only_one_run_is_equal():
    other = thing("ConfigMap", "b")

    assert taught([other]).differences(1, Snapshot([other], days={"2026-01-02"})) == []


@pytest.mark.parametrize(("holder", "before"), [(POD, [POD]), (ON_HOST, []), (FIXED, [])])
def test_unchanged_child_keeps_its_flat_value(holder, before):
    child = thing("ConfigMap", "b", data={"url": IP})
    moments = Snapshot([child, *before]), Snapshot([child], [holder], [holder])

    first, second = (flat(Expected().objects_of(each)) for each in moments)

    assert second.items() <= first.items()


def placed(nodes, reported, spec=()):
    created = [thing("Pod", f"db-{number}", spec=dict(spec)) for number in range(2)]
    pods = [
        thing("Pod", pod.name, metadata={"uid": pod.uid}, spec={"nodeName": f"n{node}"})
        for pod, node in zip(created, nodes, strict=True)
    ]
    status = {pod.name: f"on n{node}" for pod, node in zip(pods, reported, strict=True)}
    return Snapshot([*pods, thing("Database", "a", status=status)], created=created, days=DAYS)


@pytest.mark.parametrize(
    ("run", "count"),
    [
        (placed("21", "21"), 0),
        (placed("32", "32"), 0),
        (placed("12", "22"), 1),
        (placed("21", "31"), 1),
        (placed("33", "33", {"nodeName": "n3"}), 2),
    ],
)
def test_value_may_name_another_node_only_if_the_scheduler_has_put_its_pod_there(run, count):
    expected = Expected()
    expected.learn(1, placed("12", "12"))

    assert len(expected.differences(1, run)) == count
