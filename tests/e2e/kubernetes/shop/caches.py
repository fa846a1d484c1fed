"""A kopf operator with a finalizer. Each database owns a Deployment, which owns more."""

import kopf
from kubernetes import client


@kopf.on.create("databases", backoff=1)
def create(name, namespace, spec, **_):
    labels = {"app": name}
    pod = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": name, "image": "none"}]},
    }
    deployment = {
        "metadata": {"name": name},
        "spec": {"replicas": spec["size"], "selector": {"matchLabels": labels}, "template": pod},
    }
    kopf.adopt(deployment)
    client.AppsV1Api().create_namespaced_deployment(namespace, deployment)


@kopf.on.update("databases", field="spec.size", backoff=1)
def resize(name, namespace, new, **_):
    client.AppsV1Api().patch_namespaced_deployment(name, namespace, {"spec": {"replicas": new}})


@kopf.on.delete("databases")
def delete(name, logger, **_):
    logger.info("%s is deleted", name)
