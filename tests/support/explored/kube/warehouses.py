"""An operator that gives each warehouse a StatefulSet, a configuration file and a Service.

It reads from caches, and reports the rollout. `tests/bench/explore/fields.py` writes its large CRD.

An argument such as `audit.limits.mode` plants a bug: the operator overlooks that field when it
decides whether a child needs an update.
"""

import json
import logging
import sys
import threading
import time
from datetime import UTC, datetime
from functools import partial
from hashlib import sha256

from kubernetes import client, config
from urllib3.exceptions import HTTPError

NAMESPACE, HASH = "default", "example.com/applied-hash"
WAREHOUSES = ("example.com", "v1", NAMESPACE, "warehouses")
OVERLOOKED = sys.argv[1:]
ERRORS = (client.ApiException, HTTPError)
RETRY_S = 0.1

config.load_kube_config()
core, apps, custom = client.CoreV1Api(), client.AppsV1Api(), client.CustomObjectsApi()
APIS = {"config_map": core, "service": core, "stateful_set": apps}
caches, changed = {}, threading.Event()


def request(verb, kind, *arguments, **options):
    function = getattr(APIS[kind], f"{verb}_namespaced_{kind}")
    return function(*arguments, namespace=NAMESPACE, _preload_content=False, **options)


def follow(kind, list_objects):
    while True:
        try:
            listed = json.load(list_objects())
            caches[kind] = {each["metadata"]["name"]: each for each in listed["items"]}
            changed.set()
            version = listed["metadata"]["resourceVersion"]
            for event in map(json.loads, list_objects(watch=True, resource_version=version)):
                if event["type"] == "ERROR":
                    break
                name = event["object"]["metadata"]["name"]
                if event["type"] == "DELETED":
                    del caches[kind][name]
                else:
                    caches[kind][name] = event["object"]
                changed.set()
        except (*ERRORS, ValueError) as error:
            logging.warning("listing again after: %s", error)
            time.sleep(RETRY_S)


def digest(value):
    return sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


def settings(spec, section, without):
    """Return the settings in one section of all components, by their paths."""
    return {
        path: value if isinstance(value, str) else json.dumps(value)
        for name, component in sorted(spec.items())
        if isinstance(component, dict)
        for key, value in sorted(component.get(section, {}).items())
        if (path := f"{name}.{section}.{key}") not in without
    }


def children_of(warehouse, without=()):
    name, spec = warehouse["metadata"]["name"], warehouse["spec"]
    selector, section = {"warehouse": name}, partial(settings, spec, without=without)
    service, lines = spec.get("service", {}), section("tuning").items()
    container = {
        "name": "server",
        "image": spec["image"],
        "imagePullPolicy": spec.get("imagePullPolicy", "IfNotPresent"),
        "args": [f"--{key}={value}" for key, value in section("flags").items()],
        "env": [
            {"name": key.upper().replace(".", "_"), "value": value}
            for key, value in section("runtime").items()
        ],
        "volumeMounts": [{"name": "settings", "mountPath": "/etc/warehouse"}],
    }
    template = {
        "metadata": {
            "labels": spec.get("podLabels", {}) | selector,
            "annotations": spec.get("podAnnotations", {}) | section("limits"),
        },
        "spec": {
            "containers": [container],
            "nodeSelector": spec.get("nodeSelector", {}),
            "volumes": [{"name": "settings", "configMap": {"name": name}}],
        },
    }
    return {
        "config_map": {
            "data": {"server.conf": "".join(f"{key} = {value}\n" for key, value in lines)}
        },
        "service": {
            "metadata": {"annotations": service.get("annotations", {}) | section("routing")},
            "spec": {"selector": selector, "ports": [{"port": service.get("port", 8080)}]},
        },
        "stateful_set": {
            "spec": {
                "replicas": spec["replicas"],
                "serviceName": name,
                "selector": {"matchLabels": selector},
                "template": template,
            }
        },
    }


def contains(found, wanted):
    """The API server adds defaults, and drops empty values."""
    if found is None:
        return not wanted
    if isinstance(wanted, dict):
        return all(contains(found.get(key), each) for key, each in wanted.items())
    if isinstance(wanted, list):
        return len(found) == len(wanted) and all(map(contains, found, wanted))
    return found == wanted


def with_metadata(warehouse, child, applied_hash):
    name, uid = warehouse["metadata"]["name"], warehouse["metadata"]["uid"]
    owner = {key: warehouse[key] for key in ("apiVersion", "kind")}
    owners = [owner | {"name": name, "uid": uid, "controller": True}]
    annotations = child.get("metadata", {}).get("annotations", {}) | {HASH: applied_hash}
    metadata = {"name": name, "ownerReferences": owners, "annotations": annotations}
    return child | {"metadata": metadata}


def ensure(warehouse, kind):
    """Create or update a child, and return it."""
    name, compared = warehouse["metadata"]["name"], children_of(warehouse, OVERLOOKED)[kind]
    body = with_metadata(warehouse, children_of(warehouse)[kind], digest(compared))
    if (found := caches[kind].get(name)) is None:
        return json.load(request("create", kind, body=body))
    if contains(found, with_metadata(warehouse, compared, digest(compared))):
        return found
    body["metadata"] = found["metadata"] | body["metadata"]
    return json.load(request("replace", kind, name, body=body))


def report(warehouse, stateful_set):
    metadata, old = warehouse["metadata"], warehouse.get("status", {})
    rollout = stateful_set["status"]
    counts = {rollout.get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
    is_seen = rollout.get("observedGeneration") == stateful_set["metadata"]["generation"]
    is_ready = is_seen and counts == {stateful_set["spec"]["replicas"]}
    ready = {
        "type": "Ready",
        "status": str(is_ready),
        "reason": "RolledOut" if is_ready else "RollingOut",
        "lastTransitionTime": f"{datetime.now(UTC):%FT%TZ}",
    }
    kept = [each for each in old.get("conditions", []) if each["status"] == ready["status"]]
    status = {
        "observedGeneration": metadata["generation"],
        "readyReplicas": rollout.get("readyReplicas", 0),
        "conditions": kept or [ready],
    }
    if status != old:
        custom.replace_namespaced_custom_object_status(
            *WAREHOUSES, metadata["name"], warehouse | {"status": status}
        )


def main():
    lists = {kind: partial(request, "list", kind) for kind in APIS}
    lists["warehouse"] = partial(
        custom.list_namespaced_custom_object, *WAREHOUSES, _preload_content=False
    )
    for arguments in lists.items():
        threading.Thread(target=follow, args=arguments, daemon=True).start()
    retry_s = None
    while True:
        changed.wait(retry_s)
        changed.clear()
        retry_s = None
        if len(caches) < len(lists):
            continue
        for warehouse in list(caches["warehouse"].values()):
            if "deletionTimestamp" in warehouse["metadata"]:
                continue
            try:
                children = {kind: ensure(warehouse, kind) for kind in APIS}
                report(warehouse, children["stateful_set"])
            except ERRORS as error:
                logging.warning("trying again after: %s", getattr(error, "reason", error))
                retry_s = RETRY_S


main()
