"""A kopf operator that gives each database a Secret. Its handlers can run twice."""

from http import HTTPStatus

import kopf
from kubernetes import client


@kopf.on.create("databases", backoff=1)
def create(name, namespace, spec, patch, **_):
    secret = {"metadata": {"name": name}, "stringData": {"user": name}}
    kopf.adopt(secret)
    try:
        client.CoreV1Api().create_namespaced_secret(namespace, secret)
    except client.ApiException as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
    patch.status["size"] = spec["size"]


@kopf.on.update("databases")
def resize(spec, patch, **_):
    patch.status["size"] = spec["size"]
