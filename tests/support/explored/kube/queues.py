"""A controller that gives each queue settings, a password and a RoleBinding.

BUG selects planted bugs, separated by commas. None of them needs a fault.

    exits           it exits at the first queue
    reads-comment   it exits if spec.comment is not a number
    loops           it writes the time into the status, and reacts to that write
    new-password    each process writes a password of its own
    ignores-owner   it updates the settings only if spec.size has changed
    stale-url       it never updates the URL, which has the password and spec.owner
    leaks           the settings have no owner reference
    no-repair       it creates the settings only for a queue without a status
    no-watch        it does not watch its children, so only a restart brings one back
    stuck           it reports that it is not ready, and updates nothing
    protects        not a bug: a finalizer keeps the queue `mine` while there is another one
    slow            not a bug: it waits 3 s before it updates the settings
"""

import logging
import os
import secrets
import threading
import time
from base64 import b64decode, b64encode
from datetime import UTC, datetime
from http import HTTPStatus
from queue import SimpleQueue

from kubernetes import client, config, watch

BUGS = os.environ.get("BUG", "").split(",")
KIND = ("example.com", "v1")
PASSWORD = b64encode(secrets.token_hex(8).encode()).decode()

config.load_kube_config()
core, custom = client.CoreV1Api(), client.CustomObjectsApi()
rbac = client.RbacAuthorizationV1Api()
events = SimpleQueue()


def find(read, name):
    try:
        return read(name, "default")
    except client.ApiException as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        return None


def metadata_for(queue, *, is_owned=True):
    own = queue["metadata"]
    owner = {key: queue[key] for key in ("apiVersion", "kind")}
    owner |= {"name": own["name"], "uid": own["uid"]}
    return {"name": own["name"], "ownerReferences": [owner] * is_owned}


def ensure_settings(queue):
    spec, metadata = queue["spec"], metadata_for(queue, is_owned="leaks" not in BUGS)
    data = {key: str(spec[key]) for key in ("size", "owner") if key in spec}
    if "reads-comment" in BUGS:
        int(spec.get("comment", 0))
    found = find(core.read_namespaced_config_map, metadata["name"])
    if found is None:
        if not ("no-repair" in BUGS and "status" in queue):
            core.create_namespaced_config_map("default", {"metadata": metadata, "data": data})
        return
    is_current = (
        found.data["size"] == data["size"] if "ignores-owner" in BUGS else found.data == data
    )
    if not (is_current or "stuck" in BUGS):
        time.sleep(3 if "slow" in BUGS else 0)
        body = {"metadata": metadata, "data": data}
        core.replace_namespaced_config_map(metadata["name"], "default", body)


def ensure_password(queue):
    name = queue["metadata"]["name"]
    found = find(core.read_namespaced_secret, name)
    password = PASSWORD if found is None or "new-password" in BUGS else found.data["password"]
    url = f"amqp://{queue['spec'].get('owner')}:{b64decode(password).decode()}@{name}"
    data = {"password": password, "url": b64encode(url.encode()).decode()}
    body = {"metadata": metadata_for(queue), "data": data}
    if found is None:
        core.create_namespaced_secret("default", body)
    elif found.data != data and "stale-url" not in BUGS:
        core.replace_namespaced_secret(name, "default", body)


def ensure_binding(queue):
    """Kubernetes does not let it update the role."""
    if find(rbac.read_namespaced_role_binding, queue["metadata"]["name"]) is None:
        role = {"kind": "Role", "name": queue["spec"].get("group", "reader")}
        body = {"metadata": metadata_for(queue), "roleRef": role}
        rbac.create_namespaced_role_binding("default", body)


def reconcile(queue):
    if "exits" in BUGS:
        raise ValueError("cannot handle a queue")
    needed = queue["spec"].get("secretName")
    is_ready = not needed or find(core.read_namespaced_secret, needed) is not None
    if is_ready:
        ensure_settings(queue)
        ensure_password(queue)
        ensure_binding(queue)
    status = {
        "observedGeneration": queue["metadata"]["generation"],
        "conditions": [{"type": "Ready", "status": str(is_ready and "stuck" not in BUGS)}],
    }
    if "loops" in BUGS:
        time.sleep(0.2)
        status["lastSeen"] = datetime.now(UTC).isoformat()
    if queue.get("status") != status:
        name = queue["metadata"]["name"]
        custom.patch_namespaced_custom_object_status(
            *KIND, "default", "queues", name, {"status": status}
        )


def protect(queues):
    for metadata in (each["metadata"] for each in queues if each["metadata"]["name"] == "mine"):
        finalizers = (
            [] if "deletionTimestamp" in metadata and not queues[1:] else ["example.com/use"]
        )
        if finalizers != metadata.get("finalizers", []):
            body = {"metadata": {"finalizers": finalizers}}
            custom.patch_namespaced_custom_object(*KIND, "default", "queues", "mine", body)


def follow(function, *arguments):
    """A new watch begins with an event for each object. One for a deleted object may be lost."""
    while True:
        events.put(None)
        try:
            for _ in watch.Watch().stream(function, *arguments):
                events.put(None)
        except Exception as error:
            logging.warning("watching again after: %s", error)
            time.sleep(0.5)


def main():
    lists = [(custom.list_namespaced_custom_object, *KIND, "default", "queues")]
    if "no-watch" not in BUGS:
        children = core.list_namespaced_config_map, core.list_namespaced_secret
        lists += [(each, "default") for each in (*children, rbac.list_namespaced_role_binding)]
    for arguments in lists:
        threading.Thread(target=follow, args=arguments, daemon=True).start()
    while True:
        events.get()
        while not events.empty():
            events.get()
        try:
            queues = custom.list_namespaced_custom_object(*KIND, "default", "queues")["items"]
            for queue in queues:
                reconcile(queue)
            if "protects" in BUGS:
                protect(queues)
        except client.ApiException as error:
            logging.warning("trying again after: %s", error.reason)
            time.sleep(0.5)
            events.put(None)


main()
