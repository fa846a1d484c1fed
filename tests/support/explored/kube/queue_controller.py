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
    long-texts      it exits in one line if spec.comment, spec.group or spec.owner is too long
    calls-last      not a bug: it cannot connect to its application after it has written all
    calls-first     not a bug: it updates the settings only after that call
    runs-job        not a bug: it creates a pod that finishes, and then ignores the queue
    resyncs         not a bug: only a resync after 30 s brings deleted settings back
    old-lock        not a bug: it leads by a lock in a ConfigMap, and waits 15 s for an old one
    protects        not a bug: a finalizer keeps the queue `mine` while there is another one
    slow            not a bug: it waits 3 s before it updates the settings

`queues.py` runs it on a real API server, and `tests/tools/explore/memory_plane.py` in memory.
"""

import json
import secrets
from base64 import b64decode, b64encode
from datetime import UTC, datetime

CHILDREN = "configmaps", "secrets", "rolebindings"


def metadata_for(queue, *, is_owned=True):
    own = queue["metadata"]
    owner = {key: queue[key] for key in ("apiVersion", "kind")}
    owner |= {"name": own["name"], "uid": own["uid"]}
    return {"name": own["name"], "ownerReferences": [owner] * is_owned}


class QueueController:
    """One process of the controller. `bugs` is the value of BUG."""

    def __init__(self, api, bugs):
        self._api, self._bugs = api, bugs.split(",")
        self._password = b64encode(secrets.token_hex(8).encode()).decode()

    def run(self):
        if "old-lock" in self._bugs:
            self._become_leader()
        if "resyncs" in self._bugs:
            self._resync_s = self._api.timer_s = self._api.time() + 30
        children = () if "no-watch" in self._bugs else CHILDREN
        self._api.follow(["queues", *children], self._reconcile_all)

    def _become_leader(self):
        holder = {"holderIdentity": self._password, "leaseDurationSeconds": 15}
        annotations = {"control-plane.alpha.kubernetes.io/leader": json.dumps(holder)}
        lock = {"metadata": {"name": "lock", "annotations": annotations}}
        if self._api.get("configmaps", "lock") is None:
            self._api.create("configmaps", lock)
        else:
            self._api.sleep(15)
            self._api.update("configmaps", lock)

    def _reconcile_all(self):
        queues = self._api.list("queues")
        for queue in queues:
            self._reconcile(queue)
        if "protects" in self._bugs:
            self._protect(queues)

    def _reconcile(self, queue):
        api, bugs = self._api, self._bugs
        if "exits" in bugs:
            raise ValueError("cannot handle a queue")
        if "runs-job" in bugs and api.get("pods", "job"):
            return
        for key in ("comment", "group", "owner") if "long-texts" in bugs else ():
            if len(queue["spec"].get(key, "")) > len("shop"):
                raise KeyError(key)
        needed = queue["spec"].get("secretName")
        is_ready = not needed or api.get("secrets", needed) is not None
        if is_ready:
            self._ensure_settings(queue)
            self._ensure_password(queue)
            self._ensure_binding(queue)
        if "runs-job" in bugs:
            job = {"spec": {"restartPolicy": "Never"}, "status": {"phase": "Succeeded"}}
            api.create("pods", {"metadata": metadata_for(queue) | {"name": "job"}, **job})
        if {"calls-last", "calls-first"} & set(bugs):
            api.log("ERROR dial tcp: connection refused")
        status = {
            "observedGeneration": queue["metadata"]["generation"],
            "conditions": [{"type": "Ready", "status": str(is_ready and "stuck" not in bugs)}],
        }
        if "loops" in bugs:
            api.sleep(0.2)
            status["lastSeen"] = datetime.fromtimestamp(api.time(), UTC).isoformat()
        if queue.get("status") != status:
            api.patch("queues", f"{queue['metadata']['name']}/status", {"status": status})

    def _ensure_settings(self, queue):
        api, bugs = self._api, self._bugs
        spec, metadata = queue["spec"], metadata_for(queue, is_owned="leaks" not in bugs)
        data = {key: str(spec[key]) for key in ("size", "owner") if key in spec}
        if "reads-comment" in bugs:
            int(spec.get("comment", 0))
        found = api.get("configmaps", metadata["name"])
        if found is None:
            is_early = "resyncs" in bugs and api.time() < self._resync_s
            if not (("no-repair" in bugs or is_early) and "status" in queue):
                api.create("configmaps", {"metadata": metadata, "data": data})
            return
        old = found["data"]
        is_current = old["size"] == data["size"] if "ignores-owner" in bugs else old == data
        if not (is_current or "stuck" in bugs or "calls-first" in bugs):
            api.sleep(3 if "slow" in bugs else 0)
            api.update("configmaps", {"metadata": metadata, "data": data})

    def _ensure_password(self, queue):
        name = queue["metadata"]["name"]
        found = self._api.get("secrets", name)
        is_new = found is None or "new-password" in self._bugs
        password = self._password if is_new else found["data"]["password"]
        url = f"amqp://{queue['spec'].get('owner')}:{b64decode(password).decode()}@{name}"
        data = {"password": password, "url": b64encode(url.encode()).decode()}
        body = {"metadata": metadata_for(queue), "data": data}
        if found is None:
            self._api.create("secrets", body)
        elif found["data"] != data and "stale-url" not in self._bugs:
            self._api.update("secrets", body)

    def _ensure_binding(self, queue):
        """Kubernetes does not let the controller update the role."""
        if self._api.get("rolebindings", queue["metadata"]["name"]) is None:
            role = {"kind": "Role", "name": queue["spec"].get("group", "reader")}
            self._api.create("rolebindings", {"metadata": metadata_for(queue), "roleRef": role})

    def _protect(self, queues):
        for metadata in (it["metadata"] for it in queues if it["metadata"]["name"] == "mine"):
            is_free = "deletionTimestamp" in metadata and not queues[1:]
            finalizers = [] if is_free else ["example.com/use"]
            if finalizers != metadata.get("finalizers", []):
                self._api.patch("queues", "mine", {"metadata": {"finalizers": finalizers}})
