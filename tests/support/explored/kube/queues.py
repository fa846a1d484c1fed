"""Runs the controller of `queue_controller.py` with the package `kubernetes`."""

import json
import logging
import os
import threading
import time
from http import HTTPStatus
from queue import SimpleQueue

from kubernetes import client, config
from queue_controller import QueueController

ROOTS = {"queues": "/apis/example.com/v1", "rolebindings": "/apis/rbac.authorization.k8s.io/v1"}
RETRY_S = 0.5


class Api:
    """The objects of the namespace `default`, as dictionaries."""

    sleep, time = time.sleep, time.time

    def __init__(self):
        self._client = config.new_client_from_config()

    def get(self, resource, name):
        try:
            return json.load(self._send("GET", resource, f"/{name}"))
        except client.ApiException as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    def list(self, resource):
        return json.load(self._send("GET", resource))["items"]

    def create(self, resource, body):
        self._send("POST", resource, "", body).read()

    def update(self, resource, body):
        self._send("PUT", resource, f"/{body['metadata']['name']}", body).read()

    def patch(self, resource, name, body):
        self._send("PATCH", resource, f"/{name}", body, "application/merge-patch+json").read()

    def follow(self, resources, reconcile):
        """Call `reconcile` now, and after each change of these resources."""
        events = SimpleQueue()
        for resource in resources:
            threading.Thread(target=self._watch, args=(resource, events), daemon=True).start()
        while True:
            events.get()
            while not events.empty():
                events.get()
            try:
                reconcile()
            except client.ApiException as error:
                logging.warning("trying again after: %s", error.reason)
                time.sleep(RETRY_S)
                events.put(None)

    def _watch(self, resource, events):
        """A new watch begins with an event for each object. A deletion's event may be lost."""
        while True:
            events.put(None)
            try:
                for _ in self._send("GET", resource, "?watch=true"):
                    events.put(None)
            except Exception as error:
                logging.warning("watching again after: %s", error)
                time.sleep(RETRY_S)

    def _send(self, method, resource, suffix="", body=None, kind="application/json"):
        return self._client.call_api(
            f"{ROOTS.get(resource, '/api/v1')}/namespaces/default/{resource}{suffix}",
            method,
            header_params={"Content-Type": kind},
            body=body,
            auth_settings=["BearerToken"],
            _return_http_data_only=True,
            _preload_content=False,
        )


QueueController(Api(), os.environ.get("BUG", "")).run()
