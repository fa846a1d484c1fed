"""A correct controller with the package `kubernetes`: each database has a ConfigMap with its size.

After its start and after each error, it lists all databases and compares their states.
"""

import logging
import time
from http import HTTPStatus

from kubernetes import client, config, watch
from urllib3.exceptions import HTTPError

GROUP, VERSION, PLURAL = "example.com", "v1", "databases"
ERRORS = (client.ApiException, HTTPError)
RETRY_S = 0.5

config.load_kube_config()
core, custom = client.CoreV1Api(), client.CustomObjectsApi()


def list_databases() -> dict:
    return custom.list_cluster_custom_object(GROUP, VERSION, PLURAL)


def changes_since(version: str):
    """Yield each database that is created or changed. Kubernetes deletes the children of others."""
    for event in watch.Watch().stream(
        custom.list_cluster_custom_object, GROUP, VERSION, PLURAL, resource_version=version
    ):
        if event["type"] != "DELETED":
            yield event["object"]


def reconcile(database: dict) -> None:
    metadata, size = database["metadata"], database["spec"]["size"]
    name, namespace = metadata["name"], metadata["namespace"]
    owner = {key: database[key] for key in ("apiVersion", "kind")}
    owner |= {"name": name, "uid": metadata["uid"], "controller": True}
    child = {"metadata": {"name": name, "ownerReferences": [owner]}, "data": {"size": str(size)}}
    found = size_in(name, namespace)
    if found is None:
        core.create_namespaced_config_map(namespace, child)
    elif found != str(size):
        core.patch_namespaced_config_map(name, namespace, child)
    if database.get("status") != {"size": size}:
        custom.patch_namespaced_custom_object_status(
            GROUP, VERSION, namespace, PLURAL, name, {"status": {"size": size}}
        )


def size_in(name: str, namespace: str) -> str | None:
    """Return the size in a ConfigMap, or None if there is no such ConfigMap."""
    try:
        return core.read_namespaced_config_map(name, namespace).data["size"]
    except client.ApiException as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        return None


def main() -> None:
    while True:
        try:
            listed = list_databases()
            for database in listed["items"]:
                reconcile(database)
            for database in changes_since(listed["metadata"]["resourceVersion"]):
                reconcile(database)
        except ERRORS as error:
            logging.warning("listing again after: %s", error)
            time.sleep(RETRY_S)


if __name__ == "__main__":
    main()
