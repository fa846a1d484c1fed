"""The work of Kubernetes that metrics and objects show."""

from datetime import UTC, datetime, timedelta

import pytest

from conclave.tools.kube.idle import delayed, queues
from conclave.tools.kube.idle.kinds import kinds_of

THEN = "2026-01-01T00:00:00Z"
SOON = datetime(2026, 1, 1, 0, 0, 1, tzinfo=UTC)
LATE = SOON + timedelta(minutes=1)


def counters(queue, added, finished):
    return (
        f'workqueue_adds_total{{name="{queue}"}} {added}\nworkqueue_depth{{name="{queue}"}} 0\n'
        f'workqueue_work_duration_seconds_count{{name="{queue}"}} {finished}\n'
    )


def test_controller_has_work_until_each_item_is_finished():
    metrics = counters("job", "1e+06", 999999) + counters("deployment", "1e+06", "1e+06")

    assert queues.busy_queues(metrics) == ["job"]


def test_controllers_have_started_when_the_garbage_collector_has_seen_an_object():
    assert not queues.has_started(counters("job", 1, 1))
    assert not queues.has_started(counters("garbage_collector_graph_changes", 5, 0))
    assert queues.has_started(counters("garbage_collector_graph_changes", 5, 1))


@pytest.mark.parametrize(("queue", "waits"), [("backoff", True), ("unschedulable", False)])
def test_unschedulable_pod_is_no_work(queue, waits):
    assert queues.has_pods_to_place(f'\nscheduler_pending_pods{{queue="{queue}"}} 1\n') == waits


def test_deleted_namespace_is_work_until_it_waits_for_a_finalizer():
    new = {"metadata": {"name": "mine", "deletionTimestamp": THEN}}
    tried = new | {"status": {"conditions": [{"type": "NamespaceContentRemaining"}]}}
    held = ["secrets/mine/held"]

    assert delayed.of_namespace(new, held, SOON) == "namespace mine is being deleted"
    assert delayed.of_namespace(tried, ["namespaces/mine"], SOON)
    assert not delayed.of_namespace(tried, held, SOON)
    assert not delayed.of_namespace(new, [], LATE)


def test_finished_pod_is_work_until_its_job_has_counted_it():
    status = {"phase": "Succeeded", "conditions": [{"type": "Ready", "lastTransitionTime": THEN}]}
    pod = {"metadata": {"name": "a", "finalizers": [delayed.JOB_TRACKING]}, "status": status}

    assert delayed.of_job_pod(pod, SOON)
    assert not delayed.of_job_pod(pod, LATE)
    assert not delayed.of_job_pod(pod | {"metadata": {"name": "a"}}, SOON)
    assert not delayed.of_job_pod(pod | {"status": status | {"phase": "Running"}}, SOON)


def test_new_pod_is_work_until_the_scheduler_has_tried_it():
    pod = {"metadata": {"name": "a", "creationTimestamp": THEN}, "spec": {}}
    refused = {"conditions": [{"type": "PodScheduled", "status": "False"}]}

    assert delayed.of_unbound_pod(pod, SOON)
    assert not delayed.of_unbound_pod(pod, LATE)
    assert not delayed.of_unbound_pod(pod | {"status": refused}, SOON)
    assert not delayed.of_unbound_pod(pod | {"spec": {"schedulerName": "mine"}}, SOON)


def test_only_served_versions_of_accepted_definitions_are_kinds():
    versions = [{"name": "v1", "served": False}, {"name": "v2", "served": True}]
    spec = {"group": "example.com", "names": {"plural": "things"}, "versions": versions}
    new = {"metadata": {"uid": "1", "generation": 1}, "spec": spec, "status": {"conditions": None}}
    refused = {"conditions": [{"type": "NamesAccepted", "status": "False"}]}

    assert [each.path for each in kinds_of(new)] == ["/apis/example.com/v2/things"]
    assert not [*kinds_of(new | {"status": refused})]
