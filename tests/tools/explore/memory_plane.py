"""A control plane in memory, for whole searches on the clock of `simulated`.

A controller is a function that takes a `Client`. A step is a function that takes the `Objects`.
The objects have generations, finalizers and owners, but no validation, defaults or pods. All of
them are in the namespace `default`.
"""

import json
import traceback
from contextlib import contextmanager
from copy import deepcopy
from functools import partial
from math import inf
from uuid import uuid4

from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.plan.choice import read_choice, with_properties
from conclave.tools.explore.search import Search
from tests.tools.explore.recorded import scenario_of
from tests.tools.explore.simulated import REQUEST_S, TICK_S, Ended, ScriptedBackend, ScriptedKube

KINDS = {
    "configmaps": ("v1", "ConfigMap"),
    "secrets": ("v1", "Secret"),
    "persistentvolumeclaims": ("v1", "PersistentVolumeClaim"),
    "pods": ("v1", "Pod"),
    "deployments": ("apps/v1", "Deployment"),
    "rolebindings": ("rbac.authorization.k8s.io/v1", "RoleBinding"),
    "queues": ("example.com/v1", "Queue"),
}


def search_in_memory(
    directory, controller, steps, *, setup=(), only=(), faults=(), for_s=inf, **keys
):
    """Return the report of a search. `setup` has documents, and `keys` are those of a scenario."""
    numbered = [{"exec": str(number)} for number in range(len(steps))]
    file = {"kubernetes": True, "services": {"app": {"run": "app"}}, "steps": numbered, **keys}
    choice = read_choice(only, faults)
    scenario = with_properties(scenario_of(json.dumps(file)), (), choice)
    new_cluster = partial(MemoryKube, controller, steps, setup)
    backend = MemoryBackend(scenario, Workspace(directory), new_cluster)
    return Search(backend, choice, str, machine=Machine(directory)).run(for_s=for_s)


def document_of(resource, name, **content):
    version, kind = KINDS[resource]
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **content}


def key_of(document):
    return f"{document['kind'].lower()}s/default/{document['metadata']['name']}"


def patched(document, patch):
    """Apply a merge patch (RFC 7386)."""
    if not isinstance(patch, dict):
        return patch
    old = document if isinstance(document, dict) else {}
    merged = old | {key: patched(old.get(key), value) for key, value in patch.items()}
    return {key: value for key, value in merged.items() if value is not None}


class Objects:
    """The API server and the garbage collector, with the methods of a search's `User`.

    Args:
        commit: takes a key and its new document, or None after a deletion.
    """

    def __init__(self, commit):
        self.by_key, self._commit = {}, commit

    def create(self, document):
        if key_of(document) not in self.by_key:
            metadata = {"namespace": "default", "uid": str(uuid4()), "generation": 1}
            self._save(patched(document, {"metadata": metadata}))

    def update(self, document):
        metadata = self.by_key[key_of(document)]["metadata"] | document["metadata"]
        self._save(document | {"metadata": metadata})

    def patch(self, document, patch):
        if isinstance(patch, list):  # a search sends JSON patches that replace one value
            (operation,) = patch
            patch = operation["value"]
            for name in reversed(operation["path"].split("/")[1:]):
                patch = {name: patch}
        return self._save(patched(self.by_key[key_of(document)], patch))

    def delete(self, document):
        if key_of(document) in self.by_key:
            self.patch(document, {"metadata": {"deletionTimestamp": "2001-09-09T01:46:40Z"}})

    def _save(self, document):
        key, new = key_of(document), deepcopy(document)
        old, metadata = self.by_key.get(key), new["metadata"]
        if "deletionTimestamp" in metadata and not metadata.get("finalizers"):
            del self.by_key[key]
            self._commit(key, None)
            self._delete_children(metadata["uid"])
        elif new != old:
            metadata["generation"] += bool(old and old.get("spec") != new.get("spec"))
            self.by_key[key] = new
            self._commit(key, new)
        return new

    def _delete_children(self, uid):
        for each in list(self.by_key.values()):
            if any(owner["uid"] == uid for owner in each["metadata"].get("ownerReferences", ())):
                self.delete(each)


class Client:
    """The traced requests of one process. An injected error raises `ConnectionError`."""

    def __init__(self, objects, send, sleep, time, log):
        self._objects, self._send = objects, send
        self.sleep, self.time, self.log = sleep, time, log
        self.watched, self.has_event, self.timer_s = [], True, inf

    def get(self, resource, name):
        self._request("get", key := f"{resource}/default/{name}")
        return self._objects.by_key.get(key)

    def list(self, resource):
        self._request("list", f"{resource}/default")
        return [it for key, it in self._objects.by_key.items() if key.startswith(f"{resource}/")]

    def create(self, resource, body):
        document = document_of(resource, "") | body
        self._request("create", key_of(document), partial(self._objects.create, document))

    def update(self, resource, body):
        document = document_of(resource, "") | body
        self._request("update", key_of(document), partial(self._objects.update, document))

    def patch(self, resource, name, body):
        document = document_of(resource, name.removesuffix("/status"))

        def apply():
            if key_of(document) in self._objects.by_key:
                self._objects.patch(document, body)

        self._request("patch", f"{resource}/default/{name}", apply)

    def delete(self, resource, name):
        document = document_of(resource, name)
        self._request("delete", key_of(document), partial(self._objects.delete, document))

    def follow(self, resources, reconcile):
        """Call `reconcile` now, and after each change of these resources."""
        for resource in resources:
            self._request("watch", f"{resource}/default")
            self.watched.append(resource)
        while True:
            while self.has_event:
                self.has_event = False
                reconcile()
            self.sleep(TICK_S / 2)
            if self.time() >= self.timer_s:
                self.has_event, self.timer_s = True, inf

    def _request(self, verb, key, *apply):
        if not self._send(verb, key, *apply):
            raise ConnectionError(f"{verb} {key} has failed")


class MemoryKube(ScriptedKube):
    """The cluster of one run. An exception ends its controller with a traceback in the log."""

    ports = frozenset()

    def __init__(self, controller, steps, setup, *arguments):
        super().__init__(*arguments)
        self._controller, self._steps, self._api = controller, steps, None
        self.user = Objects(self._commit)
        for document in setup:
            self.user.create(document)

    def held(self):
        return self.ports

    def revision(self):
        return self._revision

    def pids(self, replicas):
        return []

    def log_of(self, replica, end=None):
        return list(self._replicas[replica].output)

    errors_of = log_of

    def log_sizes(self):
        return {name: len(each.output) for name, each in self._replicas.items()}

    def log_between(self, replica, begin, end):
        return self._replicas[replica].output[begin:end]

    def secrets(self):
        return self._store.secrets()

    def resync(self):
        self._api.has_event = True

    def _perform_step(self, command, killed):
        self._sleep(killed, REQUEST_S)
        self._steps[int(command)](self.user)

    def _run_program(self, replica, ended):
        send, sleep = partial(self._send, replica, ended), partial(self._sleep, ended)
        self._api = api = Client(self.user, send, sleep, self.clock.now_s, replica.output.append)
        sleep(REQUEST_S)
        self._act(replica, ended, ["ready"])
        try:
            self._controller(api)
        except Ended:
            pass
        except Exception:
            replica.output += traceback.format_exc().splitlines()
            self._end(replica, "exited", 1)
        api.watched.clear()

    def _address(self, verb, key, replica):
        group = KINDS[key.partition("/")[0]][0].rpartition("/")[0]
        return super()._address(verb, key, replica) | {"key": key, "group": group}

    def _commit(self, key, document):
        self._revision += 1
        if document:
            document["metadata"]["resourceVersion"] = str(self._revision)
        value = document and json.dumps(document, sort_keys=True).encode()  # as Go does
        self._store.apply(f"/registry/{key}".encode(), value, self._revision)
        if self._api and key.partition("/")[0] in self._api.watched:
            self._api.has_event = True
            fields = self._address("event", key, self._replicas["app"])
            fields |= {"time_ms": self.clock.now_ms(), "revision": self._revision}
            self._records.append(Record(service="app", member="n1", outcome="ok", **fields))


class MemoryBackend(ScriptedBackend):
    reuses_cluster = True

    def __init__(self, scenario, workspace, new_cluster):
        super().__init__(scenario, workspace)
        self._new_cluster = new_cluster

    def sibling(self, workspace):
        backend = MemoryBackend(self.scenario, workspace, self._new_cluster)
        backend.clean_runs = self.clean_runs
        return backend

    @contextmanager
    def open_run(self):
        cluster = self._new_cluster(self.scenario, self.clean_runs, self.own_values)
        yield cluster
        cluster.close()

    def notes(self, clean):
        return self.clean_runs.notes(clean)
