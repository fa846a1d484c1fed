"""The fields that a write to Kubernetes changes, in the words of a trace."""

import json
from random import Random

import pytest
import yaml

from conclave.cluster.kubernetes.objects import JSON, PROTOBUF, Summary
from conclave.cluster.kubernetes.protobuf import encode, wrap
from conclave.cluster.traffic.chain.kube_changes import LENGTH_MAX, describe_changes
from conclave.cluster.traffic.writes.kube import APPLY_YAML
from conclave.cluster.traffic.writes.seen import ENTRY_BYTES, Seen, SeenObjects
from tests.cluster.traffic.test_kube_describe import MERGE, PODS, SECRETS, request

PATCH, PUT = f"PATCH {PODS}/web", f"PUT {PODS}/web"
STRATEGIC, OPERATIONS = "application/strategic-merge-patch+json", "application/json-patch+json"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
VALUE = "spec.containers[name=web].env[name=V300].value"


def pod(value="a", **more):
    env = [{"name": f"V{n}", "value": value if n == 300 else "a"} for n in range(400)]
    spec = {"containers": [{"name": "web", "env": env}], **more}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}


def wire(document):
    return document if isinstance(document, bytes) else json.dumps(document).encode()


def changes(line, body, media_type=JSON, old=b"", applied=b""):
    return describe_changes(request(line, body, media_type), Seen(wire(old), wire(applied))).text


@pytest.mark.parametrize(
    ("line", "media_type", "body"),
    [
        (PUT, JSON, pod("b")),
        (PATCH, MERGE, pod("b")),
        (PATCH, STRATEGIC, pod("b", **{"$setElementOrder/containers": [{"name": "web"}]})),
        (PATCH, APPLY_YAML, pod("b")),
        (PATCH, OPERATIONS, [{"op": "replace", "path": "/spec", "value": pod("b")["spec"]}]),
    ],
)
def test_write_shows_the_one_field_that_differs(line, media_type, body):
    assert changes(line, body, media_type, old=pod()) == f'{VALUE}="b"'


@pytest.mark.parametrize("dump", [json.dumps, yaml.dump])
def test_apply_removes_what_the_last_apply_had(dump):
    last, sent = dump(pod(hostname="x")).encode(), dump(pod("b")).encode()

    assert changes(PATCH, sent, APPLY_YAML, applied=last) == f'{VALUE}="b", spec.hostname removed'


def test_repeated_apply_shows_what_it_repairs():
    assert changes(PATCH, pod(), APPLY_YAML, pod("b", default=1), pod()) == f'{VALUE}="a"'


def test_create_shows_its_first_fields_and_counts_the_others():
    words = changes(f"POST {PODS}", pod() | {"metadata": {"labels": {"a": "b"}}})

    assert words.startswith('spec.containers[name=web].env[name=V0].value="a", ')
    assert words.endswith(" more")
    assert len(words) < 2 * LENGTH_MAX


def test_update_shows_only_the_part_that_it_can_change():
    sent = pod("b") | {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}

    assert changes(PUT, sent, old=pod()) == f'{VALUE}="b"'
    assert (
        changes(f"{PUT}/status", sent, old=pod()) == 'status.conditions[type=Ready].status="True"'
    )


@pytest.mark.parametrize(
    ("old", "patch", "words"),
    [
        (b"", {"a": None, "b.c/d": 1.5}, "[b.c/d]=1.5, a removed"),
        ({"a": 1}, {"a": 1}, "a=1"),
        ({"a": ["x"]}, {"a": []}, "a=[]"),
        ({"a": ["x", "y"]}, {"a": ["x"]}, "a[1] removed"),
        ({"a": "ä" * 99 + "=1"}, {"a": "ä" * 99 + "=2"}, f'a="…{"ä" * 9}=2"'),
        ({}, {"a": [{"kind": "Secret", "data": {"b": "c"}}]}, "a[0]=(hidden)"),
        ({"a": [1]}, [{"op": "add", "path": "/a/0", "value": 1}], "a[0]=1"),
        ({"a": 1}, [{"op": "move", "from": "/a", "path": "/b~1c"}], "[b/c]=1, a removed"),
        (b"", [{"op": "test", "path": "/a"}, {"op": "remove", "path": "/b/0"}], "b[0] removed"),
    ],
)
def test_words_of_a_patch(old, patch, words):
    assert changes(PATCH, patch, OPERATIONS if isinstance(patch, list) else MERGE, old) == words


def lease(seconds, other):
    spec = encode({1: "me", 4: encode({1: seconds, 2: 0}), 99: encode({1: other})})
    return wrap("v1", "Lease", encode({1: encode({1: "web", 6: str(seconds)}), 2: spec}))


def test_protobuf_field_has_its_name_and_never_its_number():
    words = changes(PUT, lease(60, "b"), PROTOBUF, old=lease(1, "a"))

    assert words == 'spec.renewTime="1970-01-01T00:01:00Z", spec.…="b"'


def volume(source):
    return {1: encode({1: "data", 2: encode(source)})}


@pytest.mark.parametrize(
    ("kind", "spec", "words"),
    [
        (
            "PodDisruptionBudget",
            {1: encode({1: 0, 2: 2, 3: ""}), 2: encode({1: encode({1: "app", 2: "db"})})},
            'spec.minAvailable=2, spec.selector.matchLabels.app="db"',
        ),
        (
            "Service",
            {1: encode({1: "web", 4: encode({1: 1, 2: 0, 3: "http"}), 5: 0})},
            'spec.ports[name=web].targetPort="http"',
        ),
        (
            "Pod",
            volume({19: encode({1: encode({1: "settings"})})}),
            'spec.volumes[name=data].configMap.name="settings"',
        ),
        ("Pod", volume({99: encode({1: "a"})}), 'spec.volumes[name=data].…="a"'),
    ],
)
def test_protobuf_fields_have_the_paths_of_json(kind, spec, words):
    assert changes(f"POST {PODS}", wrap("v1", kind, encode({2: encode(spec)})), PROTOBUF) == words


@pytest.mark.parametrize(
    ("media_type", "body", "path"),
    [
        (MERGE, {"data": {"a": "pw"}, "metadata": {"annotations": {LAST_APPLIED: "pw"}}}, "data.a"),
        (MERGE, {"metadata": {"annotations": {"copy": "pw"}}}, "metadata.annotations"),
        (MERGE, {"data": [{"name": "pw"}]}, "data"),
        (APPLY_YAML, b"stringData: {a: pw}", "stringData.a"),
        (OPERATIONS, [{"op": "add", "path": "/data/a", "value": "pw"}], "data.a"),
        (PROTOBUF, wrap("v1", "Secret", encode({2: encode({1: "a", 2: "pw"})})), "data.a"),
    ],
)
def test_secret_shows_its_keys_and_no_value(media_type, body, path):
    assert changes(f"PATCH {SECRETS}/db", body, media_type) == f"{path}=(hidden)"


@pytest.mark.parametrize(
    "body",
    [b"", b"7", b"{", b"[1]", b'{"a":' * 500 + b"1" + b"}" * 500, wire({"a": [1] * 100_000})],
    ids=len,
)
def test_unreadable_or_huge_body_has_no_changes(body):
    assert changes(PATCH, body, APPLY_YAML, old=pod()) == ""


@pytest.mark.parametrize(
    "body",
    [
        lease(60, "b"),
        b"a: [{name: b, 1: 2030-01-01, ~: .inf}, [0]]",
        wire([{"op": "copy", "from": "/0", "path": "/0/-", "value": 0}]),
    ],
    ids=len,
)
def test_damaged_body_has_words_that_a_trace_can_store(body):
    random = Random(1)
    for _ in range(1_000):
        damaged = bytearray(body)
        damaged[random.randrange(len(body))] = random.randrange(256)

        changes(PATCH, bytes(damaged), APPLY_YAML, old=body).encode()


def test_late_event_does_not_replace_a_newer_object():
    seen, found = SeenObjects(), Summary("web", namespace="a", version=2)
    seen.note_response("app", request(PUT), found, JSON, b"new")

    seen.note("app", request(f"GET {PODS}?watch=1"), found._replace(version=1), b"old")

    assert seen.before("app", request(PUT)) == Seen(b"new")
    assert seen.before("other", request(PUT)) == Seen()


def test_each_field_manager_has_its_own_last_apply():
    seen = SeenObjects()
    own, other = (request(f"{PATCH}?fieldManager={it}", b"sent", APPLY_YAML) for it in "ab")

    seen.note_response("app", own, Summary("web", namespace="a"), JSON, b"object")

    assert (seen.before("app", own).applied, seen.before("app", other).applied) == (b"sent", b"")


def test_oldest_objects_are_forgotten():
    seen = SeenObjects(bytes_max=2 * (ENTRY_BYTES + 1))
    for name in "abbc":
        seen.note("app", request(PUT), Summary(name, namespace="a"), b"x")

    kept = [seen.before("app", request(f"PUT {PODS}/{name}")).object for name in "abc"]
    assert kept == [b"", b"x", b"x"]
