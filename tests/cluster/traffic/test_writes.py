"""The digest of a write, and whether the write has changed the store."""

import json
import time
from uuid import uuid4

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.cluster.kubernetes.objects import JSON, PROTOBUF, Summary, read_body
from conclave.cluster.kubernetes.protobuf import encode, wrap
from conclave.cluster.traffic.call import Message
from conclave.cluster.traffic.writes import etcd, kube
from conclave.cluster.traffic.writes.kube import APPLY_YAML
from conclave.cluster.traffic.writes.versions import Known, Versions, is_unchanged
from conclave.node.proto import rpc
from tests.cluster.traffic.test_kube_describe import PODS, SECRETS, request

NOW = int(time.time())
CUSTOM = "/apis/example.com/v1/namespaces/a/pods"


def of_txn(value, key=b"k", lease=0, revision=0):
    txn = rpc.TxnRequest(
        compare=[{"key": key, "target": "MOD", "mod_revision": revision}],
        success=[{"request_put": {"key": key, "value": value.encode(), "lease": lease}}],
    )
    return etcd.content_of(etcd.TXN, Message.of(txn), key)


def of_kube(*arguments):
    content = kube.content_of(request(*arguments))
    assert not content.undecoded
    return content.digest


def test_different_writes_to_etcd_have_different_digests():
    values = ["v=1", "v=2", "1073741824", "1073741825", '{"generation":1}', '{"generation":2}']
    for digit in "12":
        values += [f"201{digit}-01-01T00:00:00Z", str(uuid4())]
        values += ["x" * 500_000 + digit + "x" * 500_000, "[" * 20_000 + digit]
        values += [f"[0.1000000000000000000{digit}]", f"[{'0,' * 50_000}{digit}]"]

    found = [*map(of_txn, values), of_txn("v=1", lease=1), of_txn("v=1", revision=1)]

    assert len(set(found)) == len(found)


def test_write_to_etcd_has_the_same_digest_in_each_run():
    def run(number):
        key, lease = f"jobs/{number}", number << 40
        times = [
            NOW + number,
            (NOW + number) * 1000,
            NOW + number / 7,
            time.strftime("%FT%TZ", time.gmtime(NOW + number)),
        ]
        fields = [("key", key), ("times", times), ("lease", f"{lease:x}")]
        value = json.dumps(dict(fields[number:] + fields[:number]))
        return of_txn(value, key.encode(), lease, revision=number)

    assert run(1) == run(2)


def update(encoding, run, spec="x", status="y", path=PODS, subresource=""):
    name, uid = "web-" + "z" * run, str(uuid4())
    if encoding == JSON:
        metadata = {"name": name, "uid": uid, "resourceVersion": str(run), "generation": run}
        body = {
            "metadata": metadata | {"managedFields": [run]},
            "spec": {"generation": spec, "owner": {"uid": uid, "resourceVersion": str(run)}},
            "status": [status, f"203{run}-01-01T00:00:00Z"],
        }
    else:
        fields = {
            1: encode({1: name, 5: uid, 6: str(run), 7: run, 17: str(run)}),
            2: encode({1: spec, 2: encode({1: "Pod", 4: uid, 6: str(run)})}),
            3: encode({1: status, 4: encode({1: NOW + run, 2: 0})}),
        }
        body = wrap("v1", "Pod", encode(fields))
    return of_kube(f"PUT {path}/{name}{subresource}", body, encoding)


@pytest.mark.parametrize("encoding", [JSON, PROTOBUF])
@pytest.mark.parametrize(
    ("where", "spec_counts", "status_counts"),
    [
        ({}, True, False),
        ({"subresource": "/status"}, False, True),
        ({"path": "/apis/storagemigration.k8s.io/v1/storageversionmigrations"}, True, False),
        ({"path": "/apis/storage.k8s.io/v1/csinodes"}, True, False),
        ({"path": CUSTOM}, True, True),
        ({"path": SECRETS}, True, True),
    ],
)
def test_update_has_the_digest_of_what_it_can_change(encoding, where, spec_counts, status_counts):
    first = update(encoding, 1, **where)

    assert first == update(encoding, 2, **where)
    assert (first != update(encoding, 1, spec="other", **where)) == spec_counts
    assert (first != update(encoding, 1, status="other", **where)) == status_counts


def test_digest_includes_the_group_and_the_options():
    targets = (PODS, CUSTOM, f"{PODS}?labelSelector=x", f"{PODS}?dryRun=All")

    assert len({of_kube(f"DELETE {each}") for each in targets}) == len(targets)


def test_apply_has_one_digest_in_yaml_and_json():
    bodies = (b"y: 1\nx: 2031-01-01T00:00:00Z", b'{"x":"2032-01-01T00:00:00Z","y":1}')

    assert len({of_kube(f"PATCH {PODS}/web", each, APPLY_YAML) for each in bodies}) == 1


def test_json_patch_may_test_any_version():
    patches = ([{"op": "test", "path": "/metadata/resourceVersion", "value": it}] for it in "12")

    assert len({of_kube(f"PATCH {PODS}/web", each) for each in patches}) == 1


@pytest.mark.parametrize(
    ("media_type", "body"),
    [
        ("application/cbor", b"\xd9\xd9\xf7"),
        (JSON, b"[" * 20_000),
        (APPLY_YAML, b"- " * 100_000),
        (APPLY_YAML, b"a: &a [*a]\nb: "),
        (PROTOBUF, wrap("v1", "Pod", b"\x10\x01" * 100_000) + b"\x28"),
    ],
    ids=["cbor", "deep", "deep-yaml", "alias", "many-fields"],
)
def test_undecoded_body_has_the_digest_of_its_bytes(media_type, body):
    one, other = (
        kube.content_of(request(f"PUT {PODS}/web", body + it, media_type)) for it in (b"1", b"2")
    )

    assert one.undecoded
    assert one.digest != other.digest


@given(st.binary() | st.text('[]{}:,-?!&*<=."\n 01eax').map(str.encode))
def test_any_body_has_a_digest(body):
    wrapped = wrap("v1", "Pod", encode({2: body}))
    for arguments in ((body, JSON), (body, APPLY_YAML), (body, PROTOBUF), (wrapped, PROTOBUF)):
        assert kube.content_of(request(f"PATCH {PODS}/web", *arguments)).digest


@pytest.mark.parametrize(
    ("seen_in", "scope", "path", "version", "unchanged"),
    [
        (f"GET {SECRETS}/other", 1, PODS, 6, True),
        (f"GET {PODS}", 1, PODS, 8, False),
        (f"GET {PODS}", 2, PODS, 7, False),
        (f"GET {PODS}", 1, CUSTOM, 7, False),
        (f"GET {CUSTOM}", 1, PODS, 7, False),
        (f"GET {CUSTOM}", 1, CUSTOM, 6, True),
        (f"GET {CUSTOM}/web", 1, CUSTOM, 7, True),
        (f"GET {CUSTOM}/other", 1, CUSTOM, 7, False),
        (f"POST {PODS}?dryRun=All", 1, PODS, 7, False),
    ],
)
def test_patch_is_unchanged_if_its_version_was_known(seen_in, scope, path, version, unchanged):
    versions, earlier, patch = Versions(), request(seen_in), request(f"PATCH {path}/web")
    versions.note(1, earlier, Summary(earlier.name, version=7))

    known = versions.before(scope, patch)

    assert is_unchanged(patch, Summary("web", version=version), known) == unchanged


@pytest.mark.parametrize("finalizers", [[], ["left"]])
def test_removal_of_the_last_finalizer_is_a_change(finalizers):
    metadata = {"name": "web", "resourceVersion": "7", "deletionTimestamp": "now"}
    pod = {"metadata": metadata | {"finalizers": finalizers}}
    table = {"kind": "Table", "metadata": {"resourceVersion": "7"}, "rows": [{"object": pod}]}
    fields = {1: "web", 6: "7", 9: encode({1: NOW})} | dict(enumerate(finalizers, 14))
    responses = [
        read_body(PROTOBUF, wrap("v1", "Pod", encode({1: encode(fields)}))),
        *(read_body(JSON, json.dumps(it).encode()) for it in (pod, table, table | {"rows": [{}]})),
    ]

    found = [is_unchanged(request(f"PATCH {PODS}/web"), each, Known(7)) for each in responses]

    assert found == [*[bool(finalizers)] * 3, False]


def test_body_of_a_deletion_overrides_a_dry_run_in_its_query():
    line = f"DELETE {PODS}/web?dryRun=All"

    assert is_unchanged(request(line), None, Known())
    assert not is_unchanged(request(line, {}), None, Known())
