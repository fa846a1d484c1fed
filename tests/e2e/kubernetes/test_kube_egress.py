"""A real control plane reaches no other machine and deletes no file, whatever its objects name."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from conclave.tools.kube.control_plane.egress import ELSEWHERE
from conclave.transport.readable import readable
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, NEEDS_ALL, ONLY_ROOT]
FAR, PORT = "203.0.113.7", 8443
"""The other machine. The usual addresses of `OtherHost` are those of fake pods."""
MOCK = f"""
import socket
listener = socket.create_server(("", {PORT}))
print("listening", flush=True)
while True:
    connection, _ = listener.accept()
    print("called", flush=True)
    connection.close()
"""
URL = {"url": f"https://{FAR}:{PORT}/"}
SERVICE = {"namespace": "default", "name": "far", "port": PORT}


@contextmanager
def far_machine(log: Path) -> Iterator[None]:
    """A machine that writes a line for each connection."""
    with own_network(), OtherHost("machine") as other, log.open("w") as output:
        other.run("ip", "address", "add", FAR, "dev", "lo", check=True)
        subprocess.run(["ip", "route", "add", FAR, "via", other.address], check=True)
        with subprocess.Popen(other.command([sys.executable, "-c", MOCK]), stdout=output) as mock:
            try:
                until(log.read_text)
                yield
            finally:
                mock.kill()


def document(version: str, kind: str, name: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def webhook(resource: str, client: dict[str, Any]) -> dict[str, Any]:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"]}
    hook = {"name": "hook.example.com", "clientConfig": client, "timeoutSeconds": 1}
    hook |= {"rules": [rule | {"resources": [resource]}]}
    hook |= {"sideEffects": "None", "admissionReviewVersions": ["v1"]}
    kind = "ValidatingWebhookConfiguration"
    return document("admissionregistration.k8s.io/v1", kind, resource, webhooks=[hook])


def objects_of_production() -> list[dict[str, Any]]:
    schema = {"openAPIV3Schema": {"type": "object"}}
    converter = {"clientConfig": URL, "conversionReviewVersions": ["v1"]}
    things = {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [
            {"name": name, "served": True, "storage": name == "v1", "schema": schema}
            for name in ("v1", "v2")
        ],
        "conversion": {"strategy": "Webhook", "webhook": converter},
    }
    api = {"group": "far.example.com", "version": "v1", "service": SERVICE}
    api |= {"groupPriorityMinimum": 1, "versionPriority": 1, "insecureSkipTLSVerify": True}
    kubelet = {
        "addresses": [{"type": "InternalIP", "address": FAR}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": PORT}},
    }
    return [
        document("v1", "Service", "far", spec={"type": "ExternalName", "externalName": FAR}),
        document("v1", "Node", "far", status=kubelet),
        document(
            "apiextensions.k8s.io/v1", "CustomResourceDefinition", "things.example.com", spec=things
        ),
        document("apiregistration.k8s.io/v1", "APIService", "v1.far.example.com", spec=api),
        webhook("secrets", URL),
        webhook("podtemplates", {"service": SERVICE}),
    ]


def released_volume(directory: Path) -> dict[str, Any]:
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    spec |= {"hostPath": {"path": str(directory)}, "persistentVolumeReclaimPolicy": "Delete"}
    spec |= {"claimRef": {"namespace": "default", "name": "deleted", "uid": "1"}}
    return document("v1", "PersistentVolume", "released", spec=spec)


def test_objects_of_production_reach_only_this_machine(tmp_path: Path) -> None:
    calls, mine = tmp_path / "calls", tmp_path / "tmp/mine"
    mine.mkdir(parents=True)
    with (
        far_machine(calls),
        socket.create_server(("127.0.0.1", 0)) as local,
        closing(ConclaveHome(tmp_path)) as home,
    ):
        proxy = dict.fromkeys(("HTTPS_PROXY", "http_proxy"), f"http://{FAR}:{PORT}")
        home.environment |= {"PATH": SEARCH_PATH, "HOME": str(tmp_path), **proxy}
        assert home("up", "1").returncode == home("kube", "up").returncode == 0

        def kubectl(*words: str, given: object = None) -> str:
            return home("kube", "kubectl", "--", *words, stdin=json.dumps(given)).stderr

        def create(path: str, given: object) -> str:
            return kubectl("create", "--raw", path, "-f", "-", given=given)

        near = webhook("limitranges", {"url": f"https://localhost:{local.getsockname()[1]}/"})
        items = document(
            "v1", "List", "", items=[*objects_of_production(), near, released_volume(mine)]
        )
        assert kubectl("create", "--validate=false", "-f", "-", given=items) == ""
        core, named = "/api/v1/namespaces/default", {"metadata": {"generateName": "a"}}
        pod = {"spec": {"containers": [{"name": "a", "image": "a"}]}}
        thing = {"apiVersion": "example.com/v2", "kind": "Thing", **named}

        for attempt in (
            lambda: create(f"{core}/secrets", named),
            lambda: create(f"{core}/podtemplates", {**named, "template": pod}),
            lambda: create("/apis/example.com/v2/things", thing),
            lambda: kubectl("get", "--raw", "/api/v1/nodes/far/proxy/healthz"),
        ):
            until(lambda attempt=attempt: ELSEWHERE in attempt() or "called" in calls.read_text())
        until(
            lambda: create(f"{core}/limitranges", named) and readable(local.fileno(), timeout_s=0)
        )
        until(lambda: "NotFound" in kubectl("get", "persistentvolume", "released"))

        assert calls.read_text() == "listening\n"
        assert mine.exists()
