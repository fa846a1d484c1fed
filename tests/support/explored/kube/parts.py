"""A controller that gives each database four ConfigMaps.

The planted bug: it creates the last one only together with the third, so a crash in between
loses it.
"""

from http import HTTPStatus

from kubernetes import client, config, watch

config.load_kube_config()
core, custom = client.CoreV1Api(), client.CustomObjectsApi()


def create(name: str) -> bool:
    """Return whether the ConfigMap is new."""
    try:
        core.create_namespaced_config_map("default", {"metadata": {"name": name}})
    except client.ApiException as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
        return False
    return True


for _ in watch.Watch().stream(custom.list_cluster_custom_object, "example.com", "v1", "databases"):
    create("first")
    create("second")
    if create("third"):
        create("fourth")
