"""A kopf operator that creates a Secret for each database. A crash can make it create two."""

import kopf
from kubernetes import client


@kopf.on.create("databases", backoff=1)
def create(name, namespace, spec, patch, **_):
    secret = {"metadata": {"generateName": f"{name}-"}, "stringData": {"user": name}}
    kopf.adopt(secret)
    client.CoreV1Api().create_namespaced_secret(namespace, secret)
    patch.status["size"] = spec["size"]


@kopf.on.update("databases")
def resize(spec, patch, **_):
    patch.status["size"] = spec["size"]
