"""The fields of a custom resource, and the values that a search makes up for them."""

import pytest

from conclave.tools.explore.properties.desired import (
    desired_of,
    merged,
    patch_between,
    to_create,
    with_value,
)
from conclave.tools.explore.properties.schema.fields import (
    DEPTH_MAX,
    FIELDS_MAX,
    MADE_UP_MAX,
    fields_in,
)

TEXT, NUMBER = {"type": "string"}, {"type": "integer"}
RATIO = {"type": "number", "minimum": 0, "maximum": 1}
RATIO |= {"exclusiveMinimum": True, "exclusiveMaximum": True}
OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
QUANTITY = {"x-kubernetes-int-or-string": True, "pattern": r"^[0-9]+([KMG]i|m)?$"}


def object_of(*required, **fields):
    return {"type": "object", "properties": fields, "required": list(required)}


def type_with(names):
    return object_of(**dict.fromkeys(names.split(), TEXT))


def list_of(items):
    return {"type": "array", "items": items}


def map_of(values):
    return {"type": "object", "additionalProperties": values}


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
        ("size", NUMBER | {"maximum": 3, "default": 3}, 3, [2, 1]),
        ("port", NUMBER, None, [18_001, 18_002]),
        ("debug", {"type": "boolean"}, None, [True, False]),
        ("mode", TEXT | {"enum": ["a", "b", "c"]}, "b", ["a", "c", None]),
        ("team", TEXT, None, ["test-team-1", "test-team-2"]),
        ("team", TEXT | {"maxLength": 3}, None, ["one", "two"]),
        ("image", TEXT, "redis:7.2", ["redis:7.3", "redis:7.4", None]),
        ("wait", TEXT | {"pattern": "^[0-9]+s$"}, None, ["41s", "42s"]),
        ("code", TEXT | {"pattern": "^[A-Z]{9}$"}, None, ["AAAAAAAAA", "BBBBBBBBB"]),
        ("code", TEXT | {"pattern": r"^[[:upper:]]\d\z"}, None, ["A1", "B2"]),
        ("mode", TEXT | {"pattern": "^(Fast|Slow)$"}, "Fast", ["Slow", None]),
        ("protocol", TEXT | {"pattern": "^https?$"}, None, ["https", "http"]),
        ("id", TEXT | {"minLength": 12}, None, ["test-id-xxx1", "test-id-xxx2"]),
        ("day", TEXT | {"format": "date"}, "2020-01-31", ["2001-01-01", "2002-01-01", None]),
        ("size", NUMBER | {"multipleOf": 512}, 512, [1024, 1536, None]),
        ("size", NUMBER | {"maximum": 4, "exclusiveMaximum": True}, 3, [2, 1, None]),
        ("size", NUMBER | {"maximum": -5}, None, [-6, -5]),
        ("port", NUMBER | {"minimum": 20_000}, None, [20_001, 20_002]),
        ("ratio", RATIO, None, [0.5, 0.25]),
        ("size", {"allOf": [NUMBER, {"minimum": 7}]}, None, [8, 9]),
        ("target", {"x-kubernetes-int-or-string": True}, "http", [1, 2, None]),
        ("ids", list_of(NUMBER) | {"maxItems": 1}, [1], [[2], [0], None]),
        ("ids", list_of(NUMBER) | {"minItems": 2, "uniqueItems": True}, None, [[1, 2], [2, 0]]),
        ("ids", map_of(NUMBER) | {"maxProperties": 1}, {"a": 7}, [{"a": 1}, {"a": 2}, None]),
        ("selfSigned", {"type": "object"}, None, [{}]),
        ("selfSigned", {"type": "object"}, {}, [None]),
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
        limits=object_of(limits=map_of(QUANTITY), requests=map_of(QUANTITY)),
        tolerations=list_of(type_with("effect key operator value")),
        mounts=list_of(type_with("mountPath name subPath bindMountOptions")),
    )

    specs = specs_after(schema, {})

    assert specs.keys() == {"limits", "tolerations", "tolerations[0].effect", "mounts"}
    assert specs["limits"][0]["limits"]["requests"] == specs["limits"][0]["limits"]["limits"]
    assert specs["tolerations"][0]["tolerations"][0]["operator"] == "Equal"
    assert specs["mounts"] == specs["tolerations[0].effect"] == []


def test_field_of_a_pod_spec_that_is_not_valid_by_itself_has_no_edit():
    container = object_of("name", name=TEXT, image=TEXT, volumeMounts=list_of(TEXT))
    pod = type_with("dnsPolicy tolerations nodeName schedulingGroup retention")
    pod["properties"]["containers"] = list_of(container)

    specs = specs_after(pod, {"containers": [{"name": "a"}]})

    assert {name for name, edits in specs.items() if not edits} == {
        "nodeName",
        "schedulingGroup",
        "containers[0].name",
    }
    assert specs["retention"][0]["retention"] == "test-retention-1"
    assert specs["containers"][0]["containers"][1].keys() == {"name", "image"}


def test_object_with_a_name_and_labels_keeps_all_its_fields():
    schema = object_of(service=type_with("name labels annotations type"))

    assert all(specs_after(schema, {})[f"service.{name}"] for name in ("name", "type"))


def test_sample_shows_the_fields_of_an_open_schema():
    specs = specs_after(OPEN, {"db": {"size": 1}})

    assert specs["db.size"] == [{"db": {"size": 2}}, {"db": {"size": 3}}, {"db": {}}]


def test_field_that_pauses_the_controller_is_listed_as_not_tried():
    assert specs_after(object_of(paused={"type": "boolean"}), {}) == {"paused": []}


POOL = object_of(size=NUMBER)
SERVICE = object_of(
    type=TEXT | {"enum": ["A", "B"]}, port=NUMBER, targetPort=NUMBER, nodePort=NUMBER
)
SIZED = object_of(limits=map_of(QUANTITY), requests=map_of(QUANTITY), size=NUMBER)
EITHER = object_of(a=POOL, b=POOL) | {"oneOf": [{"required": ["a"]}, {"required": ["b"]}]}
KEYED = list_of(object_of("id", id=NUMBER)) | {"x-kubernetes-list-map-keys": ["id"]}


@pytest.mark.parametrize(
    ("schema", "old", "field", "new"),
    [
        (map_of(POOL), {"hot": {"size": 1}}, "x.hot.size", {"hot": {"size": 2}}),
        (map_of(POOL), None, "x.test-x.size", {"test-x": {"size": 1}}),
        (map_of(list_of(NUMBER)), {"a.b": [1]}, "x[a.b]", {"a.b": [1, 2]}),
        (list_of(list_of(POOL)), [[{"size": 1}]], "x[0][0].size", [[{"size": 2}]]),
        (list_of(POOL), [], "x[0].size", [{"size": 1}]),
        (SERVICE, {"type": "A", "port": 80}, "x.type", {"type": "B", "port": 80}),
        (SERVICE, {"type": "A", "port": 80}, "x", {"type": "A", "port": 18_001}),
        (SIZED, {"size": 1}, "x.size", {"size": 2}),
        (object_of(limits=POOL, requests=NUMBER), {}, "x.limits.size", {"limits": {"size": 1}}),
        (EITHER, {"a": {}}, "x.b.size", {"b": {"size": 1}}),
        (KEYED, [{"id": 1}], "x", [{"id": 1}, {"id": 2}]),
        (KEYED, [{"id": 1}, {"id": 2}], "x[0].id", [{"id": 3}, {"id": 2}]),
        (
            list_of(OPEN),
            [{"name": "a", "n": 1}],
            "x",
            [{"name": "a", "n": 1}, {"name": "test-x-name-1", "n": 1}],
        ),
    ],
)
def test_nested_field_is_changed_within_the_rules_of_its_parents(schema, old, field, new):
    specs = specs_after(object_of(x=schema), {} if old is None else {"x": old})

    assert specs[field][0] == {"x": new}


def test_fields_beyond_the_limits_are_listed():
    wide = object_of(**{f"n{number}": NUMBER for number in range(FIELDS_MAX + 1)})
    deep = NUMBER
    for _ in range(DEPTH_MAX):
        deep = object_of(a=deep)

    assert specs_after(deep, {}) == {"a": []}
    assert specs_after(wide, {})[f"n{FIELDS_MAX}"] == []
    in_list = specs_after(object_of(x=list_of(wide)), {})
    assert (len(in_list), sum(map(bool, in_list.values()))) == (FIELDS_MAX + 2, MADE_UP_MAX + 1)


@pytest.mark.parametrize("schema", [{}, {"type": "object"}, OPEN, object_of(status=OPEN)])
def test_kind_without_fields_gets_a_label_and_an_annotation(schema):
    fields = fields_in(schema, desired_of({"metadata": {}}))

    assert [each.name for each in fields] == ["metadata.labels", "metadata.annotations"]
    assert all(each.edits for each in fields)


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


@pytest.mark.parametrize(
    ("name", "schema", "may_be_skipped"),
    [
        ("replicas", NUMBER, False),
        ("enabled", {"type": "boolean"}, False),
        ("imagePullPolicy", TEXT, False),
        ("team", TEXT, True),
        ("labels", map_of(TEXT), True),
    ],
)
def test_second_value_is_needed_if_the_first_may_be_a_default(name, schema, may_be_skipped):
    fields = fields_in(object_of(spec=object_of(**{name: schema})), {"metadata": {}, "spec": {}})

    (edits,) = (each.edits for each in fields if each.name == f"spec.{name}")
    assert [each.is_variant for each in edits] == [False, may_be_skipped]


@pytest.mark.parametrize("name", ["service", "serviceSpec"])
def test_type_of_a_service_gets_valid_values(name):
    specs = specs_after(object_of(**{name: type_with("type")}), {})[f"{name}.type"]

    assert [each[name]["type"] for each in specs] == ["NodePort", "ClusterIP"]
