"""A controller that lists from the API server's cache, and gives each write a precondition.

It copies a database's size to its status. With an argument, it also creates a ConfigMap, which its
finalizer deletes: `by-owner` checks the owner's UID. The planted bugs are `by-name`, and
`all-finalizers` and `first-finalizer`, which remove the finalizers of other controllers.
"""

import logging
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus

from kubernetes import client, config, watch
from urllib3.exceptions import HTTPError

GROUP, VERSION, PLURAL = "example.com", "v1", "databases"
FINALIZER = "example.com/child"
DELETES = "".join(sys.argv[1:])

config.load_kube_config()
core, custom = client.CoreV1Api(), client.CustomObjectsApi()


@contextmanager
def unless_outdated() -> Iterator[None]:
    try:
        yield
    except client.ApiException as error:
        if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
            raise


def reconcile(database: dict) -> None:
    metadata, status = database["metadata"], {"size": database["spec"]["size"]}
    name, namespace = metadata["name"], metadata["namespace"]
    address, finalizers = (GROUP, VERSION, namespace, PLURAL, name), metadata.get("finalizers", [])

    def set_finalizers(names: list[str]) -> None:
        patch = {"resourceVersion": metadata["resourceVersion"], "finalizers": names}
        custom.patch_namespaced_custom_object(*address, {"metadata": patch})

    if "deletionTimestamp" in metadata:
        delete_child(name, namespace, metadata["uid"])
        others = [each for each in finalizers if each != FINALIZER]
        set_finalizers(
            {"all-finalizers": [], "first-finalizer": finalizers[1:]}.get(DELETES, others)
        )
    elif DELETES and FINALIZER not in finalizers:
        set_finalizers([*finalizers, FINALIZER])
    else:
        if DELETES:
            create_child(name, namespace, metadata["uid"])
        if database.get("status") != status:
            custom.replace_namespaced_custom_object_status(*address, database | {"status": status})


@unless_outdated()
def create_child(name: str, namespace: str, uid: str) -> None:
    owner = {"apiVersion": f"{GROUP}/{VERSION}", "kind": "Database", "name": name, "uid": uid}
    child = {"metadata": {"name": name, "ownerReferences": [owner]}}
    core.create_namespaced_config_map(namespace, child)


@unless_outdated()
def delete_child(name: str, namespace: str, uid: str) -> None:
    child = core.read_namespaced_config_map(name, namespace).metadata
    if DELETES == "by-name" or child.owner_references[0].uid == uid:
        options = {"preconditions": {"uid": child.uid}}
        core.delete_namespaced_config_map(name, namespace, body=options)


def databases() -> Iterator[dict]:
    read = custom.list_cluster_custom_object
    listed = read(GROUP, VERSION, PLURAL, resource_version="0")
    yield from listed["items"]
    version = listed["metadata"]["resourceVersion"]
    events = watch.Watch().stream(read, GROUP, VERSION, PLURAL, resource_version=version)
    yield from (each["object"] for each in events if each["type"] != "DELETED")


while True:
    try:
        for each in databases():
            with unless_outdated():  # an event follows
                reconcile(each)
    except (client.ApiException, HTTPError) as error:
        logging.warning("listing again after: %s", error)
        time.sleep(0.5)
