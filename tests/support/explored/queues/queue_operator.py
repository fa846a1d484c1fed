"""Gives each Queue in the namespace `mail` a broker, an account there, and a Secret with its token.

The bug lies behind the call to the broker: after a crash before the Secret is created, the token is
lost. With the argument `fixed`, the operator replaces the account instead.
"""

import json
import os
import ssl
import sys
import threading
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
SERVER = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}:{os.environ['KUBERNETES_SERVICE_PORT']}"
TLS = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
CORE, QUEUES = "/api/v1/namespaces/mail", "/apis/mail.test/v1/namespaces/mail/queues"
RETRY_S = 0.3


def call(method, path, content=None, kind="application/json"):
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": kind}
    body = content and json.dumps(content).encode()
    return urlopen(Request(SERVER + path, body, headers, method=method), context=TLS)


def read(path):
    try:
        return json.load(call("GET", path))
    except HTTPError as error:
        if error.code != 404:
            raise
        return None


def create(collection, queue, **content):
    owner = {key: queue["metadata"][key] for key in ("name", "uid")}
    owners = [{"apiVersion": "mail.test/v1", "kind": "Queue", **owner}]
    metadata = {"name": owner["name"], "ownerReferences": owners}
    call("POST", collection, {"metadata": metadata, **content})


def patch(path, **content):
    call("PATCH", path, content, "application/merge-patch+json")


def brokers(queue):
    labels, spec = {"queue": queue["metadata"]["name"]}, queue["spec"]
    container = {
        "name": "broker",
        "image": "mail.test/broker:1",
        "command": ["/bin/broker", "--data=/var/lib/broker"],
        "readinessProbe": {"httpGet": {"port": 8080}},
        "volumeMounts": [{"name": "data", "mountPath": "/var/lib/broker"}],
    }
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": spec.get("storageClass"),
        "resources": {"requests": {"storage": "1Gi"}},
    }
    return {
        "replicas": spec["size"],
        "serviceName": labels["queue"],
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }


def reconcile(queue):
    name, sets = queue["metadata"]["name"], "/apis/apps/v1/namespaces/mail/statefulsets"
    if not read(f"{CORE}/services/{name}"):
        create(f"{CORE}/services", queue, spec={"clusterIP": "None", "selector": {"queue": name}})
    if not (found := read(f"{sets}/{name}")):
        create(sets, queue, spec=brokers(queue))
    if not read(f"{CORE}/secrets/{name}"):
        method = "PUT" if "fixed" in sys.argv else "POST"
        url = f"http://{name}-0.{name}:8080/accounts/{queue['metadata']['uid']}"
        urlopen(Request(url, method=method), timeout=5).read()
        create(f"{CORE}/secrets", queue, stringData={"account": "created"})
    if found and found["spec"]["replicas"] != queue["spec"]["size"]:
        patch(f"{sets}/{name}", spec={"replicas": queue["spec"]["size"]})


def report(queue, is_ready):
    status = {"conditions": [{"type": "Ready", "status": str(is_ready)}]}
    if queue.get("status") != status:
        patch(f"{QUEUES}/{queue['metadata']['name']}/status", status=status)


def watch(changed):
    while True:
        with suppress(OSError):
            for _ in call("GET", f"{QUEUES}?watch=1"):
                changed.set()
        changed.set()


def main():
    changed = threading.Event()
    threading.Thread(target=watch, args=[changed], daemon=True).start()
    while True:
        changed.clear()
        has_failed = False
        for queue in json.load(call("GET", QUEUES))["items"]:
            try:
                reconcile(queue)
                report(queue, True)
            except OSError as error:
                sys.stderr.write(f"ERROR cannot reconcile: {error}\n")
                has_failed = True
                with suppress(OSError):
                    report(queue, False)
        changed.wait(RETRY_S if has_failed else None)


main()
