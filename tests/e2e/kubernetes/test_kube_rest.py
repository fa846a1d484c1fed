"""Rest, new kinds and restores on one real control plane, as a search uses them."""

import json
import threading
from urllib.parse import urlsplit

import pytest

from conclave import Cluster
from conclave.cluster.model.errors import WaitTimeout
from conclave.tools.api.kube import KubeControlPlane, start_parts
from conclave.tools.drill.run.runner import run_drill
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.programs import require
from conclave.tools.scenario.plan.file import read_drill
from tests.support.control_plane import DEADLINE_S, NEEDS_ALL, PLACES, SEARCH_PATH
from tests.support.kube_client import KubeClient, Refused
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, NEEDS_ALL]

CORE = "/api/v1/namespaces/default"
MAPS = f"{CORE}/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
THINGS = "/apis/example.com/v1/namespaces/default/things"
THING = {"apiVersion": "example.com/v1", "kind": "Thing"}
SCHEMA = {"openAPIV3Schema": {"type": "object"}}
DEFINITION = {
    "group": "example.com",
    "scope": "Namespaced",
    "names": {"plural": "things", "kind": "Thing"},
    "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
}
WEB = {"name": "web", "image": "none"}


@pytest.fixture(scope="module")
def plane(clusters):
    with Cluster.up(1, ephemeral=True, ready_timeout=DEADLINE_S) as cluster:
        parts = start_parts(
            cluster.client,
            fake_nodes=1,
            node_timeout_ms=None,
            bin_folder=str(require("kube-apiserver", PLACES).parent),
            flags=["--storage-media-type=application/json"],
            at_once=True,
            quick_claims=True,
            probe=False,
        )
        yield KubeControlPlane(cluster, parts, 1).save()


@pytest.fixture
def kube(plane):
    return plane.restore()


@pytest.fixture
def client(kube):
    folder = kube.kubeconfig.parent
    token = PlaneFiles(folder.parent).token("admin")
    return KubeClient(urlsplit(kube.server).port, token, folder / "ca.crt")


def deploy(client, name, **spec):
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [WEB], **spec}}
    client.create(
        DEPLOYMENTS, name, spec={"selector": {"matchLabels": labels}, "template": template}
    )


def available(client, name):
    return client.get(f"{DEPLOYMENTS}/{name}")["status"].get("availableReplicas", 0)


def services(kube):
    return {each["name"]: each for each in kube.cluster.status()["services"]}


def test_rollout_is_complete_at_rest_and_blocked_ones_do_not_prevent_rest(kube, client):
    slow = {"readinessProbe": {"initialDelaySeconds": 3600, "tcpSocket": {"port": 80}}}
    deploy(client, "web", containers=[WEB | slow], initContainers=[WEB | {"name": "init"}])
    deploy(client, "retried", serviceAccountName="missing")
    deploy(client, "unplaced", nodeSelector={"missing": "label"})
    deploy(client, "waiting", containers=[WEB | {"envFrom": [{"configMapRef": {"name": "late"}}]}])

    kube.wait_at_rest(timeout=DEADLINE_S)
    before = [available(client, name) for name in ("web", "retried", "unplaced", "waiting")]
    client.create(MAPS, "late")
    kube.wait_at_rest(timeout=DEADLINE_S)

    assert before == [1, 0, 0, 0]
    assert available(client, "waiting") == 1


@pytest.mark.long
def test_unbound_claim_is_retried_often_and_does_not_prevent_rest(kube, client):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    client.create(f"{CORE}/persistentvolumeclaims", "data", spec=spec | {"storageClassName": "no"})

    def attempts():
        events = client.get(f"{CORE}/events?fieldSelector=reason%3DProvisioningFailed")["items"]
        return sum(each["count"] for each in events)

    until(lambda: attempts() >= 6, deadline_s=45)  # Kubernetes' default needs over a minute
    kube.wait_at_rest(timeout=DEADLINE_S)


def test_wait_names_the_object_that_keeps_changing(kube):
    key, done = "/registry/example.com/things/default/busy", threading.Event()
    wrote = threading.Event()

    def write():
        while not done.is_set():
            kube.cluster.kv.put(key, "{}")
            wrote.set()

    kube.cluster.pause("controller-manager")  # no rest, however slow the writer is
    writer = threading.Thread(target=write)
    writer.start()
    try:
        assert wrote.wait(DEADLINE_S)
        assert not kube.is_at_rest()
        with pytest.raises(WaitTimeout, match="controller-manager is paused") as caught:
            kube.wait_at_rest(timeout=5)
    finally:
        done.set()
        writer.join()
        kube.cluster.resume("controller-manager")

    assert "keep changing: example.com/things/default/busy" in caught.value.message


@pytest.mark.long
def test_garbage_collector_watches_a_kind_that_returns_after_a_restore(kube, client):
    for _ in range(2):
        client.create(DEFINITIONS, "things.example.com", spec=DEFINITION)
        kube.discover_kinds()
        pid = services(kube)["controller-manager"]["pid"]
        assert client.text(THINGS)[0] == 200
        owner = THING | {"name": "owner"}
        owner["uid"] = client.create(THINGS, "owner", **THING)["metadata"]["uid"]
        client.create(MAPS, "child", metadata={"name": "child", "ownerReferences": [owner]})
        kube.wait_at_rest(timeout=DEADLINE_S)
        client.delete(f"{THINGS}/owner")

        kube.discover_kinds().wait_at_rest(timeout=DEADLINE_S)

        assert "child" not in client.names(MAPS)
        assert services(kube)["controller-manager"]["pid"] == pid
        kube.restore()
        assert client.text(THINGS)[0] == 404


def test_restore_removes_a_namespace_and_a_webhook_that_refuses_everything(kube, client):
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["secrets"]}
    hook = {"name": "down.example.com", "rules": [rule], "sideEffects": "None"}
    hook |= {"clientConfig": {"service": {"namespace": "mine", "name": "missing"}}}
    client.create("/api/v1/namespaces", "mine")
    client.create(WEBHOOKS, "down", webhooks=[hook | {"admissionReviewVersions": ["v1"]}])
    kube.wait_at_rest(timeout=DEADLINE_S)
    with pytest.raises(Refused, match=r"down\.example\.com"):
        client.create(f"{CORE}/secrets", "refused")

    kube.restore()

    client.create(f"{CORE}/secrets", "accepted")
    with pytest.raises(Refused, match='"mine" not found'):
        client.create("/api/v1/namespaces/mine/configmaps", "homeless")


def test_drill_uses_the_running_control_plane_and_leaves_it(kube, tmp_path, monkeypatch):
    for name in ("KUBECONFIG", "KUBERNETES_SERVICE_HOST", "HELM_KUBECONTEXT"):
        monkeypatch.setenv(name, "/dev/null")
    monkeypatch.setenv("PATH", SEARCH_PATH)
    monkeypatch.chdir(tmp_path)
    others = "$KUBERNETES_SERVICE_HOST$HELM_KUBECONTEXT"
    file = {
        "kubernetes": True,
        "services": {
            "app": {
                "run": f"echo ${{KUBECONFIG}} $COPY {others} > new; mv new app; sleep 3600",
                "env": {"COPY": "${KUBECONFIG}"},
            }
        },
        "workload": {"writers": 1, "rate": "20/s"},
        "steady": {"for": "100ms", "operations_min": "1/s", "patience": "2m"},
        "steps": [
            {"exec": f"echo ${{KUBECONFIG}} {others} > step"},
            {"expect": {"command": "test -e app", "timeout": "2m"}},
            {"kill": "fake-1"},
        ],
    }
    drill = read_drill(json.dumps(file), "mine.json", {"KUBECONFIG": "/dev/null"})
    before = {name: each["pid"] for name, each in services(kube).items()}

    report, _ = run_drill(drill, kube.cluster.client, tmp_path, lambda *_: None)

    assert [each.text for each in report.injections if each.verb == "kill"] == ["kill fake-1"]
    assert (tmp_path / "step").read_text().split() == [str(kube.kubeconfig)]
    own, copy = (tmp_path / "app").read_text().split()
    assert own == copy
    assert own not in (str(kube.kubeconfig), "/dev/null")
    assert {name: each["pid"] for name, each in services(kube).items()} == before
    assert not kube.cluster.client.start(["fake-1"])["done"]
