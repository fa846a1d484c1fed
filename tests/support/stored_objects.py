"""Kubernetes objects as the API server stores them, each as a key and a value."""

import json

import cbor2

from conclave.cluster.kubernetes.layout import directory_of
from conclave.cluster.kubernetes.protobuf import encode, wrap

CREATED_S = 1_700_000_000
DELETED_S = CREATED_S + 100
APPS = ("Deployment", "ReplicaSet", "StatefulSet")
WIDGETS = b"/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"


def uid_of(kind, name):
    return f"uid-{kind}-{name}"


def api_version_of(kind):
    return "example.com/v1" if kind == "Widget" else "apps/v1" if kind in APPS else "v1"


def built_in(
    kind,
    namespace,
    name,
    *,
    uid="",
    owner=None,
    second_owner=None,
    deleting=False,
    finalizer="",
    manager="kubectl",
    spec=None,
    annotation=None,
):
    """An object in protobuf. `owner` is a kind and a name. `spec` has the other fields."""
    metadata = {1: name, 3: namespace, 5: uid or uid_of(kind, name), 8: encode({1: CREATED_S})}
    if deleting:
        metadata[9] = encode({1: DELETED_S})
    if annotation:
        metadata[12] = entry(*annotation)
    if finalizer:
        metadata[14] = finalizer
    metadata[17] = encode({1: manager, 4: encode({1: CREATED_S})})
    owners = (
        encode({13: encode({1: each[0], 3: each[1], 4: uid_of(*each), 5: api_version_of(each[0])})})
        for each in filter(None, (owner, second_owner))
    )
    message = encode({1: b"".join((encode(metadata), *owners)), **(spec or {})})
    key = "/".join(filter(None, ("/registry", directory_of(kind), namespace, name)))
    return key.encode(), wrap(api_version_of(kind), kind, message)


def entry(name, value):
    """One entry of a map."""
    return encode({1: name, 2: value})


def reference(kind, name):
    """An entry of `ownerReferences`, in JSON."""
    found = {"apiVersion": api_version_of(kind), "kind": kind, "name": name}
    return found | {"uid": uid_of(kind, name)}


def definition(*versions, stored=None, kind="Widget", scope="Namespaced", **metadata):
    """The CustomResourceDefinition of widgets. `stored` are by default all `versions`."""
    versions = versions or ("v1",)
    names = {"kind": kind, "plural": "widgets"}
    spec = {"group": "example.com", "names": names, "scope": scope}
    found = {
        "kind": "CustomResourceDefinition",
        "apiVersion": "apiextensions.k8s.io/v1beta1",
        "metadata": {"name": "widgets.example.com", "uid": "uid-widgets"} | metadata,
        "spec": spec | {"versions": [{"name": each, "served": True} for each in versions]},
        "status": {"storedVersions": stored or versions},
    }
    return WIDGETS, json.dumps(found).encode()


DEFINITION = definition()


def custom(namespace, name, *, manager="kubectl", spec=None, version="v1", **metadata):
    """A Widget, in JSON."""
    metadata |= {"name": name, "namespace": namespace, "uid": uid_of("Widget", name)}
    metadata["managedFields"] = [{"manager": manager, "time": "2023-11-14T22:13:20Z"}]
    found = {"apiVersion": f"example.com/{version}", "kind": "Widget", "metadata": metadata}
    found["spec"] = spec
    key = "/".join(filter(None, ("/registry/example.com/widgets", namespace, name)))
    return key.encode(), json.dumps(found).encode()


def in_cbor(pair):
    """An object in JSON as the API server encodes it in CBOR, where strings are bytes."""

    def as_bytes(item):
        if isinstance(item, dict):
            return {name.encode(): as_bytes(each) for name, each in item.items()}
        if isinstance(item, list):
            return [as_bytes(each) for each in item]
        return item.encode() if isinstance(item, str) else item

    return pair[0], cbor2.dumps(cbor2.CBORTag(55_799, as_bytes(json.loads(pair[1]))))


def namespace(name, **options):
    return built_in("Namespace", "", name, **options)


def service(namespace, name, ip, node_port=0):
    spec = encode({1: encode({3: 80, 5: node_port}), 3: ip, 18: ip})
    return built_in("Service", namespace, name, spec={2: spec})


def claim(namespace, name, volume, **options):
    return built_in(
        "PersistentVolumeClaim", namespace, name, spec={2: encode({3: volume})}, **options
    )


def volume(name, namespace, claim, policy="Delete", **options):
    reference = encode({2: namespace, 3: claim, 4: uid_of("PersistentVolumeClaim", claim)})
    return built_in(
        "PersistentVolume", "", name, spec={2: encode({4: reference, 5: policy})}, **options
    )


def encrypted(pair, content=b"\x01"):
    return pair[0], b"k8s:enc:aesgcm:v1:key1:" + content
