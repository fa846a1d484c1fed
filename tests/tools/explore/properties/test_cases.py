"""The cases that follow from the objects of a clean run."""

import json

from conclave.tools.explore.objects.expected import Expected
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import read_stored
from conclave.tools.explore.properties.cases import CleanObjects, StepObjects
from conclave.tools.explore.properties.cleanup import Cleanup
from conclave.tools.explore.properties.repair import Repair
from conclave.tools.explore.properties.updates import Updates


def stored(kind, name, owner=None, version="v1", labels=None, **content):
    metadata = {"name": name, "namespace": "default", "uid": f"{kind}-{name}", "labels": labels}
    metadata["ownerReferences"] = [{"kind": "Any", "uid": owner.uid}] if owner else []
    document = {"apiVersion": version, "kind": kind, "metadata": metadata, **content}
    return read_stored(json.dumps(document).encode())


def queue(name, size=1):
    return stored("Queue", name, version="example.com/v1", spec={"size": size})


SCHEMA = {"properties": {"spec": {"properties": {"size": {"type": "integer"}}}}}
DEFINITION = stored(
    "CustomResourceDefinition",
    "queues.example.com",
    version="apiextensions.k8s.io/v1beta1",
    spec={
        "group": "example.com",
        "names": {"kind": "Queue"},
        "versions": [{"name": "v1"}],
        "validation": {"openAPIV3Schema": SCHEMA},
    },
)


def objects_of(*steps, masked=()):
    """A step has the user's new objects, those of the services, and all that are present."""
    found = [
        StepObjects(number, number, Snapshot(present=[DEFINITION, *present]), of_user, of_services)
        for number, (of_user, of_services, present) in enumerate(steps, 1)
    ]
    return CleanObjects(len(steps), found, Expected().titles, lambda *place: place in masked)


def test_sample_is_changed_after_the_steps_that_only_create_objects():
    mine, password = queue("mine"), stored("Secret", "password")
    clean = objects_of(
        ([mine], [], [mine]),
        ([password], [], [mine, password]),
        ([], [], [queue("mine", 2), password]),
    )

    assert {(each.subject, each.after) for each in Updates().cases(clean)} == {
        ("Queue default/mine metadata.labels", 2),
        ("Queue default/mine metadata.annotations", 2),
        ("Queue default/mine spec.size", 2),
    }


def test_claims_and_shared_objects_may_outlive_a_sample():
    mine, other = queue("db"), queue("db-old")
    owned = stored("Service", "front", mine)
    children = [
        owned,
        stored("ConfigMap", "routes", owned),
        stored("ConfigMap", "db-settings"),
        stored("Secret", "f3a9", labels={"queue": "db"}),
        stored("PersistentVolumeClaim", "db-data"),
        stored("ServiceAccount", "shared"),
        stored("ConfigMap", "db-old-settings"),
        stored("ConfigMap", "db-notes", other),
    ]

    case, _ = Cleanup().cases(objects_of(([mine, other], children, [mine, other, *children])))

    assert [each.partition("/")[2] for each in case.own] == [
        "front",
        "routes",
        "db-settings",
        "f3a9",
    ]
    assert case.others == ["PersistentVolumeClaim default/db-data", "ServiceAccount default/shared"]


def test_repair_leaves_out_claims_jobs_secret_values_and_masked_fields():
    mine = queue("mine")
    children = [
        stored("ConfigMap", "mine", mine, data={"random": "1", "size": "1"}),
        stored("Secret", "mine", mine, data={"password": "YQ=="}),
        stored("PersistentVolumeClaim", "mine", mine),
        stored("Job", "mine", mine, version="batch/v1"),
    ]
    masked = [("ConfigMap default/mine", "data.random")]

    clean = objects_of(([mine], children, [mine, *children]), masked=masked)

    assert [each.subject for each in Repair().cases(clean)] == [
        "ConfigMap default/mine",
        "ConfigMap default/mine data.size",
        "Secret default/mine",
    ]


def test_repair_edits_a_field_that_the_controller_has_updated():
    def deployment(replicas):
        template = {"spec": {"containers": [{"name": "a", "image": "a:1"}]}}
        spec = {"replicas": replicas, "template": template}
        return stored("Deployment", "mine", queue("mine"), version="apps/v1", spec=spec)

    created = [queue("mine")], [deployment(1)], [queue("mine"), deployment(1)]
    scaled = [], [], [queue("mine", 2), deployment(2)]

    _, without_change = Repair().cases(objects_of(created))
    _, with_change = Repair().cases(objects_of(created, scaled))

    assert without_change.edit.value == "a:1-edited"
    assert (with_change.edit.field, with_change.edit.value) == ("spec.replicas", 2)


def test_child_that_outlives_a_deletion_in_the_steps_is_a_leftover():
    mine, leaked = queue("mine"), stored("ConfigMap", "mine")

    clean = objects_of(([mine], [leaked], [mine, leaked]), ([], [], [leaked]))

    assert list(clean.leftovers()) == [(2, "Queue default/mine", "ConfigMap default/mine")]
