"""The fields of a custom resource, and the values that a search makes up for them."""

import pytest

from conclave.tools.explore.properties.desired import (
    desired_of,
    merged,
    patch_between,
    to_create,
    with_value,
)
from conclave.tools.explore.properties.schema import fields_in

TEXT, NUMBER = {"type": "string"}, {"type": "integer"}
QUANTITY = {"x-kubernetes-int-or-string": True, "pattern": r"^[0-9]+([KMG]i|m)?$"}


def object_of(*required, **fields):
    return {"type": "object", "properties": fields, "required": list(required)}


def type_with(names):
    return object_of(**dict.fromkeys(names.split(), TEXT))


def list_of(items):
    return {"type": "array", "items": items}


def specs_after(schema, spec):
    """Return the specs after each edit, by the field."""
    desired = desired_of({"metadata": {}, "spec": spec})
    return {
        field.name.removeprefix("spec."): [
            with_value(desired, edit.path, edit.value)["spec"] for edit in field.edits
        ]
        for field in fields_in(object_of(spec=schema), desired)
        if field.name.startswith("spec.")
    }


def values_of(name, schema, old=None):
    specs = specs_after(object_of(**{name: schema}), {} if old is None else {name: old})
    return [spec.get(name) for spec in specs[name]]


@pytest.mark.parametrize(
    ("name", "schema", "old", "values"),
    [
        ("size", NUMBER, 3, [4, 5, None]),
        ("size", NUMBER | {"maximum": 3, "default": 3}, 3, [2]),
        ("port", NUMBER, None, [18_001, 18_002]),
        ("debug", {"type": "boolean"}, None, [True, False]),
        ("mode", TEXT | {"enum": ["a", "b", "c"]}, "b", ["a", "c", None]),
        ("team", TEXT, None, ["test-team-1", "test-team-2"]),
        ("team", TEXT | {"maxLength": 3}, None, ["one", "two"]),
        ("image", TEXT, "redis:7.2", ["redis:7.3", "redis:7.4", None]),
        ("wait", TEXT | {"pattern": "^[0-9]+s$"}, None, ["41s", "42s"]),
        ("code", TEXT | {"pattern": "^[A-Z]{9}$"}, None, []),
        ("storage", QUANTITY, "10Gi", ["11Gi", "12Gi", None]),
        ("imagePullPolicy", TEXT, None, ["Always", "Never"]),
        ("storageClassName", TEXT, None, []),
        ("flags", list_of(TEXT), ["a"], [["a", "test-flags-1"], ["a", "test-flags-2"], None]),
    ],
)
def test_field_is_set_changed_and_removed_with_valid_values(name, schema, old, values):
    assert values_of(name, schema, old) == values


def test_map_keeps_its_keys_and_gets_one_that_names_the_field():
    labels = {"type": "object", "additionalProperties": TEXT}

    first, second, _ = values_of("podLabels", labels, {"a": "b"})

    assert first.keys() == second.keys() == {"a", "test-podlabels"}
    assert first["a"] == "b"
    assert first != second


def test_missing_parent_gets_its_required_fields():
    schema = object_of(backup=object_of("bucket", bucket=TEXT, days=NUMBER))

    assert specs_after(schema, {})["backup.days"][0] == {
        "backup": {"bucket": "test-backup-bucket-1", "days": 1}
    }


def test_type_of_kubernetes_changes_as_a_whole():
    schema = object_of(
        limits=type_with("limits requests"),
        tolerations=list_of(type_with("effect key operator value")),
        mounts=list_of(type_with("mountPath name subPath")),
    )

    specs = specs_after(schema, {})

    assert specs.keys() == {"limits", "tolerations", "mounts"}
    assert specs["limits"][0]["limits"]["requests"] == specs["limits"][0]["limits"]["limits"]
    assert specs["tolerations"][0]["tolerations"][0]["operator"] == "Equal"
    assert specs["mounts"] == []


def test_field_of_a_pod_spec_that_is_not_valid_by_itself_has_no_edit():
    container = object_of("name", name=TEXT, image=TEXT, volumeMounts=list_of(TEXT))
    pod = type_with("dnsPolicy tolerations nodeName retention")
    pod["properties"]["containers"] = list_of(container)

    specs = specs_after(pod, {"containers": [{"name": "a"}]})

    assert {name for name, edits in specs.items() if not edits} == {
        "nodeName",
        "containers[0].name",
    }
    assert specs["retention"][0]["retention"] == "test-retention-1"
    assert specs["containers"][0]["containers"][1].keys() == {"name", "image"}


def test_object_with_a_name_and_labels_keeps_all_its_fields():
    schema = object_of(service=type_with("name labels annotations type"))

    assert all(specs_after(schema, {})[f"service.{name}"] for name in ("name", "type"))


def test_sample_shows_the_fields_of_an_open_schema():
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}

    specs = specs_after(schema, {"db": {"size": 1}})

    assert specs["db.size"] == [{"db": {"size": 2}}, {"db": {"size": 3}}, {"db": {}}]


def test_field_that_pauses_the_controller_is_left_alone():
    assert specs_after(object_of(paused={"type": "boolean"}), {}) == {}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"a": {"b": 1, "c": [1]}}, {"a": {"c": [1, 2]}, "d": False}),
        ({"a": {"b": 1}}, {"a": "text"}),
        ({"a": 1}, {}),
    ],
)
def test_patch_turns_one_document_into_the_other(old, new):
    assert merged(old, patch_between(old, new)) == new


def test_creation_has_the_first_metadata_and_none_of_the_controller():
    head = {"apiVersion": "example.com/v1", "kind": "Queue"}
    first = head | {"metadata": {"name": "a", "uid": "1", "labels": {"team": "x"}}, "spec": {}}
    metadata = {"labels": {"test-metadata-labels": "1"}, "annotations": {"handled": "yes"}}
    later = head | {"metadata": metadata, "spec": {"size": 2}, "status": {"ready": True}}

    labels = {"team": "x", "test-metadata-labels": "1"}
    assert to_create(first, desired_of(later)) == head | {
        "metadata": {"name": "a", "labels": labels, "annotations": {}},
        "spec": {"size": 2},
    }
